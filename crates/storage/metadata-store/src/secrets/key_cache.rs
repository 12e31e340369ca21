//! The metadata keys in a process's memory.
//!
//! The agent unwraps them and gives them to the control process, from which clients and the other hosts get them. No key is
//! forgotten, so the key service is needed only after all of these processes have ended.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use encryption::{DataKey, KEY_BYTES, KeyId};
use serde::{Deserialize, Serialize};

/// A metadata key in a message. `Debug` shows only its ID.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(from = "[u8; KEY_BYTES]", into = "[u8; KEY_BYTES]")]
pub struct MetadataKey(pub(crate) DataKey);

pub(crate) struct KeyCache(Mutex<BTreeMap<KeyId, DataKey>>);

impl KeyCache {
    pub(crate) const fn new() -> KeyCache {
        KeyCache(Mutex::new(BTreeMap::new()))
    }

    pub(crate) fn get(&self, id: KeyId) -> Option<DataKey> {
        self.keys().get(&id).cloned()
    }

    pub(crate) fn insert(&self, key: &DataKey) {
        self.keys().insert(key.id(), key.clone());
    }

    fn keys(&self) -> MutexGuard<'_, BTreeMap<KeyId, DataKey>> {
        self.0.lock().expect("no thread panics with the lock")
    }
}

impl From<[u8; KEY_BYTES]> for MetadataKey {
    fn from(secret: [u8; KEY_BYTES]) -> MetadataKey {
        MetadataKey(DataKey::from_secret(&secret))
    }
}

impl From<MetadataKey> for [u8; KEY_BYTES] {
    fn from(key: MetadataKey) -> [u8; KEY_BYTES] {
        *key.0.secret()
    }
}
