//! Up to where the volume must have the log before a page may be read back from it.
//!
//! A fixed array in two halves, each indexed by a hash of its own of the page's name: pages that share a slot of a half only make it say
//! more than there is to wait for, and the lower of both counts. Where there is no write quorum, more log never becomes durable, and
//! a page that seems to need it could not be read.
//!
//! Invariant: a slot never goes back.

use std::sync::atomic::{AtomicU64, Ordering};

use page_cache::Hashed;
use units::{ForkKey, Lsn, PageKey};

use crate::configuration::settings;
use crate::memory::shared_memory;

/// Stands for the fork as a whole: creation and truncation. No fork has this block (`InvalidBlockNumber`).
const WHOLE_FORK: u32 = u32::MAX;

/// The page's slots, one of each half.
fn slots(key: &PageKey) -> [&'static AtomicU64; 2] {
    let (one, other) = shared_memory::last_written().split_at(shared_memory::last_written().len() / 2);
    let hash = key.hashed();
    // The last bits tell neighbours apart, the others are theirs together.
    let turned = hash >> 32 & !0xFF | hash & 0xFF;
    [
        &one[hash as u32 as usize % one.len()],
        &other[turned as usize % other.len()],
    ]
}

fn raise_slot(key: &PageKey, lsn: Lsn) {
    for slot in slots(key) {
        slot.fetch_max(lsn.raw(), Ordering::AcqRel);
    }
}

/// Notes that a page was written with this LSN.
pub fn note_page(key: &PageKey, lsn: Lsn) {
    raise_slot(key, lsn);
}

/// Notes that a fork as a whole changed.
pub fn note_fork(fork: ForkKey, lsn: Lsn) {
    raise_slot(&fork.page(WHOLE_FORK), lsn);
}

/// How much log a read of the page needs.
pub fn needed(key: &PageKey) -> Lsn {
    let of = |key: &PageKey| {
        let [one, other] = slots(key).map(|slot| slot.load(Ordering::Acquire));
        Lsn::from_raw(one.min(other))
    };
    of(key).max(of(&key.fork.page(WHOLE_FORK))).max(settings::start_lsn())
}

/// Whether this is more than every page needs: a backend may have changed the page since the server started.
pub fn is_noted(needed: Lsn) -> bool {
    settings::start_lsn() < needed
}
