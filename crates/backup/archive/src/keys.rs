//! The data keys of a repository: open for its writer, and wrapped in its manifests.

use std::collections::BTreeSet;

use bytes::Bytes;
use encryption::{DataKey, KeyId, KeySet, Keyring, Purpose};
use wire_format::codec::{Reader, Writer};
use wire_format::{CodecError, Element};

use crate::error::ArchiveError;

/// The keys that some objects are encrypted with. `None` stands for unencrypted data or settings.
pub type KeysInUse = BTreeSet<Option<KeyId>>;

/// A key envelope, which this crate stores but cannot open.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WrappedKeys {
    /// The data keys in it, beginning with the active one.
    pub keys: Vec<KeyId>,
    /// The envelope itself.
    pub content: Bytes,
}

/// The keys with which a repository is written.
#[derive(Clone, Debug)]
pub struct Keys {
    /// The active one is first.
    pub(crate) all: Vec<DataKey>,
    pub(crate) envelope: WrappedKeys,
    salts: Keyring,
}

impl Keys {
    /// The keys, and an envelope with the same active key.
    pub fn new(keys: &KeySet, envelope: WrappedKeys) -> Keys {
        assert_eq!(envelope.keys.first(), Some(&keys.active.id()));
        Keys {
            all: keys.keys().cloned().collect(),
            envelope,
            salts: Keyring::default(),
        }
    }

    /// Takes salts from this keyring, so that the simulator's histories are reproducible.
    #[must_use]
    pub fn with_salts(self, salts: Keyring) -> Keys {
        Keys { salts, ..self }
    }

    /// The key of new objects.
    pub fn active(&self) -> KeyId {
        self.all[0].id()
    }

    pub(crate) fn encrypt(&self, purpose: Purpose, context: &[u8], plaintext: &[u8]) -> Vec<u8> {
        self.all[0].encrypt(self.salts.salt(), purpose, context, plaintext)
    }
}

/// The key with this ID.
pub(crate) fn find(keys: &[DataKey], id: KeyId) -> Result<&DataKey, ArchiveError> {
    keys.iter()
        .find(|key| key.id() == id)
        .ok_or(ArchiveError::MissingKey(id))
}

/// For each of the keys, the first envelope that has it. The envelopes keep their order.
pub(crate) fn covering<'a>(
    envelopes: impl IntoIterator<Item = &'a WrappedKeys>,
    mut needed: KeysInUse,
) -> Vec<WrappedKeys> {
    let is_needed = |envelope: &&WrappedKeys| {
        let count = needed.len();
        needed.retain(|key| key.is_none_or(|key| !envelope.keys.contains(&key)));
        needed.len() < count
    };
    envelopes.into_iter().filter(is_needed).cloned().collect()
}

/// A key's name is a byte string with its ID, or an empty one for no key.
pub(crate) fn write_name(key: &Option<KeyId>, out: &mut Writer) {
    match key {
        Some(key) => out.bytes(&key.bytes()),
        None => out.bytes(&[]),
    }
}

pub(crate) fn read_name(input: &mut Reader) -> Result<Option<KeyId>, CodecError> {
    const FIELD: &str = "name of the key";
    let name = input.bytes(FIELD)?;
    let id = (!name.is_empty()).then(|| name[..].try_into().map(KeyId::from_bytes));
    id.transpose().map_err(|_| CodecError::Malformed(FIELD))
}

impl Element for WrappedKeys {
    fn write(&self, out: &mut Writer) {
        out.list(&self.keys, |key, out| out.raw(&key.bytes()));
        out.bytes(&self.content);
    }

    fn read(input: &mut Reader, of: &'static str) -> Result<WrappedKeys, CodecError> {
        let keys = input.list(of, |input| input.array(of).map(KeyId::from_bytes))?;
        match keys.is_empty() {
            true => Err(CodecError::Malformed(of)),
            false => Ok(WrappedKeys {
                keys,
                content: input.bytes(of)?,
            }),
        }
    }
}
