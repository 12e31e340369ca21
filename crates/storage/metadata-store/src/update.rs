//! Optimistic read-modify-write on a [`Store`].
//!
//! Invariants:
//! - Every key that an update reads is a condition of its commit.
//! - A result or a rejection is returned only if those conditions held, so neither rests on an inconsistent read.

use std::collections::BTreeMap;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::StoreError;
use crate::kv::{Outcome, Store, Transaction};

/// How often an update is attempted while others keep changing what it reads.
const ATTEMPTS_MAX: usize = 64;

/// Decodes the JSON value of a key.
pub(crate) fn decode<T: DeserializeOwned>(key: &str, value: &str) -> Result<T, StoreError> {
    serde_json::from_str(value).map_err(|error| StoreError::entry(key, error))
}

/// Encodes a value as JSON.
pub(crate) fn encode(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("an entry has only strings, numbers and lists")
}

/// One attempt at an update.
pub(crate) struct Update<'a> {
    /// For reading a prefix that never changes without a key that this update has read.
    pub(crate) store: &'a dyn Store,
    conditions: BTreeMap<String, u64>,
    /// The new value of each changed key; `None` deletes it.
    changes: BTreeMap<String, Option<String>>,
}

/// Runs `attempt` and commits its changes, and repeats both while the keys that it read have changed meanwhile. An attempt
/// that fails changes nothing.
pub(crate) fn update<T, E: From<StoreError>>(
    store: &dyn Store,
    mut attempt: impl FnMut(&mut Update<'_>) -> Result<T, E>,
) -> Result<T, E> {
    for _ in 0..ATTEMPTS_MAX {
        let mut update = Update {
            store,
            conditions: BTreeMap::new(),
            changes: BTreeMap::new(),
        };
        let result = attempt(&mut update);
        let mut transaction = Transaction {
            expect: update.conditions.into_iter().collect(),
            ..Transaction::default()
        };
        for (key, value) in update.changes.into_iter().filter(|_| result.is_ok()) {
            match value {
                Some(value) => transaction.put.push((key, value)),
                None => transaction.delete.push(key),
            }
        }
        if store.commit(&transaction)? != Outcome::Refused {
            return result;
        }
    }
    Err(StoreError::Contended.into())
}

impl Update<'_> {
    /// Reads a key, including this attempt's own change of it.
    pub(crate) fn get<T: DeserializeOwned>(&mut self, key: &str) -> Result<Option<T>, StoreError> {
        if let Some(changed) = self.changes.get(key) {
            return changed.as_ref().map(|value| decode(key, value)).transpose();
        }
        let snapshot = self.store.read(key)?;
        self.expect(key.to_owned(), snapshot.revision_of(key));
        snapshot.get(key).map(|entry| decode(key, &entry.value)).transpose()
    }

    /// Adds a condition. The first one for a key stays, so that a change between two reads of it is noticed.
    pub(crate) fn expect(&mut self, key: String, revision: u64) {
        self.conditions.entry(key).or_insert(revision);
    }

    pub(crate) fn put(&mut self, key: String, value: &impl Serialize) {
        self.put_text(key, encode(value));
    }

    pub(crate) fn put_text(&mut self, key: String, value: String) {
        self.changes.insert(key, Some(value));
    }

    pub(crate) fn delete(&mut self, key: String) {
        self.changes.insert(key, None);
    }

    pub(crate) fn has_changes(&self) -> bool {
        !self.changes.is_empty()
    }

    /// Raises a counter by one and returns its new value.
    pub(crate) fn increment(&mut self, key: &str) -> Result<u64, StoreError> {
        let next = self.get::<u64>(key)?.unwrap_or(0) + 1;
        self.put(key.to_owned(), &next);
        Ok(next)
    }
}
