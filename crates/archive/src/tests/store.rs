//! A store in memory that fails as real ones do.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use bytes::Bytes;
use object_store::{Creation, Store, StoreError, Trouble};

/// Seeded numbers.
#[derive(Clone, Default)]
pub(super) struct Dice(pub(super) u64);

impl Dice {
    pub(super) fn below(&mut self, limit: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        (mixed ^ (mixed >> 31)) % limit
    }
}

#[derive(Default)]
pub(super) struct Contents {
    pub(super) objects: BTreeMap<String, Bytes>,
    /// Of a hundred requests that change something, so many fail.
    pub(super) failing_percent: u64,
    pub(super) is_down: bool,
    pub(super) refuses_removals: bool,
    pub(super) dice: Dice,
    /// Objects whose writer has given up waiting, and which are still on their way.
    pub(super) slow: Vec<(String, Bytes)>,
    /// The last objects that were made: listings do not have them yet.
    unlisted: Vec<String>,
    pub(super) made_count: usize,
    pub(super) has_removed: bool,
}

#[derive(Default)]
pub(super) struct SimulatedStore(Mutex<Contents>);

impl SimulatedStore {
    pub(super) fn contents(&self) -> MutexGuard<'_, Contents> {
        self.0.lock().unwrap()
    }

    fn reached(&self) -> Result<MutexGuard<'_, Contents>, StoreError> {
        Some(self.contents())
            .filter(|contents| !contents.is_down)
            .ok_or_else(away)
    }
}

impl Contents {
    fn fails(&mut self) -> bool {
        self.dice.below(100) < self.failing_percent
    }

    fn make(&mut self, name: &str, content: &Bytes) -> Creation {
        if self.objects.contains_key(name) {
            return Creation::Exists;
        }
        self.objects.insert(name.to_owned(), content.clone());
        self.unlisted.insert(0, name.to_owned());
        self.unlisted.truncate(if 0 < self.failing_percent { 3 } else { 0 });
        self.made_count += 1;
        Creation::Made
    }

    pub(super) fn let_slow_ones_arrive(&mut self) {
        for (name, content) in std::mem::take(&mut self.slow) {
            self.make(&name, &content);
        }
    }
}

fn away() -> StoreError {
    StoreError::new(Trouble::Away, "no answer")
}

impl Store for SimulatedStore {
    fn get(&self, name: &str) -> Result<Option<Bytes>, StoreError> {
        Ok(self.reached()?.objects.get(name).cloned())
    }

    fn create(&self, name: &str, content: &Bytes) -> Result<Creation, StoreError> {
        let mut contents = self.reached()?;
        if !contents.fails() {
            return Ok(contents.make(name, content));
        }
        match contents.dice.below(3) {
            0 => drop(contents.make(name, content)),
            1 => contents.slow.push((name.to_owned(), content.clone())),
            _ => {}
        }
        Err(away())
    }

    fn list(&self, folder: &str) -> Result<Vec<String>, StoreError> {
        let contents = self.reached()?;
        let is_listed = |name: &&String| name.starts_with(folder) && !contents.unlisted.contains(name);
        Ok(contents.objects.keys().filter(is_listed).cloned().collect())
    }

    fn remove(&self, name: &str) -> Result<(), StoreError> {
        let mut contents = self.reached()?;
        if contents.refuses_removals {
            return Err(StoreError::new(Trouble::Denied, "no right to delete"));
        }
        contents.has_removed |= contents.objects.remove(name).is_some();
        if contents.fails() { Err(away()) } else { Ok(()) }
    }
}
