//! The access keys and the setting `iam-authentication`, as an instance process knows them. They are never written to a file.
//!
//! Invariants:
//! - While the metadata store answers, a login uses a read that began after the login did. So it sees every earlier revocation.
//! - Otherwise it uses the last successful read, which also follows changes between logins.
//! - One thread does all reads, so an older state never replaces a newer one, and concurrent logins share a read.

use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use anyhow::Result;
use cluster_records::layout::Layout;
use cluster_records::{access_keys, iam};
use metadata_store::{Connection, Store, StoreError};

use super::decision::Rules;

/// How long logins wait for one read.
const READ_TIMEOUT: Duration = Duration::from_secs(2);
const WATCH_TIMEOUT: Duration = Duration::from_secs(3600);
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const NO_PANIC: &str = "nothing panics under this lock";

#[derive(Default)]
pub(super) struct KnownKeys {
    state: Mutex<State>,
    changed: Condvar,
}

/// What a login is checked against.
pub(super) struct Latest {
    /// `None` until a read has succeeded.
    pub(super) rules: Option<Arc<Rules>>,
    /// The store did not confirm them.
    pub(super) is_stale: bool,
}

#[derive(Default)]
struct State {
    rules: Option<Arc<Rules>>,
    /// The number of the last request for a read, and of the last one that a finished read covers.
    requested: u64,
    answered: u64,
    reading_since: Option<Instant>,
    has_failed: bool,
}

impl KnownKeys {
    /// Starts the threads that follow the store until the process ends.
    pub(super) fn follow(layout: &Layout, cluster_id: &str) -> Result<Arc<KnownKeys>> {
        let known = Arc::new(KnownKeys::default());
        // Opening the store's file while the control process is down would delay that process's start.
        let watched = Connection::without_file(&layout.control_socket());
        let (reader, watcher, layout, id) = (known.clone(), known.clone(), layout.clone(), cluster_id.to_owned());
        let thread = || std::thread::Builder::new().name("access-keys".to_owned());
        thread().spawn(move || reader.serve_reads(|| read(&layout, &id)))?;
        thread().spawn(move || {
            loop {
                if let Err(error) = watcher.watch(&watched) {
                    tracing::debug!(%error, "access_keys.watch");
                }
                std::thread::sleep(RETRY_PAUSE);
            }
        })?;
        Ok(known)
    }

    /// Asks for a read, and waits for it unless the running one is overdue.
    pub(super) fn latest(&self) -> Latest {
        let mut state = self.lock();
        state.requested += 1;
        let own = state.requested;
        self.changed.notify_all();
        while state.answered < own {
            let elapsed = state.reading_since.map(|since| since.elapsed()).unwrap_or_default();
            let Some(timeout) = READ_TIMEOUT.checked_sub(elapsed) else {
                break;
            };
            state = self.changed.wait_timeout(state, timeout).expect(NO_PANIC).0;
        }
        Latest {
            rules: state.rules.clone(),
            is_stale: state.answered < own || state.has_failed,
        }
    }

    /// Reads after each change, until the store fails.
    fn watch(&self, store: &Connection) -> Result<(), StoreError> {
        loop {
            let revision = store.read(iam::WATCHED_PREFIX)?.revision;
            if self.latest().is_stale {
                return Ok(());
            }
            store.wait(iam::WATCHED_PREFIX, revision, WATCH_TIMEOUT)?;
        }
    }

    fn serve_reads(&self, read: impl Fn() -> Result<Rules>) {
        loop {
            let is_idle = |state: &mut State| state.answered == state.requested;
            let mut state = self.changed.wait_while(self.lock(), is_idle).expect(NO_PANIC);
            let (covered, had_failed) = (state.requested, state.has_failed);
            state.reading_since = Some(Instant::now());
            drop(state);
            let result = read();
            if let (Err(error), false) = (&result, had_failed) {
                tracing::warn!("access_keys.read: IAM authentication uses the last known keys: {error:#}");
            }
            let mut state = self.lock();
            (state.answered, state.reading_since, state.has_failed) = (covered, None, result.is_err());
            state.rules = result.ok().map(Arc::new).or(state.rules.take());
            self.changed.notify_all();
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect(NO_PANIC)
    }
}

fn read(layout: &Layout, cluster_id: &str) -> Result<Rules> {
    let store = layout.store()?;
    Ok(Rules {
        is_enabled: iam::is_enabled(&store, layout.name(), cluster_id)?,
        keys: access_keys::read(&store)?,
    })
}
