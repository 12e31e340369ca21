//! The data keys of one cluster or one backup repository.

use crate::ciphertext::{self, DecryptError, Purpose};
use crate::data_key::DataKey;
use crate::key_id::KeyId;

/// The key for new data, and the keys with which older data may be encrypted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeySet {
    /// It encrypts everything that is written from now on.
    pub active: DataKey,
    /// The keys from before a rotation, and those of the source of a clone or a restore.
    pub older: Vec<DataKey>,
}

impl KeySet {
    /// A new active key, together with keys that must stay usable.
    pub fn generate(older: impl IntoIterator<Item = DataKey>) -> KeySet {
        KeySet {
            active: DataKey::generate(),
            older: Vec::from_iter(older),
        }
    }

    /// All keys, beginning with the active one.
    pub fn keys(&self) -> impl Iterator<Item = &DataKey> {
        std::iter::once(&self.active).chain(&self.older)
    }

    /// The key with this ID.
    pub fn get(&self, id: KeyId) -> Option<&DataKey> {
        self.keys().find(|key| key.id() == id)
    }

    /// Decrypts with the key that the ciphertext names.
    pub fn decrypt(&self, purpose: Purpose, context: &[u8], ciphertext: &[u8]) -> Result<Vec<u8>, DecryptError> {
        let id = ciphertext::key_of(ciphertext).ok_or(DecryptError::Corrupt)?;
        let key = self.get(id).ok_or(DecryptError::MissingKey(id))?;
        key.decrypt(purpose, context, ciphertext)
    }
}
