//! What one process knows about keys: the key file, the unwrapped keys, and why others are not unwrapped.

use std::collections::{BTreeMap, BTreeSet};

use control_api::{Error, error};
use encryption::{DataKey, KEY_BYTES, KeyId, KeySet, VolumeKeys};
use key_service::{KeyAccess, KeyEnvelope};
use serde::{Deserialize, Serialize};

use crate::wrapped_keys::file::KeyFile;
use crate::wrapped_keys::record::KeyRecord;
use crate::wrapped_keys::source::KeySource;

/// Whether a cluster has its keys.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(clippy::large_enum_variant, reason = "a process holds one at a time")]
pub enum KeyState {
    /// It needs none.
    Unencrypted,
    /// They are not available for this reason. The agent keeps trying.
    Waiting(Error),
    /// They are in memory.
    Ready(ClusterKeys),
}

/// The keys of an encrypted cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClusterKeys {
    /// The unwrapped keys.
    pub keys: KeySet,
    /// The form in which they may be stored.
    pub envelope: KeyEnvelope,
    /// How their master key is reached.
    pub access: KeyAccess,
    /// The role of each key.
    pub assignment: VolumeKeys,
}

/// Unwrapped keys. They are serialized only for the agent's key socket.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(from = "Vec<[u8; KEY_BYTES]>", into = "Vec<[u8; KEY_BYTES]>")]
pub struct HeldKeys(BTreeMap<KeyId, DataKey>);

/// The keys that a process needs.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Scope {
    /// The data keys of all clusters.
    Storage,
    /// The data keys of this owner.
    Cluster(String),
}

/// See the module.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct View {
    /// `None` if nothing in the directory is encrypted.
    pub file: Option<KeyFile>,
    /// The keys in memory.
    pub keys: HeldKeys,
    /// Why the last attempt to unwrap a version has failed, by its active key.
    pub failures: BTreeMap<KeyId, Error>,
}

impl KeyState {
    /// Treats waiting as an error.
    pub fn into_result(self) -> Result<Option<ClusterKeys>, Error> {
        match self {
            KeyState::Unencrypted => Ok(None),
            KeyState::Waiting(why) => Err(why),
            KeyState::Ready(keys) => Ok(Some(keys)),
        }
    }
}

impl ClusterKeys {
    /// Their master key.
    pub fn source(&self) -> KeySource {
        KeySource {
            master: self.envelope.master_key().clone(),
            access: self.access.clone(),
        }
    }
}

impl HeldKeys {
    /// Holds these keys.
    pub fn of<'a>(keys: impl IntoIterator<Item = &'a DataKey>) -> HeldKeys {
        HeldKeys(keys.into_iter().map(|key| (key.id(), key.clone())).collect())
    }

    /// Adds keys. An ID is derived from its key, so a wrong key cannot replace the right one.
    pub fn add(&mut self, other: &HeldKeys) {
        self.0.extend(other.0.clone());
    }

    /// All keys.
    pub fn iter(&self) -> impl Iterator<Item = &DataKey> {
        self.0.values()
    }

    /// The set of these keys, if all are held.
    pub fn set(&self, active: KeyId, ids: impl IntoIterator<Item = KeyId>) -> Option<KeySet> {
        let older = ids.into_iter().filter(|id| *id != active);
        Some(KeySet {
            active: self.0.get(&active)?.clone(),
            older: older.map(|id| self.0.get(&id).cloned()).collect::<Option<_>>()?,
        })
    }
}

impl From<Vec<[u8; KEY_BYTES]>> for HeldKeys {
    fn from(secrets: Vec<[u8; KEY_BYTES]>) -> HeldKeys {
        HeldKeys::of(&Vec::from_iter(secrets.iter().map(DataKey::from_secret)))
    }
}

impl From<HeldKeys> for Vec<[u8; KEY_BYTES]> {
    fn from(keys: HeldKeys) -> Vec<[u8; KEY_BYTES]> {
        keys.iter().map(|key| *key.secret()).collect()
    }
}

impl View {
    /// The record of an encrypted cluster.
    pub fn record(&self, owner: &str) -> Option<&KeyRecord> {
        self.file.as_ref()?.clusters.get(owner)
    }

    /// The state of a cluster's keys.
    pub fn cluster(&self, owner: &str) -> KeyState {
        let Some(record) = self.record(owner) else {
            return self.without_record();
        };
        match self.keys.set(record.current.active(), record.data_keys()) {
            None => self.waiting(owner),
            Some(keys) => KeyState::Ready(ClusterKeys {
                keys,
                envelope: record.current.envelope.clone(),
                access: record.current.access.clone(),
                assignment: record.assignment(),
            }),
        }
    }

    /// Why a cluster's master key could not be used the last time. The cluster may have its keys nevertheless.
    pub fn failure(&self, owner: &str) -> Option<&Error> {
        let mut versions = self.record(owner)?.versions();
        versions.find_map(|version| self.failures.get(&version.active()))
    }

    /// The same view with only the keys of one scope.
    #[must_use]
    pub fn restricted(&self, scope: &Scope) -> View {
        View {
            file: self.file.clone(),
            keys: HeldKeys::of(self.ids(scope).iter().filter_map(|id| self.keys.0.get(id))),
            failures: self.failures.clone(),
        }
    }

    fn ids(&self, scope: &Scope) -> BTreeSet<KeyId> {
        let Some(file) = &self.file else {
            return BTreeSet::new();
        };
        match scope {
            Scope::Storage => file.clusters.values().flat_map(KeyRecord::data_keys).collect(),
            Scope::Cluster(owner) => self.record(owner).map(KeyRecord::data_keys).unwrap_or_default(),
        }
    }

    fn without_record(&self) -> KeyState {
        match self.file.as_ref().is_some_and(|file| file.is_missing) {
            true => KeyState::Waiting(error!(Unavailable, "waiting for the data keys from the metadata store";
                "`borealis metadata` shows its state")),
            false => KeyState::Unencrypted,
        }
    }

    fn waiting(&self, owner: &str) -> KeyState {
        let why = self
            .failure(owner)
            .map_or("the key service has not answered yet", |failure| &failure.message);
        KeyState::Waiting(error!(Unavailable, "waiting for the data keys: {why}";
            "the start continues automatically once the key is available; if it has moved, run `borealis encryption relocate --key KEY`"))
    }
}
