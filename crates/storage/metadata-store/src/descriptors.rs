//! Volume descriptors in the store: each has its own prefix, and one other key refers to it by id.
//!
//! A change that fits into one transaction is made in place. A larger one is staged under a fresh prefix in several
//! transactions, and the last one changes the reference.
//!
//! Invariants:
//! - A referenced descriptor is complete, and changes only together with the key that refers to it. Reading that key
//!   therefore makes the whole descriptor a condition of an update.
//! - Every other descriptor has a marker under `unreferenced/`, so an interrupted change leaves nothing that is not collected.

use crate::error::StoreError;
use crate::keys::{self, DescriptorId};
use crate::kv::{Outcome, Store, TRANSACTION_OPERATIONS_MAX, Transaction};
use crate::parts::{Parts, Patch};
use crate::update::{Update, decode, encode, update};

/// The most parts that one transaction changes. The remaining operations are for the reference, counters and markers.
const BATCH_PARTS_MAX: usize = TRANSACTION_OPERATIONS_MAX - 16;
/// The most bytes of parts that one transaction writes.
const BATCH_BYTES_MAX: usize = 1 << 20;

fn read_parts(store: &dyn Store, id: DescriptorId) -> Result<Parts, StoreError> {
    let prefix = id.prefix();
    let entries = store.read(&prefix)?.entries.into_iter();
    let named = entries.map(|entry| (entry.key[prefix.len()..].to_owned(), entry.value));
    Ok(Parts(named.collect()))
}

/// The text of a descriptor whose reference the update has read.
pub(crate) fn load(update: &Update<'_>, id: DescriptorId) -> Result<String, StoreError> {
    let text = read_parts(update.store, id)?.join();
    text.ok_or_else(|| StoreError::entry(&id.prefix(), "the descriptor has no head"))
}

/// Stores `text` in the place of the descriptor `before`, if there is one. The caller must store the returned id.
pub(crate) fn write(
    update: &mut Update<'_>,
    before: Option<DescriptorId>,
    text: &str,
) -> Result<DescriptorId, StoreError> {
    let parts = Parts::split(text);
    match before {
        Some(id) => change(update, id, &read_parts(update.store, id)?.patch_to(&parts)),
        None => stage(update, parts),
    }
}

/// Applies a patch. The caller must store the returned id, which is a new one if the patch is large.
pub(crate) fn change(update: &mut Update<'_>, id: DescriptorId, patch: &Patch) -> Result<DescriptorId, StoreError> {
    patch.validate()?;
    let bytes: usize = patch.0.values().flatten().map(String::len).sum();
    if BATCH_PARTS_MAX < patch.0.len() || BATCH_BYTES_MAX < bytes {
        let mut parts = read_parts(update.store, id)?;
        parts.apply(patch);
        release(update, id);
        return stage(update, parts);
    }
    for (name, text) in &patch.0 {
        match text {
            Some(text) => update.put_text(id.prefix() + name, text.clone()),
            None => update.delete(id.prefix() + name),
        }
    }
    Ok(id)
}

/// Leaves a descriptor to [`collect`]. The caller must remove the reference in the same update.
pub(crate) fn release(update: &mut Update<'_>, id: DescriptorId) {
    update.put(id.marker(), &id);
}

/// Writes the parts under a fresh prefix right away. The marker is deleted only if `referring` commits.
fn stage(referring: &mut Update<'_>, parts: Parts) -> Result<DescriptorId, StoreError> {
    parts.validate()?;
    let store = referring.store;
    let id = update(store, |update| {
        update.increment(keys::DESCRIPTOR_COUNTER).map(DescriptorId)
    })?;
    let mut parts = parts.0.into_iter().peekable();
    let mut marker_revision = 0;
    while parts.peek().is_some() {
        let mut batch = marked(id, marker_revision);
        let mut bytes = 0;
        while batch.put.len() <= BATCH_PARTS_MAX
            && let Some((name, text)) = parts.next_if(|(_, text)| bytes + text.len() <= BATCH_BYTES_MAX)
        {
            bytes += text.len();
            batch.put.push((id.prefix() + &name, text));
        }
        match store.commit(&batch)? {
            Outcome::Committed { revision } => marker_revision = revision,
            // A collector has taken the marker, so the referring update will be refused and attempted again.
            Outcome::Refused => break,
        }
    }
    assert!(0 < marker_revision, "no marker exists before its id is assigned");
    referring.expect(id.marker(), marker_revision);
    referring.delete(id.marker());
    Ok(id)
}

/// A transaction that rewrites the marker if it is unchanged. Of a writer and a collector, only one can continue after that.
fn marked(id: DescriptorId, marker_revision: u64) -> Transaction {
    Transaction {
        expect: vec![(id.marker(), marker_revision)],
        put: vec![(id.marker(), encode(&id))],
        delete: Vec::new(),
    }
}

/// Deletes all unreferenced descriptors. One that another process is staging is deleted too, and that process starts again.
pub(crate) fn collect(store: &dyn Store) -> Result<(), StoreError> {
    'markers: for marker in store.read(keys::UNREFERENCED)?.entries {
        let id: DescriptorId = decode(&marker.key, &marker.value)?;
        let mut marker_revision = marker.revision;
        // Parts are staged only together with the marker, so the list is complete as long as the marker is unchanged.
        let parts: Vec<String> = read_parts(store, id)?.0.into_keys().collect();
        for names in parts.chunks(BATCH_PARTS_MAX) {
            let batch = Transaction {
                delete: names.iter().map(|name| id.prefix() + name).collect(),
                ..marked(id, marker_revision)
            };
            match store.commit(&batch)? {
                Outcome::Committed { revision } => marker_revision = revision,
                Outcome::Refused => continue 'markers,
            }
        }
        // If this is refused, another collector has taken over.
        store.commit(&Transaction {
            expect: vec![(marker.key.clone(), marker_revision)],
            put: Vec::new(),
            delete: vec![marker.key],
        })?;
    }
    Ok(())
}
