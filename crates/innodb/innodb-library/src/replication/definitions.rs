//! Counts the statements whose effects a snapshot does not hide, such as DDL.

use std::sync::atomic::{AtomicU64, Ordering};

static BEGUN_COUNT: AtomicU64 = AtomicU64::new(0);
static ENDED_COUNT: AtomicU64 = AtomicU64::new(0);

/// Marks such a statement until it is dropped.
pub struct Changing(());

impl Changing {
    /// One begins.
    pub fn begin() -> Changing {
        BEGUN_COUNT.fetch_add(1, Ordering::SeqCst);
        Changing(())
    }
}

impl Drop for Changing {
    fn drop(&mut self) {
        ENDED_COUNT.fetch_add(1, Ordering::SeqCst);
    }
}

/// How many have ended.
pub fn ended_count() -> u64 {
    ENDED_COUNT.load(Ordering::SeqCst)
}

/// Whether no such statement has run since [`ended_count`] had this value.
pub fn are_unchanged_since(ended_count: u64) -> bool {
    BEGUN_COUNT.load(Ordering::SeqCst) == ended_count
}
