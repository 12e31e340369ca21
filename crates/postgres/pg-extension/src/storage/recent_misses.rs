//! Whether this process has lately had to ask for a page. Prefetching costs lookups, so a process with cached data does without it.

use std::cell::Cell;

use crate::server::process_local::ProcessLocal;

/// A miss counts for this much work, in index entries.
const WORK_PER_MISS: u32 = 1024;

static WORK_LEFT: ProcessLocal<Cell<u32>> = ProcessLocal(Cell::new(0));

/// The process has asked the instance process for a page, which may have been prefetched.
pub fn note() {
    WORK_LEFT.set(WORK_PER_MISS);
}

/// Whether the last miss still counts.
#[inline(always)]
pub fn any() -> bool {
    WORK_LEFT.get() != 0
}

/// The process has done this much work since.
#[inline(always)]
pub fn age(work: u32) {
    WORK_LEFT.set(WORK_LEFT.get().saturating_sub(work));
}
