//! Where a scan evaluates its pages: in the backend, in the storage nodes, or not at all.
//!
//! These rules only affect speed. A scan gives the same rows wherever its pages are evaluated.

#[cfg(test)]
mod tests;

use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU32, AtomicU64};

use crate::pushdown::RUN_PAGES_MAX;

/// The first and the last runs of a scan. They are short for `LIMIT`, and so that parallel workers finish together.
const RUN_PAGES_MIN: u32 = 16;
/// A run takes at most one of this many parts of the remaining blocks.
const REMAINDER_PARTS: u32 = 8;
/// The pages that one process may claim beyond the run that it works on.
const LOOKAHEAD_PAGES_MAX: u32 = 4096;
/// Blocks are placed in windows of this many.
const WINDOW_PAGES: u32 = 16;
/// Fetching this many scattered pages of a window costs more than evaluating all of it in storage.
const UNCACHED_PAGES_MIN: usize = 4;
/// The pages over which a [`Backoff`] measures failures.
const SAMPLE_PAGES: u32 = 16;
/// How often its pause may double.
const DOUBLINGS_MAX: u32 = 5;
/// The tables that [`PushedTables`] remembers.
const TABLES_MAX: usize = 4096;

/// Claims the next run of a table's blocks, for a process that has scanned `scanned_pages`. Parallel workers share `next_block`.
pub fn claim(next_block: &AtomicU32, blocks_count: u32, scanned_pages: u32) -> Option<Range<u32>> {
    let end = |start: u32| {
        let wanted = scanned_pages.min((blocks_count - start) / REMAINDER_PARTS);
        let pages = 1 << wanted.clamp(RUN_PAGES_MIN, RUN_PAGES_MAX).ilog2();
        // An aligned run crosses no stripe boundary.
        (start - start % pages).saturating_add(pages).min(blocks_count)
    };
    let start = next_block.try_update(Relaxed, Relaxed, |start| (start < blocks_count).then(|| end(start)));
    start.ok().map(|start| start..end(start))
}

/// Whether a process may claim another run ahead. A scan that stops early thus wastes about as much work as it has used.
pub fn may_look_ahead(queued_pages: u32, scanned_pages: u32) -> bool {
    queued_pages < scanned_pages.min(LOOKAHEAD_PAGES_MAX)
}

/// The first range of blocks that is worth a request. Most blocks of a cached table are never looked up.
///
/// The range may include cached pages. Splitting it at each would leave short gaps, whose reads would start the readahead.
pub fn first_uncached(blocks: Range<u32>, is_cached: impl Fn(u32) -> bool) -> Option<Range<u32>> {
    let is_pushed = |window: &Range<u32>| {
        let seems_cached = is_cached(window.start) && is_cached(window.end - 1);
        !seems_cached
            && window
                .clone()
                .filter(|&block| !is_cached(block))
                .nth(UNCACHED_PAGES_MIN - 1)
                .is_some()
    };
    let starts = blocks.clone().step_by(WINDOW_PAGES as usize);
    let mut windows = starts.map(|start| start..start.saturating_add(WINDOW_PAGES).min(blocks.end));
    let first = windows.find(is_pushed)?;
    Some(first.start..windows.take_while(is_pushed).last().map_or(first.end, |last| last.end))
}

/// Pauses work that fails for most pages, and tries it again later. Its clock is the number of pages scanned.
#[derive(Clone, Debug)]
pub struct Backoff {
    first_pause_pages: u32,
    doublings: u32,
    resumes_at: u32,
    tried_pages: u32,
    failed_pages: u32,
}

impl Backoff {
    /// For the evaluator in the backend.
    pub const EVALUATION: Backoff = Backoff::new(2 * SAMPLE_PAGES);
    /// For the storage nodes. The pause is longer, because each attempt risks whole runs.
    pub const PUSHDOWN: Backoff = Backoff::new(4 * RUN_PAGES_MAX);

    const fn new(first_pause_pages: u32) -> Backoff {
        Backoff {
            first_pause_pages,
            doublings: 0,
            resumes_at: 0,
            tried_pages: 0,
            failed_pages: 0,
        }
    }

    /// Whether the work is paused.
    pub fn is_paused(&self, scanned_pages: u32) -> bool {
        scanned_pages < self.resumes_at
    }

    /// Whether the latest sample failed, so that the next attempt should be small.
    pub fn is_probing(&self) -> bool {
        self.doublings != 0
    }

    /// Pauses the work for this many pages.
    pub fn pause(&mut self, scanned_pages: u32, pages: u32) {
        self.resumes_at = scanned_pages.saturating_add(pages);
    }

    /// Records an attempt. One that ends during a pause began before it, and does not prolong it.
    pub fn note_attempt(&mut self, scanned_pages: u32, tried_pages: u32, failed_pages: u32) {
        if self.is_paused(scanned_pages) {
            return;
        }
        self.tried_pages += tried_pages;
        self.failed_pages += failed_pages;
        if self.tried_pages < SAMPLE_PAGES {
            return;
        }
        if self.tried_pages < 2 * self.failed_pages {
            self.pause(scanned_pages, self.first_pause_pages << self.doublings);
            self.doublings = DOUBLINGS_MAX.min(self.doublings + 1);
        } else {
            self.doublings = 0;
        }
        (self.tried_pages, self.failed_pages) = (0, 0);
    }
}

/// A table, and the cache that might hold it.
#[derive(Clone, Copy, Debug)]
pub struct Table {
    /// A hash of its identity.
    pub hash: u64,
    /// Its size.
    pub pages: u32,
    /// The capacity of the instance's cache.
    pub cache_pages: u32,
}

/// The tables that were recently scanned in storage, which warms no cache. This lives in shared memory, and starts as zeros.
///
/// A table is fetched at its next scan if the cache would still have it, had all these tables been fetched. So small partitions
/// that exceed the cache together do not evict each other.
pub struct PushedTables {
    /// The pages pushed so far, of tables that fit the cache.
    clock: AtomicU32,
    /// The upper half of a table's hash, and the clock at its latest request.
    slots: [AtomicU64; TABLES_MAX],
}

impl PushedTables {
    /// Records a request for this many pages of a table.
    pub fn note_request(&self, table: Table, pages: u32) {
        if table.pages <= table.cache_pages {
            let now = self.clock.fetch_add(pages, Relaxed).wrapping_add(pages);
            self.slot(table).store(table.hash >> 32 << 32 | u64::from(now), Relaxed);
        }
    }

    /// Whether a scan that starts now should read the table into the cache.
    pub fn should_fetch(&self, table: Table) -> bool {
        let slot = self.slot(table).load(Relaxed);
        let pushed_since = self.clock.load(Relaxed).wrapping_sub(slot as u32);
        slot >> 32 == table.hash >> 32 && pushed_since.saturating_add(table.pages) <= table.cache_pages
    }

    /// Forgets all tables.
    pub fn clear(&self) {
        self.slots.iter().for_each(|slot| slot.store(0, Relaxed));
    }

    fn slot(&self, table: Table) -> &AtomicU64 {
        &self.slots[table.hash as usize % TABLES_MAX]
    }
}
