//! A partition's pages in memory, and those that had to leave it on disk.
//!
//! Invariant: the disk has the latest version of a page, or none. So the process that stores a page removes what the disk has of it, and what
//! memory evicts may be forgotten at any time.

use std::io;
use std::ops::Range;

use units::{PAGE_BYTES, PageKey};

use crate::cuts::Cuts;
use crate::entry::Facts;
use crate::header::Header;
use crate::history::Noted;
use crate::partition::{PageBytes, Pages, Partition};

/// Both tiers of a partition.
pub struct Tiers<'a, P> {
    /// In memory.
    pub memory: Partition<'a, &'a mut [PageBytes]>,
    /// On disk, if there is any.
    pub disk: Option<Partition<'a, P>>,
    /// What all partitions share.
    pub header: Header<'a>,
    /// What was cut.
    pub cuts: Cuts<'a>,
}

impl<P: Pages> Tiers<'_, P> {
    /// Must be called before anything else, each time. It limits the pages in memory, and returns the slots that became unused.
    pub fn enter(&mut self, noted: Noted<'_>, limit: usize) -> Option<Range<usize>> {
        let life = self.header.life();
        if !self.header.has_disk() {
            self.disk = None;
        }
        if let Some(disk) = &mut self.disk {
            disk.enter(self.header.disk_life(), noted);
        }
        self.memory.enter(life, noted);
        self.memory.resize(limit)
    }

    /// Does something with the disk. One that fails is used no more.
    fn with_disk<R>(&mut self, body: impl FnOnce(&mut Partition<'_, P>) -> io::Result<R>) -> Option<R> {
        match body(self.disk.as_mut()?) {
            Ok(result) => Some(result),
            Err(error) => {
                self.header.fail_disk(&error);
                self.disk = None;
                None
            }
        }
    }

    /// Copies the page out, if it is here, and says whether redo made it.
    pub fn read(&mut self, key: &PageKey, page: &mut PageBytes) -> Option<bool> {
        let cuts = self.cuts;
        let found = self.memory.read(key, cuts, page).ok().flatten();
        let found = found.or_else(|| {
            let facts = self.with_disk(|disk| disk.read(key, cuts, page)).flatten()?;
            self.put(*key, page, facts);
            Some(facts)
        });
        found.map(|facts| facts.from_volume)
    }

    /// Whether the page is here.
    pub fn has(&mut self, key: &PageKey) -> bool {
        let cuts = self.cuts;
        self.memory.facts(key, cuts).is_some() || self.disk.as_mut().is_some_and(|disk| disk.facts(key, cuts).is_some())
    }

    /// Stores a page in place of whatever was here of it.
    pub fn store(&mut self, key: PageKey, page: &PageBytes, facts: Facts) {
        if let Some(disk) = &mut self.disk {
            disk.remove(&key);
        }
        self.put(key, page, facts);
    }

    /// Puts a page into memory; what leaves it for that goes to the disk, unless it is there.
    fn put(&mut self, key: PageKey, page: &PageBytes, facts: Facts) {
        let cuts = self.cuts;
        if self.disk.is_some()
            && let Some((victim, known)) = self.memory.victim(&key, cuts)
        {
            let mut leaving = [0; PAGE_BYTES];
            let copied = self.memory.copy(&victim, &mut leaving);
            self.with_disk(|disk| match disk.facts(&victim, cuts) {
                Some(_) => Ok(()),
                None => copied.and_then(|()| disk.store(victim, &leaving, known, cuts)),
            });
        }
        let stored = self.memory.store(key, page, facts, cuts);
        debug_assert!(stored.is_ok(), "memory takes every page");
    }

    /// Forgets a page by name.
    pub fn remove(&mut self, key: &PageKey) {
        self.memory.remove(key);
        if let Some(disk) = &mut self.disk {
            disk.remove(key);
        }
    }

    /// Panics if an invariant is broken.
    pub fn check(&self) {
        self.memory.check();
        if let Some(disk) = &self.disk {
            disk.check();
        }
    }
}
