//! Properties of the whole store, through which later releases can extend format 2 without another migration.

use encryption::KeyId;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::error::StoreError;
use crate::keys;
use crate::kv::{Snapshot, Store, Transaction};
use crate::update::{decode, encode};

/// The feature of a store whose secrets are or were encrypted.
const ENCRYPTED_SECRETS: &str = "encrypted-secrets";
/// The feature of a region's store. An earlier build would start a writer on a secondary's volume.
const REGIONS: &str = "regions";

/// Adds to a transaction that the store assigns only the epochs that leave the remainder `index` when divided by `count`.
pub fn share_epochs(
    store: &dyn Store,
    transaction: &mut Transaction,
    index: u64,
    count: u64,
) -> Result<(), StoreError> {
    let mut header = Header::read(store)?;
    header.epoch_share = EpochShare { index, count };
    header.required_features.retain(|feature| feature != REGIONS);
    header.required_features.push(REGIONS.to_owned());
    transaction.expect.push(header.condition());
    transaction.put.push((keys::HEADER.to_owned(), encode(&header)));
    Ok(())
}

/// The value of the key `header`. An absent key or field has its default.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Header {
    /// The epochs that this store may assign.
    pub(crate) epoch_share: EpochShare,
    /// Features without which a build must not use the store.
    required_features: Vec<String>,
    /// The key with which secrets are written.
    pub(crate) metadata_key: Option<KeyId>,
    /// The fields of later releases are preserved.
    #[serde(flatten)]
    unknown: Map<String, Value>,
    #[serde(skip)]
    revision: u64,
}

impl Header {
    pub(crate) fn read(store: &dyn Store) -> Result<Header, StoreError> {
        Header::of(&store.read(keys::HEADER)?)
    }

    pub(crate) fn of(snapshot: &Snapshot) -> Result<Header, StoreError> {
        snapshot.get(keys::HEADER).map_or(Ok(Header::default()), |entry| {
            Ok(Header {
                revision: entry.revision,
                ..decode(&entry.key, &entry.value)?
            })
        })
    }

    /// The condition that the header is still the one that was read.
    pub(crate) fn condition(&self) -> (String, u64) {
        (keys::HEADER.to_owned(), self.revision)
    }

    pub(crate) fn has_encryption(&self) -> bool {
        self.required_features
            .iter()
            .any(|feature| feature == ENCRYPTED_SECRETS)
    }

    pub(crate) fn encode_with_key(mut self, metadata_key: Option<KeyId>) -> String {
        if !self.has_encryption() {
            self.required_features.push(ENCRYPTED_SECRETS.to_owned());
        }
        encode(&Header { metadata_key, ..self })
    }

    /// Fails if the store needs something that this build lacks.
    pub(crate) fn require_supported(mut self) -> Result<(), StoreError> {
        self.required_features
            .retain(|feature| feature != ENCRYPTED_SECRETS && feature != REGIONS);
        match self.required_features.is_empty() {
            true => Ok(()),
            false => Err(StoreError::Features(self.required_features)),
        }
    }
}

/// One region's share of the epochs: those that leave the remainder `index` when divided by `count`. Shares interleave
/// because the epochs of a volume must rise even when it moves to another region and back.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct EpochShare {
    index: u64,
    count: u64,
}

impl Default for EpochShare {
    fn default() -> EpochShare {
        EpochShare { index: 0, count: 1 }
    }
}

impl EpochShare {
    /// The lowest epoch of the share above `last`; `None` if the share is invalid or has no such epoch.
    pub(crate) fn next_after(self, last: u64) -> Option<u64> {
        if self.count <= self.index {
            return None;
        }
        let candidate = (last - last % self.count).checked_add(self.index)?;
        match last < candidate {
            true => Some(candidate),
            false => candidate.checked_add(self.count),
        }
    }
}
