//! Forks that were cut or dropped, and databases that were: all at once, however much is cached.
//!
//! A table indexed by a hash of the name, with the number of the last cut and the lowest block that any took away. Names that
//! share a slot only make each other forget more. Numbers go on from life to life.

use std::sync::atomic::{AtomicU64, Ordering};

use units::{ForkKey, PageKey};

use crate::hash::{Hashed, mix};
use crate::header::Header;

/// The cuts.
#[derive(Clone, Copy)]
pub struct Cuts<'a> {
    header: Header<'a>,
    slots: &'a [AtomicU64],
}

fn database_hash(database: u32) -> u64 {
    mix(&[database])
}

impl<'a> Cuts<'a> {
    /// The cuts in this memory, which is not empty.
    pub fn new(header: Header<'a>, slots: &'a [AtomicU64]) -> Cuts<'a> {
        assert!(!slots.is_empty());
        Cuts { header, slots }
    }

    /// The number of the last cut, which an entry keeps that is stored now.
    pub fn count(self) -> u32 {
        self.header.cuts().load(Ordering::Acquire) as u32
    }

    /// The blocks of the fork from `first` on are gone. Nobody stores any of them meanwhile.
    pub fn cut(self, fork: ForkKey, first: u32) {
        self.note(fork.hashed(), first);
    }

    /// Everything of the database is gone.
    pub fn drop_database(self, database: u32) {
        self.note(database_hash(database), 0);
    }

    fn note(self, hash: u64, first: u32) {
        let number = self.header.cuts().fetch_add(1, Ordering::AcqRel) as u32 + 1;
        let slot = &self.slots[hash as usize % self.slots.len()];
        let changed = |before: u64| {
            let (last, lowest) = parts(before);
            let lowest = if last == 0 { first } else { lowest.min(first) };
            Some(u64::from(last.max(number)) << 32 | u64::from(lowest))
        };
        slot.try_update(Ordering::AcqRel, Ordering::Acquire, changed)
            .expect("every value is changed");
    }

    /// Whether the page, stored after so many cuts, was taken away since.
    pub(crate) fn took(self, key: &PageKey, stored_after: u32) -> bool {
        let took = |hash: u64| {
            let (last, lowest) = parts(self.slots[hash as usize % self.slots.len()].load(Ordering::Acquire));
            stored_after < last && lowest <= key.block
        };
        took(key.fork.hashed()) || took(database_hash(key.fork.relation.database))
    }
}

fn parts(slot: u64) -> (u32, u32) {
    ((slot >> 32) as u32, slot as u32)
}
