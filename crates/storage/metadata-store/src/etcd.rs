//! The store in etcd, as seen through this host's member.
//!
//! Reads are served from a copy of all keys in memory. One linearizable request confirms that the copy has etcd's revision, and
//! concurrent reads share it. A watch reports each commit, so waits and polling loops need no requests of their own.
//!
//! Invariants:
//! - The copy always equals etcd's content at one revision, and never moves back.
//! - A commit is sent at most once, and etcd checks its conditions.
//! - The watch only causes refreshes. If it misses a commit, that delays a recent read or a wait, and affects no other read.

pub(crate) mod api;
mod http;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::{Duration, Instant};

use crate::changes::Changes;
use crate::error::StoreError;
use crate::header::Header;
use crate::incarnation::Incarnation;
use crate::kv::{Entry, Outcome, Snapshot, Store, Transaction};
use crate::metrics::SYNC_SECONDS;
use api::Api;

/// The timeout of the first attempt to reach the leader. A request to a leader that has just died is never answered.
const FIRST_TIMEOUT: Duration = Duration::from_millis(300);
/// The timeout of later attempts.
const RETRY_TIMEOUT: Duration = Duration::from_secs(1);
/// How long attempts are repeated at the beginning of an outage, which is usually an election.
const ELECTION_TIME: Duration = Duration::from_millis(1500);
const RETRY_INTERVAL: Duration = Duration::from_millis(25);
/// How long a refresh serves recent reads while the watch reports no commit.
const WATCHED_STALENESS_MAX: Duration = Duration::from_millis(1500);
/// The same without a watch, and after a refresh has failed.
const STALENESS_MAX: Duration = Duration::from_millis(100);
/// The pause before a watch is begun again.
const WATCH_PAUSE: Duration = Duration::from_millis(500);
/// How soon a watch ends after its store is dropped.
const WATCH_TIMEOUT: Duration = Duration::from_secs(10);

/// A store in etcd. `refreshing` is locked before `cache`, and `cache` is never held during a request.
pub(crate) struct EtcdStore {
    pub(crate) api: Api,
    pub(crate) incarnation: Incarnation,
    /// Held during a refresh. If the last one failed, it has the time and the reason.
    refreshing: Mutex<Option<(Instant, String)>>,
    cache: Mutex<Cache>,
    changes: Changes,
}

/// Its revisions are etcd's own.
#[derive(Default)]
struct Cache {
    revision: u64,
    entries: BTreeMap<String, Entry>,
    /// The copy has every commit that was acknowledged before this time.
    valid_at: Option<Instant>,
    /// When the last commit of this process ended, or the watch last reported one.
    written_at: Option<Instant>,
    is_watched: bool,
    has_failed: bool,
}

/// The store for the duration of one request.
pub(crate) struct View<'a> {
    store: &'a EtcdStore,
    /// Reads see all commits before this time. With `None` they never wait for etcd.
    since: Option<Instant>,
}

impl EtcdStore {
    pub(crate) fn new(api: Api, incarnation: Incarnation) -> EtcdStore {
        EtcdStore {
            api,
            incarnation,
            refreshing: Mutex::default(),
            cache: Mutex::default(),
            changes: Changes::default(),
        }
    }

    /// Starts the thread that refreshes the copy after each commit, until the store is dropped.
    pub(crate) fn watched(self) -> Arc<EtcdStore> {
        let store = Arc::new(self);
        let weak = Arc::downgrade(&store);
        std::thread::spawn(move || {
            while watch(&weak).is_some() {
                std::thread::sleep(WATCH_PAUSE);
            }
        });
        store
    }

    /// A view for a polling loop, which has every commit that the watch has reported.
    pub(crate) fn recent(&self) -> View<'_> {
        self.view(self.staleness_max())
    }

    fn staleness_max(&self) -> Duration {
        let cache = self.cache();
        if cache.is_watched && !cache.has_failed {
            WATCHED_STALENESS_MAX
        } else {
            STALENESS_MAX
        }
    }

    /// A view that may lack what other hosts have committed within the last `staleness`.
    pub(crate) fn view(&self, staleness: Duration) -> View<'_> {
        let now = Instant::now();
        View {
            store: self,
            since: Some(now.checked_sub(staleness).unwrap_or(now)),
        }
    }

    /// A view of the copy in memory, however old it is.
    pub(crate) fn cached(&self) -> View<'_> {
        View {
            store: self,
            since: None,
        }
    }

    /// Everything that this member has applied. It needs no majority.
    pub(crate) fn read_local(&self) -> Result<Snapshot, StoreError> {
        let (snapshot, _) = self.api.changed_after(0)?;
        Ok(self.translate(snapshot.revision, snapshot.entries.into_iter()))
    }

    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock().expect("no thread panics with the lock")
    }

    fn translate(&self, revision: u64, entries: impl Iterator<Item = Entry>) -> Snapshot {
        let base = self.incarnation.base_revision();
        let entries = entries.map(|entry| Entry {
            revision: base + entry.revision,
            ..entry
        });
        Snapshot {
            revision: base + revision,
            entries: entries.collect(),
        }
    }

    fn validate(&self, since: Instant) -> Result<(), StoreError> {
        let (arrived, needed) = (Instant::now(), self.cache().written_at.max(Some(since)));
        let is_valid = || needed <= self.cache().valid_at;
        if is_valid() {
            return Ok(());
        }
        let mut failure = self.refreshing.lock().expect("no thread panics with the lock");
        match &*failure {
            _ if is_valid() => return Ok(()),
            // Requests that have queued behind a failure share it, so that their timeouts do not add up.
            Some((at, why)) if arrived <= *at => return Err(StoreError::Unavailable(why.clone())),
            _ => {}
        }
        let mut outcome = self.refresh(if failure.is_some() {
            RETRY_TIMEOUT
        } else {
            FIRST_TIMEOUT
        });
        while outcome.is_err() && failure.is_none() && arrived.elapsed() < ELECTION_TIME && self.api.is_listening() {
            std::thread::sleep(RETRY_INTERVAL);
            outcome = self.refresh(RETRY_TIMEOUT);
        }
        self.cache().has_failed = outcome.is_err();
        *failure = match &outcome {
            Err(StoreError::Unavailable(why)) => Some((Instant::now(), why.clone())),
            _ => None,
        };
        outcome
    }

    fn refresh(&self, timeout: Duration) -> Result<(), StoreError> {
        let (began, known) = (Instant::now(), self.cache().revision);
        let current = self.api.revision(timeout)?;
        if current < known {
            return Err(StoreError::Unavailable("etcd has gone back in time".to_owned()));
        }
        if known < current {
            self.fetch_changes(known)?;
        }
        self.cache().valid_at = Some(began);
        Ok(())
    }

    fn fetch_changes(&self, known: u64) -> Result<(), StoreError> {
        let (changed, keys_count) = self.api.changed_after(known)?;
        Header::of(&changed)?.require_supported()?;
        let is_new = |entry: &&Entry| !self.cache().entries.contains_key(&entry.key);
        let added_count = changed.entries.iter().filter(is_new).count();
        let mut deleted = Vec::new();
        if self.cache().entries.len() + added_count != keys_count {
            let present = BTreeSet::from_iter(self.api.keys_at(changed.revision)?);
            deleted.extend(
                self.cache()
                    .entries
                    .keys()
                    .filter(|key| !present.contains(*key))
                    .cloned(),
            );
        }
        let mut cache = self.cache();
        for key in &deleted {
            cache.entries.remove(key);
        }
        let revision = self.incarnation.base_revision() + changed.revision;
        // If several commits are fetched together, a key may have been created and deleted in between.
        if known + 1 < changed.revision || known == 0 {
            self.changes.forget_through(revision);
        }
        cache.revision = changed.revision;
        cache
            .entries
            .extend(changed.entries.into_iter().map(|entry| (entry.key.clone(), entry)));
        self.changes.publish(revision, deleted);
        Ok(())
    }
}

/// Follows one watch to its end. Returns `None` once the store is dropped.
fn watch(store: &Weak<EtcdStore>) -> Option<()> {
    let log = |error: &StoreError| tracing::debug!(%error, "etcd.watch");
    let Ok(mut commits) = store.upgrade()?.api.watch().inspect_err(log) else {
        return Some(());
    };
    // The first part of the answer confirms the watch, so the refresh after it leaves no gap.
    while let Some(has_commit) = commits.advances_within(WATCH_TIMEOUT) {
        let store = store.upgrade()?;
        if has_commit {
            let (mut cache, now) = (store.cache(), Instant::now());
            (cache.written_at, cache.is_watched) = (Some(now), true);
            drop(cache);
            // A large commit arrives in many parts, and one refresh covers all that have arrived.
            while commits.advances_within(Duration::ZERO) == Some(true) && now.elapsed() < RETRY_INTERVAL {}
            store.validate(Instant::now()).unwrap_or_else(|error| log(&error));
        }
    }
    store.upgrade()?.cache().is_watched = false;
    Some(())
}

impl View<'_> {
    fn cache(&self) -> Result<MutexGuard<'_, Cache>, StoreError> {
        self.since.map_or(Ok(()), |since| self.store.validate(since))?;
        Ok(self.store.cache())
    }
}

impl Store for View<'_> {
    fn read(&self, prefix: &str) -> Result<Snapshot, StoreError> {
        let cache = self.cache()?;
        let from_prefix = cache.entries.range(prefix.to_owned()..).map(|(_, entry)| entry);
        let entries = from_prefix.take_while(|entry| entry.key.starts_with(prefix));
        Ok(self.store.translate(cache.revision, entries.cloned()))
    }

    fn commit(&self, transaction: &Transaction) -> Result<Outcome, StoreError> {
        transaction.validate()?;
        let (cache, base) = (self.cache()?, self.store.incarnation.base_revision());
        let mut conditions = Vec::new();
        for (key, expected) in &transaction.expect {
            // This also refuses the revisions of other incarnations.
            let revision = cache.entries.get(key).map(|entry| entry.revision);
            if revision.map_or(0, |revision| base + revision) != *expected {
                return Ok(Outcome::Refused);
            }
            conditions.push((key.as_str(), revision.unwrap_or(0)));
        }
        if transaction.put.is_empty() && transaction.delete.is_empty() {
            return Ok(Outcome::Committed {
                revision: base + cache.revision,
            });
        }
        drop(cache);
        let began = Instant::now();
        let committed = self
            .store
            .api
            .commit(&conditions, &transaction.put, &transaction.delete);
        SYNC_SECONDS.observe_duration(began.elapsed());
        let mut cache = self.store.cache();
        cache.written_at = Some(Instant::now());
        Ok(committed?.map_or(Outcome::Refused, |revision| Outcome::Committed {
            revision: base + revision,
        }))
    }

    fn wait(&self, prefix: &str, after: u64, timeout: Duration) -> Result<bool, StoreError> {
        let (began, changes) = (Instant::now(), &self.store.changes);
        let mut is_changed = changes.wait(prefix, after, Duration::ZERO, || self.read(prefix))?;
        while !is_changed && began.elapsed() < timeout {
            let slice = timeout.saturating_sub(began.elapsed()).min(self.store.staleness_max());
            is_changed = changes.wait(prefix, after, slice, || self.store.recent().read(prefix))?;
        }
        Ok(is_changed)
    }
}
