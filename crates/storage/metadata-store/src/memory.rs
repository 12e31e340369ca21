//! A store in memory, for tests and simulations.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use crate::changes::Changes;
use crate::error::StoreError;
use crate::kv::{Entry, Outcome, Snapshot, Store, Transaction};

/// A store whose content ends with the process.
#[derive(Debug, Default)]
pub struct MemoryStore {
    /// Locked before `changes`.
    content: Mutex<Content>,
    changes: Changes,
}

#[derive(Debug, Default)]
struct Content {
    revision: u64,
    entries: BTreeMap<String, Entry>,
}

impl MemoryStore {
    fn content(&self) -> MutexGuard<'_, Content> {
        self.content.lock().expect("no thread panics with the lock")
    }
}

impl Store for MemoryStore {
    fn read(&self, prefix: &str) -> Result<Snapshot, StoreError> {
        let content = self.content();
        let from_prefix = content.entries.range(prefix.to_owned()..).map(|(_, entry)| entry);
        let entries = from_prefix.take_while(|entry| entry.key.starts_with(prefix));
        Ok(Snapshot {
            revision: content.revision,
            entries: entries.cloned().collect(),
        })
    }

    fn commit(&self, transaction: &Transaction) -> Result<Outcome, StoreError> {
        transaction.validate()?;
        let mut content = self.content();
        let revision_of = |key: &str| content.entries.get(key).map_or(0, |entry| entry.revision);
        let holds = |(key, expected): &(String, u64)| revision_of(key) == *expected;
        if !transaction.expect.iter().all(holds) {
            return Ok(Outcome::Refused);
        }
        let removed = transaction.delete.iter().filter_map(|key| content.entries.remove(key));
        let deleted: Vec<String> = removed.map(|entry| entry.key).collect();
        if !deleted.is_empty() || !transaction.put.is_empty() {
            content.revision += 1;
            let revision = content.revision;
            for (key, value) in transaction.put.iter().cloned() {
                content.entries.insert(key.clone(), Entry { key, value, revision });
            }
            self.changes.publish(revision, deleted);
        }
        Ok(Outcome::Committed {
            revision: content.revision,
        })
    }

    fn wait(&self, prefix: &str, after: u64, timeout: Duration) -> Result<bool, StoreError> {
        self.changes.wait(prefix, after, timeout, || self.read(prefix))
    }
}
