//! The data keys that a process has in memory, and the volumes to which they are assigned.
//!
//! Invariant: a volume is written unencrypted only if the keyring knows that it is not encrypted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

use units::VolumeId;

use crate::ciphertext::{self, DecryptError, Purpose, Salt};
use crate::data_key::DataKey;
use crate::key_id::KeyId;

/// The keys of an encrypted volume.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VolumeKeys {
    /// It encrypts everything that is written from now on.
    pub active: KeyId,
    /// The keys of the source of a clone or a restore. Their blocks are not re-encrypted, so that they stay shared.
    pub inherited: BTreeSet<KeyId>,
    /// The keys from before a rotation. Their blocks are readable, and are to be re-encrypted.
    pub retired: BTreeSet<KeyId>,
}

impl VolumeKeys {
    /// Whether data with this key, or with none, has yet to be re-encrypted.
    pub fn is_outdated(&self, key: Option<KeyId>) -> bool {
        key.is_none_or(|key| key != self.active && !self.inherited.contains(&key))
    }
}

/// Which volumes are encrypted.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub enum Assignments {
    /// The directory has no encrypted cluster.
    #[default]
    Unencrypted,
    /// Every known volume, with its keys if it is encrypted.
    Volumes(BTreeMap<VolumeId, Option<VolumeKeys>>),
}

/// Why a volume cannot be written yet. The caller tries again later.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum KeyUnavailable {
    /// The volume is newer than the assignments.
    #[error("it is not yet known whether volume {0} is encrypted")]
    UnknownVolume(VolumeId),
    /// Its active key has not been unwrapped.
    #[error("the data key {0} is not available")]
    MissingKey(KeyId),
}

/// A handle to a process's keys. Its clones see every update. The default keyring encrypts nothing.
#[derive(Clone, Default, Debug)]
pub struct Keyring(Arc<Shared>);

#[derive(Default, Debug)]
struct Shared {
    state: RwLock<State>,
    generation: AtomicU64,
    /// The simulator's stream of salts, and how many it has taken.
    simulated_salts: Option<(u64, AtomicU64)>,
}

#[derive(Default, Debug)]
struct State {
    keys: BTreeMap<KeyId, DataKey>,
    assignments: Assignments,
}

impl Keyring {
    /// A keyring with reproducible salts, for the simulator only. Each one needs another stream number.
    pub fn simulated(stream: u64) -> Keyring {
        Keyring(Arc::new(Shared {
            simulated_salts: Some((stream, AtomicU64::new(0))),
            ..Shared::default()
        }))
    }

    /// Adds keys and replaces the assignments. No key is forgotten, so a running cluster does not depend on the key service.
    pub fn update(&self, keys: impl IntoIterator<Item = DataKey>, assignments: Assignments) {
        let mut state = self.0.state.write().unwrap_or_else(PoisonError::into_inner);
        let keys_count = state.keys.len();
        state.keys.extend(keys.into_iter().map(|key| (key.id(), key)));
        if keys_count < state.keys.len() || state.assignments != assignments {
            state.assignments = assignments;
            self.0.generation.fetch_add(1, Ordering::Release);
        }
    }

    /// Rises whenever the keys or the assignments change.
    pub fn generation(&self) -> u64 {
        self.0.generation.load(Ordering::Acquire)
    }

    /// The key with this ID.
    pub fn key(&self, id: KeyId) -> Option<DataKey> {
        self.state().keys.get(&id).cloned()
    }

    /// The assignments of all volumes.
    pub fn assignments(&self) -> Assignments {
        self.state().assignments.clone()
    }

    /// The keys that are assigned to a volume, or `None` if it is not encrypted.
    pub fn assignment(&self, volume: VolumeId) -> Result<Option<VolumeKeys>, KeyUnavailable> {
        Ok(self.state().assignment(volume)?.cloned())
    }

    /// The key for a volume's new data, or `None` if the volume is not encrypted.
    pub fn active_key(&self, volume: VolumeId) -> Result<Option<DataKey>, KeyUnavailable> {
        let state = self.state();
        let Some(&VolumeKeys { active, .. }) = state.assignment(volume)? else {
            return Ok(None);
        };
        let key = state.keys.get(&active).ok_or(KeyUnavailable::MissingKey(active))?;
        Ok(Some(key.clone()))
    }

    /// The salt for one message.
    pub fn salt(&self) -> Salt {
        match &self.0.simulated_salts {
            None => Salt::random(),
            Some((stream, taken)) => Salt::simulated(*stream, taken.fetch_add(1, Ordering::Relaxed)),
        }
    }

    /// Decrypts with the key that the ciphertext names.
    pub fn decrypt(&self, purpose: Purpose, context: &[u8], ciphertext: &[u8]) -> Result<Vec<u8>, DecryptError> {
        let id = ciphertext::key_of(ciphertext).ok_or(DecryptError::Corrupt)?;
        let key = self.key(id).ok_or(DecryptError::MissingKey(id))?;
        key.decrypt(purpose, context, ciphertext)
    }

    fn state(&self) -> RwLockReadGuard<'_, State> {
        self.0.state.read().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn assignment(&self, volume: VolumeId) -> Result<Option<&VolumeKeys>, KeyUnavailable> {
        let Assignments::Volumes(volumes) = &self.assignments else {
            return Ok(None);
        };
        let keys = volumes.get(&volume).ok_or(KeyUnavailable::UnknownVolume(volume))?;
        Ok(keys.as_ref())
    }
}
