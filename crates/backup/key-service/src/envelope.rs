//! The stored form of a key set. `docs/internals/formats/encryption.md` describes it.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use encryption::{DataKey, KeyId, KeySet, Purpose, Salt};
use serde::{Deserialize, Serialize};

use crate::access::KeyAccess;
use crate::error::KeyError;
use crate::master_key::{KmsKey, MasterKey};
use crate::{key_file, kms, vault};

const OLDER_KEYS_CONTEXT: &[u8] = b"older keys";

/// A key set that only its master key opens. The master key wraps the active key, which encrypts the older ones.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeyEnvelope {
    master_key: MasterKey,
    /// The key that KMS used, because an alias can later be pointed at another one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    kms_key: Option<KmsKey>,
    active_key: KeyId,
    wrapped_active_key: String,
    older_keys: Vec<KeyId>,
    wrapped_older_keys: String,
}

impl KeyEnvelope {
    /// Wraps the keys and opens them again, since credentials may permit encryption but not decryption.
    pub fn wrap(master_key: &MasterKey, access: &KeyAccess, keys: &KeySet) -> Result<KeyEnvelope, KeyError> {
        let wrapped = match master_key {
            MasterKey::File(path) => key_file::wrap(path, &keys.active).map(|wrapped| (wrapped, None)),
            MasterKey::Generated(_) => Err(KeyError::wrong_key("its file was not named")),
            MasterKey::AwsKms(key) => kms::wrap(key, access, &keys.active).map(|(wrapped, arn)| (wrapped, Some(arn))),
            MasterKey::Vault(key) => vault::wrap(key, access, &keys.active).map(|wrapped| (wrapped, None)),
        };
        let (wrapped_active_key, kms_key) = wrapped.map_err(|error| error.about(master_key))?;
        let envelope = KeyEnvelope {
            master_key: master_key.clone(),
            kms_key,
            active_key: keys.active.id(),
            wrapped_active_key,
            older_keys: Vec::new(),
            wrapped_older_keys: String::new(),
        };
        let envelope = envelope.with_keys(keys);
        envelope.open(access).map(|_| envelope)
    }

    /// This envelope with other older keys. The active key must be the same, so the master key is not needed.
    #[must_use]
    pub fn with_keys(&self, keys: &KeySet) -> KeyEnvelope {
        assert_eq!(keys.active.id(), self.active_key);
        let secrets = Vec::from_iter(keys.older.iter().flat_map(|key| *key.secret()));
        let wrapped = keys
            .active
            .encrypt(Salt::random(), Purpose::Keys, OLDER_KEYS_CONTEXT, &secrets);
        KeyEnvelope {
            older_keys: keys.older.iter().map(DataKey::id).collect(),
            wrapped_older_keys: STANDARD.encode(wrapped),
            ..self.clone()
        }
    }

    /// This envelope after its master key has moved. Opening it shows whether the key is the same.
    #[must_use]
    pub fn with_master_key(&self, master_key: MasterKey) -> KeyEnvelope {
        KeyEnvelope {
            kms_key: self.kms_key.clone().filter(|_| master_key == self.master_key),
            master_key,
            ..self.clone()
        }
    }

    /// Unwraps the keys with the master key that the envelope names.
    pub fn open(&self, access: &KeyAccess) -> Result<KeySet, KeyError> {
        self.open_with(&self.master_key, access)
    }

    /// Unwraps the keys with a master key that may have moved, such as a copy of the file or a replica in another region.
    pub fn open_with(&self, master_key: &MasterKey, access: &KeyAccess) -> Result<KeySet, KeyError> {
        let active = self.unwrap_active_key(master_key, access);
        self.open_with_data_key(&active.map_err(|error| error.about(master_key))?)
    }

    /// Decrypts the older keys, for a caller that already has the active one.
    pub fn open_with_data_key(&self, active: &DataKey) -> Result<KeySet, KeyError> {
        let wrapped = STANDARD
            .decode(&self.wrapped_older_keys)
            .map_err(|_| KeyError::damaged_envelope())?;
        let secrets = active.decrypt(Purpose::Keys, OLDER_KEYS_CONTEXT, &wrapped);
        let secrets = secrets.map_err(|_| KeyError::damaged_envelope())?;
        let older = Vec::from_iter(secrets.as_chunks().0.iter().map(DataKey::from_secret));
        if active.id() != self.active_key || !older.iter().map(DataKey::id).eq(self.older_keys.iter().copied()) {
            return Err(KeyError::damaged_envelope());
        }
        Ok(KeySet {
            active: active.clone(),
            older,
        })
    }

    /// The master key, as it was named when the keys were wrapped.
    pub fn master_key(&self) -> &MasterKey {
        &self.master_key
    }

    /// The ID of the active key.
    pub fn active_key(&self) -> KeyId {
        self.active_key
    }

    /// The IDs of the older keys.
    pub fn older_keys(&self) -> &[KeyId] {
        &self.older_keys
    }

    /// The envelope as JSON.
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("an envelope has only strings and lists")
    }

    /// Parses the JSON of an envelope. Its content is authenticated only when it is opened.
    pub fn decode(bytes: &[u8]) -> Result<KeyEnvelope, KeyError> {
        serde_json::from_slice(bytes).map_err(|_| KeyError::damaged_envelope())
    }

    fn unwrap_active_key(&self, master_key: &MasterKey, access: &KeyAccess) -> Result<DataKey, KeyError> {
        let (id, wrapped) = (self.active_key, &self.wrapped_active_key);
        let secret = match (master_key, &self.master_key) {
            (MasterKey::File(path), named) if named.is_file() => key_file::unwrap(path, id, wrapped)?,
            (MasterKey::AwsKms(key), MasterKey::AwsKms(named)) => {
                let used = self.kms_key.as_ref().filter(|_| key == named).unwrap_or(key);
                let unwrap = |key: &KmsKey| kms::unwrap(key, access, id, wrapped);
                // The key's first region may be lost, and the region of these settings need not have a replica.
                match &key
                    .region()
                    .or(access.region.as_deref())
                    .and_then(|region| used.replica_in(region))
                {
                    Some(replica) => unwrap(replica).or_else(|error| unwrap(used).or(Err(error)))?,
                    None => unwrap(used)?,
                }
            }
            (MasterKey::Vault(key), MasterKey::Vault(_)) => vault::unwrap(key, access, id, wrapped)?,
            (_, named) => return Err(KeyError::wrong_key(format!("the data key was wrapped by {named}"))),
        };
        let key = secret.as_slice().try_into().ok().map(DataKey::from_secret);
        key.filter(|key| key.id() == id)
            .ok_or_else(|| KeyError::wrong_key("the key service returned another key"))
    }
}
