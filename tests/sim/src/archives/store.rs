//! A store in memory that fails as real ones do: it is down, drops requests, loses answers, is so slow that a write arrives
//! after its writer has given up, keeps what is half written, and manifests behind.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use bytes::Bytes;
use object_store::{Creation, Store, StoreError, Trouble};

use crate::random::Random;

/// So many of the newest objects are in no listing while the store fails.
const UNLISTED_MAX: usize = 3;
/// Some leases are not listed until this many further objects were made: long enough for a sweep to miss them.
const LATE_LEASE_OBJECTS: usize = 80;

pub(super) struct Contents {
    pub(super) objects: BTreeMap<String, Bytes>,
    /// Of a hundred requests that change something, so many fail.
    failing_changes_percent: u64,
    failing_reads_percent: u64,
    pub(super) is_down: bool,
    pub(super) refuses_removals: bool,
    random: Random,
    /// Objects whose writer has given up waiting, and which are still on their way.
    slow: Vec<(String, Bytes)>,
    /// The last objects that were made: listings do not have them yet.
    pub(super) unlisted: Vec<String>,
    /// Each is listed once `made_count` has reached its number.
    late_leases: BTreeMap<String, usize>,
    pub(super) made_count: usize,
    pub(super) requests_count: u64,
    pub(super) listings_count: u64,
    pub(super) has_removed: bool,
}

pub(super) struct SimulatedStore(Mutex<Contents>);

/// The same store for the checks: it only reads, never fails, and leaves no trace.
pub(super) struct AsItIs<'a>(&'a SimulatedStore);

impl SimulatedStore {
    /// An empty one that does not fail yet.
    pub(super) fn new(seed: u64) -> SimulatedStore {
        SimulatedStore(Mutex::new(Contents {
            objects: BTreeMap::new(),
            failing_changes_percent: 0,
            failing_reads_percent: 0,
            is_down: false,
            refuses_removals: false,
            random: Random::new(seed),
            slow: Vec::new(),
            unlisted: Vec::new(),
            late_leases: BTreeMap::new(),
            made_count: 0,
            requests_count: 0,
            listings_count: 0,
            has_removed: false,
        }))
    }

    pub(super) fn contents(&self) -> MutexGuard<'_, Contents> {
        self.0.lock().expect("a panic ends the history")
    }

    pub(super) fn as_it_is(&self) -> AsItIs<'_> {
        AsItIs(self)
    }

    fn reached(&self) -> Result<MutexGuard<'_, Contents>, StoreError> {
        let mut contents = self.contents();
        contents.requests_count += 1;
        if contents.is_down { Err(away()) } else { Ok(contents) }
    }

    fn read(&self) -> Result<MutexGuard<'_, Contents>, StoreError> {
        let mut contents = self.reached()?;
        // Several threads read at once only where reads do not fail: their order must not matter.
        let percent = contents.failing_reads_percent;
        match 0 < percent && contents.random.chance(10 * percent) {
            true => Err(away()),
            false => Ok(contents),
        }
    }
}

impl Contents {
    pub(super) fn set_failing(&mut self, changes_percent: u64, reads_percent: u64) {
        (self.failing_changes_percent, self.failing_reads_percent) = (changes_percent, reads_percent);
    }

    /// Nothing fails any more, and what is on its way is lost.
    pub(super) fn calm(&mut self) {
        self.set_failing(0, 0);
        self.is_down = false;
        self.slow.clear();
        self.unlisted.clear();
        self.late_leases.clear();
    }

    pub(super) fn let_slow_ones_arrive(&mut self) {
        for (name, content) in std::mem::take(&mut self.slow) {
            self.make(&name, &content);
        }
    }

    fn fails(&mut self) -> bool {
        self.random.chance(10 * self.failing_changes_percent)
    }

    fn make(&mut self, name: &str, content: &Bytes) -> Creation {
        if self.objects.contains_key(name) {
            return Creation::Exists;
        }
        self.objects.insert(name.to_owned(), content.clone());
        if 0 < self.failing_changes_percent {
            self.unlisted.insert(0, name.to_owned());
            self.unlisted.truncate(UNLISTED_MAX);
            if name.starts_with("leases/") && self.random.chance(300) {
                self.late_leases
                    .insert(name.to_owned(), self.made_count + LATE_LEASE_OBJECTS);
            }
        }
        self.made_count += 1;
        self.late_leases.retain(|_, listed_at| self.made_count < *listed_at);
        Creation::Made
    }

    fn names_in(&self, folder: &str) -> impl Iterator<Item = &String> {
        self.objects.keys().filter(move |name| name.starts_with(folder))
    }
}

fn away() -> StoreError {
    StoreError::new(Trouble::Away, "no answer")
}

impl Store for SimulatedStore {
    fn get(&self, name: &str) -> Result<Option<Bytes>, StoreError> {
        Ok(self.read()?.objects.get(name).cloned())
    }

    fn create(&self, name: &str, content: &Bytes) -> Result<Creation, StoreError> {
        let mut contents = self.reached()?;
        if !contents.fails() {
            return Ok(contents.make(name, content));
        }
        match contents.random.below(4) {
            0 => drop(contents.make(name, content)),
            1 => contents.slow.push((name.to_owned(), content.clone())),
            2 => {
                // As in a folder whose writer is killed.
                let unfinished = format!("{name}.{:016x}", contents.random.below(u64::MAX));
                contents.objects.insert(unfinished, content.slice(..content.len() / 2));
            }
            _ => {}
        }
        Err(away())
    }

    fn list(&self, folder: &str) -> Result<Vec<String>, StoreError> {
        let mut contents = self.read()?;
        contents.listings_count += 1;
        let is_listed = |name: &&String| !contents.unlisted.contains(name) && !contents.late_leases.contains_key(*name);
        Ok(contents.names_in(folder).filter(is_listed).cloned().collect())
    }

    fn remove(&self, name: &str) -> Result<(), StoreError> {
        let mut contents = self.reached()?;
        if contents.refuses_removals {
            return Err(StoreError::new(Trouble::Denied, "no right to delete"));
        }
        contents.has_removed |= contents.objects.remove(name).is_some();
        if contents.fails() { Err(away()) } else { Ok(()) }
    }

    fn link(&self, name: &str, _: u64) -> Option<String> {
        Some(name.to_owned())
    }
}

impl Store for AsItIs<'_> {
    fn get(&self, name: &str) -> Result<Option<Bytes>, StoreError> {
        Ok(self.0.contents().objects.get(name).cloned())
    }

    fn list(&self, folder: &str) -> Result<Vec<String>, StoreError> {
        Ok(self.0.contents().names_in(folder).cloned().collect())
    }

    fn create(&self, _: &str, _: &Bytes) -> Result<Creation, StoreError> {
        unreachable!("a check writes nothing")
    }

    fn remove(&self, _: &str) -> Result<(), StoreError> {
        unreachable!("a check removes nothing")
    }
}
