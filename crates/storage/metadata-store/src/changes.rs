//! The recent changes of a store in this process, for threads that wait for one.

use std::collections::VecDeque;
use std::sync::{Condvar, Mutex, MutexGuard};
use std::time::Duration;

use crate::error::StoreError;
use crate::kv::Snapshot;

/// How many deletions are remembered.
pub(crate) const DELETIONS_MAX: usize = 1024;

/// Entries carry the revision of their last write, so only deletions have to be remembered here.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    recent: Mutex<Recent>,
    committed: Condvar,
}

#[derive(Debug, Default)]
struct Recent {
    /// The revision of the last commit that was published.
    revision: u64,
    /// Deleted keys with their revisions, oldest first.
    deletions: VecDeque<(u64, String)>,
    /// The revision of the last deletion that is not in the list.
    forgotten: u64,
}

impl Changes {
    /// Begins with a store whose last deletion had this revision.
    pub(crate) fn after_deletion(forgotten: u64) -> Changes {
        let changes = Changes::default();
        changes.forget_through(forgotten);
        changes
    }

    /// Records that deletions up to this revision may be missing.
    pub(crate) fn forget_through(&self, revision: u64) {
        self.recent().forgotten = revision;
    }

    fn recent(&self) -> MutexGuard<'_, Recent> {
        self.recent.lock().expect("no thread panics with the lock")
    }

    /// The revision of the last published commit.
    pub(crate) fn revision(&self) -> u64 {
        self.recent().revision
    }

    /// Records a commit and wakes the waiting threads. Commits must be published in the order of their revisions.
    pub(crate) fn publish(&self, revision: u64, deleted: Vec<String>) {
        let mut recent = self.recent();
        recent.revision = revision;
        recent.deletions.extend(deleted.into_iter().map(|key| (revision, key)));
        while DELETIONS_MAX < recent.deletions.len()
            && let Some((revision, _)) = recent.deletions.pop_front()
        {
            recent.forgotten = recent.forgotten.max(revision);
        }
        self.committed.notify_all();
    }

    /// Implements [`crate::Store::wait`] for a store whose entries under `prefix` are returned by `read`.
    pub(crate) fn wait(
        &self,
        prefix: &str,
        after: u64,
        timeout: Duration,
        read: impl Fn() -> Result<Snapshot, StoreError>,
    ) -> Result<bool, StoreError> {
        let began = std::time::Instant::now();
        loop {
            let seen = self.revision();
            if read()?.entries.iter().any(|entry| after < entry.revision) {
                return Ok(true);
            }
            let recent = self.recent();
            let is_relevant = |(revision, key): &(u64, String)| after < *revision && key.starts_with(prefix);
            if after < recent.forgotten || recent.deletions.iter().any(is_relevant) {
                return Ok(true);
            }
            let remaining = timeout.saturating_sub(began.elapsed());
            if remaining.is_zero() {
                return Ok(false);
            }
            let waited = self
                .committed
                .wait_timeout_while(recent, remaining, |recent| recent.revision == seen);
            drop(waited.expect("no thread panics with the lock"));
        }
    }
}
