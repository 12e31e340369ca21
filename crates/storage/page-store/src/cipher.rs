//! The keys with which a segment's data is encrypted.
//!
//! Invariants:
//! - A segment that has had usable keys keeps them until newer ones are usable, so it can be without keys only after a start.
//! - A segment never goes back to an assignment that lacks the last key that it used. An old key file therefore makes it wait, and
//!   causes neither unencrypted writes nor reports of corruption.

use std::borrow::Cow;
use std::sync::{Arc, Mutex};

use encryption::{DataKey, DecryptError, KeyId, KeyUnavailable, Keyring, Purpose, VolumeKeys, key_of};
use units::VolumeId;
use wire_format::CodecError;
use wire_format::codec::{Reader, Writer};

use crate::error::ReadError;
use crate::key::Key;
use crate::lock::locked;

/// A volume's keys at one moment, all of which are in the keyring. It leaves the data of an unencrypted volume unchanged.
#[derive(Clone, Default)]
pub(crate) struct Cipher {
    pub(crate) keyring: Keyring,
    keys: Option<Arc<(DataKey, VolumeKeys)>>,
}

fn all_ids(keys: &VolumeKeys) -> impl Iterator<Item = KeyId> {
    [&keys.active]
        .into_iter()
        .chain(&keys.inherited)
        .chain(&keys.retired)
        .copied()
}

impl Cipher {
    /// The keys that are assigned to the volume now.
    pub(crate) fn of(keyring: &Keyring, volume: VolumeId) -> Result<Cipher, KeyUnavailable> {
        let find = |id| keyring.key(id).ok_or(KeyUnavailable::MissingKey(id));
        let keys = keyring.assignment(volume)?.map(|assigned| {
            all_ids(&assigned).try_for_each(|id| find(id).map(drop))?;
            Ok(Arc::new((find(assigned.active)?, assigned)))
        });
        Ok(Cipher {
            keyring: keyring.clone(),
            keys: keys.transpose()?,
        })
    }

    /// The key for new data, or `None` if the volume is not encrypted.
    pub(crate) fn active(&self) -> Option<KeyId> {
        self.ids().next()
    }

    /// All of the volume's keys, beginning with the active one.
    pub(crate) fn ids(&self) -> impl Iterator<Item = KeyId> {
        self.keys.iter().flat_map(|keys| all_ids(&keys.1))
    }

    pub(crate) fn has(&self, key: KeyId) -> bool {
        self.ids().any(|id| id == key)
    }

    /// Whether data with this key, or with none, has to be re-encrypted.
    pub(crate) fn is_outdated(&self, key: Option<KeyId>) -> bool {
        self.keys.as_ref().is_some_and(|keys| keys.1.is_outdated(key))
    }

    /// Returns `None`, without computing the context, if the volume is not encrypted.
    pub(crate) fn encrypt<C: AsRef<[u8]>>(
        &self,
        purpose: Purpose,
        context: impl FnOnce() -> C,
        plaintext: &[u8],
    ) -> Option<Vec<u8>> {
        let (active, _) = self.keys.as_deref()?;
        Some(active.encrypt(self.keyring.salt(), purpose, context().as_ref(), plaintext))
    }

    /// The key of another volume counts as missing.
    pub(crate) fn decrypt(&self, purpose: Purpose, context: &[u8], ciphertext: &[u8]) -> Result<Vec<u8>, DecryptError> {
        match key_of(ciphertext) {
            Some(key) if !self.has(key) => Err(DecryptError::MissingKey(key)),
            _ => self.keyring.decrypt(purpose, context, ciphertext),
        }
    }

    /// The form in which a compressed block is stored and sent.
    pub(crate) fn encrypt_block<'a>(&self, first_key: &Key, packed: &'a [u8]) -> Cow<'a, [u8]> {
        let encrypted = self.encrypt(Purpose::Block, || first_key.encode(), packed);
        encrypted.map_or(Cow::Borrowed(packed), Cow::Owned)
    }

    /// Decrypts a block from a peer or a backup. The sender may have no key yet, or one that has not reached this node.
    pub(crate) fn decrypt_received<'a>(&self, first_key: &Key, block: &'a [u8]) -> Result<Cow<'a, [u8]>, ReadError> {
        if !encryption::is_encrypted(block) {
            return Ok(Cow::Borrowed(block));
        }
        match self.decrypt(Purpose::Block, &first_key.encode(), block) {
            Ok(packed) => Ok(Cow::Owned(packed)),
            Err(DecryptError::MissingKey(key)) => Err(KeyUnavailable::MissingKey(key).into()),
            Err(error @ DecryptError::Corrupt) => Err(ReadError::Malformed(error.to_string())),
        }
    }
}

/// Follows the keyring for one segment.
pub(crate) struct SegmentKeys {
    pub(crate) volume: VolumeId,
    keyring: Keyring,
    state: Mutex<State>,
}

struct State {
    /// The keyring's generation when it was last consulted.
    generation: u64,
    cipher: Result<Cipher, KeyUnavailable>,
    /// The segment's key in the manifest on the disk.
    recorded: Option<KeyId>,
}

/// The volume's keys, if they include the last one that was used.
fn successor(keyring: &Keyring, volume: VolumeId, last: Option<KeyId>) -> Result<Cipher, KeyUnavailable> {
    let cipher = Cipher::of(keyring, volume)?;
    match last {
        Some(last) if !cipher.has(last) => Err(KeyUnavailable::MissingKey(last)),
        _ => Ok(cipher),
    }
}

impl SegmentKeys {
    pub(crate) fn new(keyring: &Keyring, volume: VolumeId, recorded: Option<KeyId>) -> SegmentKeys {
        let state = State {
            generation: keyring.generation(),
            cipher: successor(keyring, volume, recorded),
            recorded,
        };
        SegmentKeys {
            volume,
            keyring: keyring.clone(),
            state: Mutex::new(state),
        }
    }

    /// The newest usable keys.
    pub(crate) fn cipher(&self) -> Result<Cipher, KeyUnavailable> {
        let mut state = locked(&self.state);
        let generation = self.keyring.generation();
        if std::mem::replace(&mut state.generation, generation) != generation {
            let last = state.cipher.as_ref().map_or(state.recorded, Cipher::active);
            let next = successor(&self.keyring, self.volume, last);
            if next.is_ok() || state.cipher.is_err() {
                state.cipher = next;
            }
        }
        state.cipher.clone()
    }

    /// The key with which the segment encrypts now.
    pub(crate) fn active(&self) -> Option<KeyId> {
        self.cipher().ok()?.active()
    }

    /// The active key, if the manifest does not have it yet.
    pub(crate) fn unrecorded(&self) -> Option<KeyId> {
        self.active()
            .filter(|active| locked(&self.state).recorded != Some(*active))
    }

    pub(crate) fn note_recorded(&self, key: KeyId) {
        locked(&self.state).recorded = Some(key);
    }
}

pub(crate) fn write_key_ids(keys: &[KeyId], out: &mut Writer) {
    out.list(keys, |key, out| out.raw(&key.bytes()));
}

pub(crate) fn read_key_ids(input: &mut Reader) -> Result<Vec<KeyId>, CodecError> {
    let count = input.count(size_of::<KeyId>(), "key IDs")?;
    (0..count)
        .map(|_| input.array("key ID").map(KeyId::from_bytes))
        .collect()
}
