//! The wrapped keys of one cluster, and how two copies of them are merged.
//!
//! Invariant: a merge gives the same result in any order, and its result contains every key of both copies.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use control_api::encryption::EncryptionState;
use control_api::time::Time;
use encryption::{KeyId, VolumeKeys};
use key_service::{KeyAccess, KeyEnvelope};
use serde::{Deserialize, Serialize};

use super::source::KeySource;

/// A cluster's keys after one change.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct KeyVersion {
    /// How often the active key was replaced.
    pub rotations_count: u64,
    /// Counts the changes that have kept the active key.
    pub revision: u64,
    /// When the active key was created.
    pub created_at: Time,
    /// The cluster's data keys.
    pub envelope: KeyEnvelope,
    /// How their master key is reached.
    pub access: KeyAccess,
    /// The older keys whose blocks are not re-encrypted.
    pub inherited: BTreeSet<KeyId>,
    /// All data was encrypted before this key became active.
    pub was_encrypted: bool,
    /// Every part has reported that nothing is pending for the active key.
    pub is_complete: bool,
}

/// A cluster's record.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct KeyRecord {
    /// The version that is in force.
    pub current: KeyVersion,
    /// Versions with keys that the current one lacks. They arise if a store that has lost a rotation gets another one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub divergent: Vec<KeyVersion>,
}

impl KeyVersion {
    /// The first version of a cluster's keys.
    pub fn new(envelope: KeyEnvelope, access: KeyAccess) -> KeyVersion {
        KeyVersion {
            rotations_count: 0,
            revision: 0,
            created_at: Time::now(),
            envelope,
            access,
            inherited: BTreeSet::new(),
            was_encrypted: false,
            is_complete: false,
        }
    }

    /// The key for new data.
    pub fn active(&self) -> KeyId {
        self.envelope.active_key()
    }

    /// Its master key.
    pub fn source(&self) -> KeySource {
        KeySource {
            master: self.envelope.master_key().clone(),
            access: self.access.clone(),
        }
    }

    /// Whether both have the same envelope, and reach its master key in the same way.
    pub fn is_wrapped_like(&self, other: &KeyVersion) -> bool {
        self.envelope == other.envelope && self.access == other.access
    }

    fn key_ids(&self) -> impl Iterator<Item = KeyId> {
        self.envelope.older_keys().iter().copied().chain([self.active()])
    }

    /// The state that was last recorded.
    pub fn state(&self) -> EncryptionState {
        match (self.is_complete, self.was_encrypted) {
            (true, _) => EncryptionState::Encrypted,
            (false, true) => EncryptionState::Rotating,
            (false, false) => EncryptionState::Encrypting,
        }
    }

    /// The same keys with another location of the master key.
    pub fn relocated(&self, source: &KeySource) -> KeyVersion {
        KeyVersion {
            revision: self.revision + 1,
            envelope: self.envelope.with_master_key(source.master.clone()),
            access: source.access.clone(),
            ..self.clone()
        }
    }

    /// A total order, which all hosts compute alike.
    fn rank(&self) -> impl Ord + use<> {
        let text = serde_json::to_string(self).expect("a version has only strings, numbers and lists");
        (
            self.rotations_count,
            self.created_at,
            self.revision,
            self.is_complete,
            text,
        )
    }
}

impl From<KeyVersion> for KeyRecord {
    fn from(current: KeyVersion) -> KeyRecord {
        let divergent = Vec::new();
        KeyRecord { current, divergent }
    }
}

impl KeyRecord {
    /// All versions, beginning with the current one.
    pub fn versions(&self) -> impl Iterator<Item = &KeyVersion> {
        std::iter::once(&self.current).chain(&self.divergent)
    }

    /// The IDs of the cluster's data keys.
    pub fn data_keys(&self) -> BTreeSet<KeyId> {
        self.versions().flat_map(KeyVersion::key_ids).collect()
    }

    /// The role of each key for the cluster's volumes.
    pub fn assignment(&self) -> VolumeKeys {
        let (active, inherited) = (self.current.active(), self.current.inherited.clone());
        let mut retired = &self.data_keys() - &inherited;
        retired.remove(&active);
        VolumeKeys {
            active,
            inherited,
            retired,
        }
    }

    /// Combines two copies. A version is dropped once later ones have all its keys, so its master key is no longer needed.
    pub fn merged(&self, other: Option<&KeyRecord>) -> KeyRecord {
        let Some(other) = other.filter(|other| *other != self) else {
            return self.clone();
        };
        let mut versions = Vec::from_iter(self.versions().chain(other.versions()).cloned());
        versions.sort_by_cached_key(|version| Reverse(version.rank()));
        let mut covered = BTreeSet::new();
        versions.retain(|version| {
            let covered_count = covered.len();
            covered.extend(version.key_ids());
            covered_count < covered.len()
        });
        KeyRecord {
            current: versions.remove(0),
            divergent: versions,
        }
    }
}
