//! What a node's threads share of the archives that restores have left data in: the way there, errors, and the reads that wait.

use std::collections::BTreeMap;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use wire_format::message::{Refusal, Response};
use wire_format::versions::Origin;

use crate::work::ReadWork;

/// Reads that wait at once; further ones are refused.
const WAITING_MAX: usize = 1024;
/// How often a thread that nobody wakes looks for work, and whether the node stops.
pub(crate) const LOOK_PAUSE: Duration = Duration::from_millis(100);

/// The way to the archives that sparse layers name. Errors say which store it is, and tell no secret.
pub trait Archives: Send + Sync {
    /// What people call an archive.
    fn name(&self, archive: u64) -> String;

    /// So many bytes from there on, or fewer if the object ends before. It may take long.
    fn read(&self, from: Origin, bytes: u64) -> Result<Bytes, String>;

    /// The error for bytes that are not those that were written there.
    fn changed(&self, at: Origin) -> String;

    /// An error while the node's disk has no room for what nobody waits for.
    fn require_room(&self) -> Result<(), String>;
}

/// What the threads of a node share of it.
pub(crate) struct Fetching {
    pub(crate) archives: Box<dyn Archives>,
    state: Mutex<State>,
    changed: Condvar,
    demanded: Condvar,
}

#[derive(Default)]
struct State {
    /// Reads, each with since when it waits.
    waiting: Vec<(ReadWork, Instant)>,
    /// Counts the reads that began to wait, and the pieces that came.
    changes: u64,
    /// A read may wait for blocks that no thread fetches yet.
    has_demand: bool,
    /// By archive: the layer of the last piece of it, and why that could not be had.
    errors: BTreeMap<u64, (u64, String)>,
    /// When a read last began to wait.
    awaited_at: Option<Instant>,
}

impl Fetching {
    pub(crate) fn new(archives: Box<dyn Archives>) -> Fetching {
        Fetching {
            archives,
            state: Mutex::default(),
            changed: Condvar::new(),
            demanded: Condvar::new(),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.state();
        change(&mut state);
        state.changes += 1;
        self.changed.notify_all();
    }

    /// Ends the current or the next [`Fetching::wait`].
    pub(crate) fn wake(&self) {
        self.change(|_| {});
    }

    /// Waits for a change that `seen` does not count yet, `limit` at most.
    pub(crate) fn wait(&self, seen: &mut u64, limit: Duration) {
        let waited = (self.changed).wait_timeout_while(self.state(), limit, |state| state.changes == *seen);
        *seen = waited.unwrap_or_else(PoisonError::into_inner).0.changes;
    }

    /// Makes one thread look for blocks that reads wait for.
    pub(crate) fn note_demand(&self) {
        self.state().has_demand = true;
        self.demanded.notify_one();
    }

    /// Waits for [`Fetching::note_demand`], `limit` at most.
    pub(crate) fn wait_for_demand(&self, limit: Duration) {
        let waited = (self.demanded).wait_timeout_while(self.state(), limit, |state| !state.has_demand);
        waited.unwrap_or_else(PoisonError::into_inner).0.has_demand = false;
    }

    /// Has a read carried out when its pieces are here. Gives it back if too many wait.
    pub(crate) fn hold(&self, work: ReadWork) -> Option<ReadWork> {
        if WAITING_MAX <= self.state().waiting.len() {
            return Some(work);
        }
        self.change(|state| {
            state.awaited_at = Some(Instant::now());
            state.waiting.push((work, Instant::now()));
        });
        None
    }

    /// Whether a read began to wait within this time.
    pub(crate) fn was_awaited_within(&self, time: Duration) -> bool {
        self.state().awaited_at.is_some_and(|at| at.elapsed() < time)
    }

    /// What a read is answered with that waits no longer for a piece of this archive.
    pub(crate) fn refusal(&self, archive: u64) -> Response {
        let error = self.state().errors.get(&archive).map(|(_, error)| error.clone());
        let what = error.unwrap_or_else(|| format!("{} has not given it yet", self.archives.name(archive)));
        let what = format!("it is not fetched from the backup: {what}");
        Response::Refused(Refusal::NotFetched { what })
    }

    /// Keeps those of the waiting reads for which `goes_on` says so. It is told since when each waits, and may take long.
    pub(crate) fn retain_waiting(&self, mut goes_on: impl FnMut(&ReadWork, Instant) -> bool) {
        let mut waiting = std::mem::take(&mut self.state().waiting);
        waiting.retain(|(work, since)| goes_on(work, *since));
        self.state().waiting.append(&mut waiting);
    }

    /// A piece of this archive has come.
    pub(crate) fn note_piece(&self, archive: u64) {
        self.change(|state| drop(state.errors.remove(&archive)));
    }

    /// A piece of it could not be had. The log has the first of such errors in a row.
    pub(crate) fn note_error(&self, archive: u64, layer: u64, error: &str) {
        if self.state().errors.insert(archive, (layer, error.to_owned())).is_none() {
            tracing::warn!(error, "archive.fetch: it is tried again");
        }
    }

    /// Keeps the errors of layers that are still to be fetched. No piece will come to end those of a cluster that was removed.
    pub(crate) fn retain_errors(&self, is_unfetched: impl Fn(u64) -> bool) {
        self.state().errors.retain(|_, (layer, _)| is_unfetched(*layer));
    }

    /// Why some archive gives nothing just now.
    pub(crate) fn error(&self) -> Option<String> {
        self.state().errors.values().next().map(|(_, error)| error.clone())
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// For a node that nothing is restored on.
    pub(crate) struct NoArchives;

    impl Archives for NoArchives {
        fn name(&self, _: u64) -> String {
            unreachable!("no layer is sparse")
        }

        fn read(&self, _: Origin, _: u64) -> Result<Bytes, String> {
            unreachable!("no layer is sparse")
        }

        fn changed(&self, _: Origin) -> String {
            unreachable!("no layer is sparse")
        }

        fn require_room(&self) -> Result<(), String> {
            unreachable!("no layer is sparse")
        }
    }
}
