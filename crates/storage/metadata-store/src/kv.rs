//! The key-value interface of the metadata store: read a prefix, commit conditionally, wait for a change.
//!
//! The interface is a subset of etcd's (range, transaction, watch), and every implementation enforces etcd's limits.
//!
//! Invariants:
//! - The store has one revision, which each commit that changes something raises by one.
//! - A commit is atomic, and durable before it is reported.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::error::StoreError;

/// The most conditions in one transaction, and the most puts and deletes together.
pub const TRANSACTION_OPERATIONS_MAX: usize = 128;
/// The most bytes of keys and values in one transaction: etcd's 1.5 MiB, less room for its framing.
pub const TRANSACTION_BYTES_MAX: usize = (1536 - 16) << 10;

/// A key with its value.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Entry {
    /// The key.
    pub key: String,
    /// The value.
    pub value: String,
    /// The revision of the key's last change; never 0.
    pub revision: u64,
}

/// All entries under a prefix, as of one revision.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Snapshot {
    /// The store's revision at the time of the read.
    pub revision: u64,
    /// The entries, sorted by key.
    pub entries: Vec<Entry>,
}

impl Snapshot {
    /// The entry with exactly this key.
    pub fn get(&self, key: &str) -> Option<&Entry> {
        let found = self.entries.binary_search_by(|entry| entry.key.as_str().cmp(key));
        found.ok().map(|index| &self.entries[index])
    }

    /// The revision that [`Transaction::expect`] needs for this key: 0 if the key is absent.
    pub fn revision_of(&self, key: &str) -> u64 {
        self.get(key).map_or(0, |entry| entry.revision)
    }
}

/// Changes that are made together if all conditions hold. No key may be empty or be changed twice.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Transaction {
    /// The conditions: each key must have this revision, where 0 means that it is absent.
    pub expect: Vec<(String, u64)>,
    /// The keys to write, with their values.
    pub put: Vec<(String, String)>,
    /// The keys to delete. Deleting an absent key is no error.
    pub delete: Vec<String>,
}

impl Transaction {
    /// Rejects what etcd would reject.
    pub(crate) fn validate(&self) -> Result<(), StoreError> {
        let invalid = |why: String| Err(StoreError::InvalidTransaction(why));
        let operations = self.expect.len().max(self.put.len() + self.delete.len());
        if TRANSACTION_OPERATIONS_MAX < operations {
            return invalid(format!(
                "it has {operations} operations, but the limit is {TRANSACTION_OPERATIONS_MAX}"
            ));
        }
        let changed = || self.put.iter().map(|(key, _)| key).chain(&self.delete);
        let keys = || changed().chain(self.expect.iter().map(|(key, _)| key));
        let values = self.put.iter().map(|(_, value)| value);
        let bytes: usize = keys().chain(values).map(String::len).sum();
        if TRANSACTION_BYTES_MAX < bytes {
            return invalid(format!(
                "it has {bytes} bytes, but the limit is {TRANSACTION_BYTES_MAX}"
            ));
        }
        if keys().any(String::is_empty) {
            return invalid("a key is empty".to_owned());
        }
        let mut seen = BTreeSet::new();
        match changed().find(|key| !seen.insert(*key)) {
            Some(key) => invalid(format!("it changes {key} twice")),
            None => Ok(()),
        }
    }
}

/// The result of a commit whose outcome is known.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// All conditions held, and the changes are durable.
    Committed {
        /// The store's revision after the commit.
        revision: u64,
    },
    /// A condition did not hold, and nothing was changed.
    Refused,
}

/// A linearizable key-value store. All methods block.
pub trait Store: Send + Sync {
    /// Reads all entries whose keys begin with `prefix`.
    fn read(&self, prefix: &str) -> Result<Snapshot, StoreError>;

    /// Applies the transaction if its conditions hold. After an error the outcome is unknown: read before the next step.
    fn commit(&self, transaction: &Transaction) -> Result<Outcome, StoreError>;

    /// Waits until a key under `prefix` has been written or deleted at a revision above `after`; `false` means that the
    /// timeout passed first. A store that no longer remembers the deletions since `after` answers `true`.
    fn wait(&self, prefix: &str, after: u64, timeout: Duration) -> Result<bool, StoreError>;
}
