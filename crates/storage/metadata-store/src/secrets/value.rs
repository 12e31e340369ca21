//! The stored form of a secret: its JSON, `encrypted:REVISION:BASE64` or `decrypted:REVISION:JSON`.
//!
//! `REVISION` is that of the last change by a client. It is empty unless the value has been rewritten since.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use encryption::{DataKey, KeyId, Purpose, Salt};

use crate::error::StoreError;
use crate::kv::Entry;

const ENCRYPTED: &str = "encrypted";
const DECRYPTED: &str = "decrypted";

pub(super) struct StoredValue<'a> {
    key: &'a str,
    /// The revision that clients see.
    pub(super) revision: u64,
    content: Content<'a>,
}

enum Content<'a> {
    Plain(&'a str),
    Encrypted(KeyId, Vec<u8>),
}

/// The ciphertext is bound to the entry's key, so it cannot be moved to another entry.
pub(super) fn encode(key: &str, text: &str, revision: Option<u64>, metadata_key: Option<&DataKey>) -> String {
    let revision = revision.map(|revision| revision.to_string()).unwrap_or_default();
    let Some(metadata_key) = metadata_key else {
        return format!("{DECRYPTED}:{revision}:{text}");
    };
    let ciphertext = metadata_key.encrypt(Salt::random(), Purpose::Metadata, key.as_bytes(), text.as_bytes());
    format!("{ENCRYPTED}:{revision}:{}", STANDARD.encode(ciphertext))
}

impl StoredValue<'_> {
    pub(super) fn parse(entry: &Entry) -> Result<StoredValue<'_>, StoreError> {
        let damaged = || StoreError::entry(&entry.key, "its encrypted form is damaged");
        let (revision, content) = match Vec::from_iter(entry.value.splitn(3, ':'))[..] {
            [ENCRYPTED, revision, base64] => {
                let ciphertext = STANDARD.decode(base64).map_err(|_| damaged())?;
                let id = encryption::key_of(&ciphertext).ok_or_else(damaged)?;
                (revision, Content::Encrypted(id, ciphertext))
            }
            [DECRYPTED, revision, text] => (revision, Content::Plain(text)),
            _ => ("", Content::Plain(&entry.value)),
        };
        let revision = match revision {
            "" => entry.revision,
            digits => digits.parse().map_err(|_| damaged())?,
        };
        Ok(StoredValue {
            key: &entry.key,
            revision,
            content,
        })
    }

    pub(super) fn metadata_key(&self) -> Option<KeyId> {
        match self.content {
            Content::Plain(_) => None,
            Content::Encrypted(id, _) => Some(id),
        }
    }

    pub(super) fn decrypt(
        &self,
        find_key: &dyn Fn(KeyId) -> Result<DataKey, StoreError>,
    ) -> Result<String, StoreError> {
        match &self.content {
            Content::Plain(text) => Ok((*text).to_owned()),
            Content::Encrypted(id, ciphertext) => {
                let text = find_key(*id)?.decrypt(Purpose::Metadata, self.key.as_bytes(), ciphertext);
                let text = text.map_err(|error| StoreError::entry(self.key, error))?;
                String::from_utf8(text).map_err(|error| StoreError::entry(self.key, error))
            }
        }
    }
}
