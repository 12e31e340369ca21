//! The store's locks, and the order in which a thread takes them.
//!
//! A thread that holds a lock of one [`Rank`] takes only those of later ranks. Locks without a rank guard one value each, and a thread
//! that holds one takes no ranked lock. Tests and the simulator check the ranks at every taking.

use std::cell::Cell;
use std::ops::{Deref, DerefMut};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// In the order of taking.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Rank {
    /// Over a compaction, which writes memtables and recycles journal files on its way.
    Compaction,
    Recycling,
    Writing,
    Incoming,
    Indexed,
    Manifest,
    Journal,
    JournalFiles,
}

thread_local! {
    /// One bit for each rank that this thread holds.
    static HELD: Cell<u8> = const { Cell::new(0) };
}

/// A lock with a place in the order.
pub(crate) struct Ranked<T>(Rank, Mutex<T>);

pub(crate) struct RankedGuard<'a, T>(Rank, MutexGuard<'a, T>);

impl<T> Ranked<T> {
    pub(crate) fn new(rank: Rank, value: T) -> Ranked<T> {
        Ranked(rank, Mutex::new(value))
    }

    pub(crate) fn lock(&self) -> RankedGuard<'_, T> {
        let (rank, held) = (self.0, HELD.get());
        if cfg!(test) || units::checks::are_thorough() {
            assert_eq!(held >> rank as u8, 0, "{rank:?} is taken before every later lock");
        }
        HELD.set(held | 1 << rank as u8);
        RankedGuard(rank, locked(&self.1))
    }

    #[cfg(test)]
    pub(crate) fn is_free(&self) -> bool {
        self.1.try_lock().is_ok()
    }

    /// Whether a thread panicked while it held the lock.
    pub(crate) fn is_poisoned(&self) -> bool {
        self.1.is_poisoned()
    }
}

impl<T> Drop for RankedGuard<'_, T> {
    fn drop(&mut self) {
        HELD.set(HELD.get() & !(1 << self.0 as u8));
    }
}

impl<T> Deref for RankedGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.1
    }
}

impl<T> DerefMut for RankedGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.1
    }
}

/// Takes a lock whose critical sections all leave what it guards whole, even one that a panic cuts off.
pub(crate) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "Manifest is taken before every later lock")]
    fn locks_in_the_wrong_order_are_found_without_a_second_thread() {
        let (manifest, journal) = (Ranked::new(Rank::Manifest, ()), Ranked::new(Rank::Journal, ()));
        let _both = (journal.lock(), manifest.lock());
    }
}
