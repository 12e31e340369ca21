//! Converts between key envelopes and the form in which a backup repository stores them.

use anyhow::Result;
use archive::{Catalog, Keys, KeysInUse, WrappedKeys};
use control_api::error;
use encryption::KeySet;
use key_service::{KeyEnvelope, MasterKey};

/// The keys with which a repository is written.
pub fn writer_keys(keys: &KeySet, envelope: &KeyEnvelope) -> Keys {
    let wrapped = WrappedKeys {
        keys: [&[envelope.active_key()], envelope.older_keys()].concat(),
        content: envelope.encode().into(),
    };
    Keys::new(keys, wrapped)
}

/// Parses an envelope of a repository.
pub fn decode(wrapped: &WrappedKeys) -> Result<KeyEnvelope> {
    Ok(KeyEnvelope::decode(&wrapped.content).map_err(|why| error!(Unsupported, "{why}"; "{}", why.hint))?)
}

/// The master key that a restore of objects with these keys needs, if any.
pub fn master_key(catalog: &Catalog, keys: &KeysInUse) -> Result<Option<MasterKey>> {
    let envelope = catalog.envelopes_for(keys.clone()).first().map(decode).transpose()?;
    Ok(envelope.map(|envelope| envelope.master_key().clone()))
}
