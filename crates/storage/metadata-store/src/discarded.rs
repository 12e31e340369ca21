//! The volumes of all clusters whose segments are to be removed.

use crate::descriptors;
use crate::error::StoreError;
use crate::keys::{self, DescriptorId};
use crate::kv::Store;
use crate::message::Discarded;
use crate::update::{Update, update};

/// Adds a volume. The caller must remove its other reference in the same update.
pub(crate) fn add(update: &mut Update<'_>, descriptor: DescriptorId) -> Result<(), StoreError> {
    let number = update.increment(keys::NUMBER_COUNTER)?;
    update.put(keys::numbered(keys::DISCARDED, number), &descriptor);
    Ok(())
}

/// All of them, oldest first.
pub(crate) fn list(store: &dyn Store) -> Result<Vec<Discarded>, StoreError> {
    let mut volumes = Vec::new();
    for entry in store.read(keys::DISCARDED)?.entries {
        let number = entry.key[keys::DISCARDED.len()..].parse();
        let number = number.map_err(|error| StoreError::entry(&entry.key, error))?;
        let descriptor = update(store, |update| {
            let id = update.get(&entry.key)?;
            id.map(|id| descriptors::load(update, id)).transpose()
        })?;
        volumes.extend(descriptor.map(|descriptor| Discarded { number, descriptor }));
    }
    Ok(volumes)
}

/// Removes a volume whose segments are gone.
pub(crate) fn forget(store: &dyn Store, number: u64) -> Result<(), StoreError> {
    let key = keys::numbered(keys::DISCARDED, number);
    update(store, |update| {
        if let Some(id) = update.get(&key)? {
            descriptors::release(update, id);
            update.delete(key.clone());
        }
        Ok(())
    })
}
