//! Reads a table's pages on this host, each with the rows that the snapshot sees.
//!
//! Invariant: PostgreSQL decides visibility, unless it would do nothing but trust `PD_ALL_VISIBLE`.

use std::ptr::null_mut;

use pg_scan::evaluator::Visible;
use pg_scan::page::Page;
use units::{ForkKey, fork};

use super::prefetch;
use crate::binding::pg_sys::{
    self, Buffer, ForkNumber, HeapScanDescData, Relation, ScanOptions, Snapshot, TableScanDesc,
};
use crate::memory::buffers;
use crate::storage::{cache, overlay, page};
use crate::version::{heap_scans, relations, statistics};

/// Where a page lies while it is evaluated.
pub enum Found<'a> {
    /// In the caller's copy.
    Copied(&'a Page),
    /// In a buffer, which is locked meanwhile. What the caller needs afterwards, it must put in its copy.
    Buffered { page: &'a Page, copy: &'a mut Page },
}

/// An open scan of a heap. After an error, PostgreSQL releases what it holds.
pub struct Heap {
    scan: *mut HeapScanDescData,
    fork: ForkKey,
    trusts_all_visible: bool,
    /// Whether the previous page was all-visible, which predicts the next.
    was_all_visible: bool,
    /// The buffer in which the page after the previous one was seen.
    next_buffer: Buffer,
}

impl Heap {
    /// Counts a sequential scan, and takes the predicate lock of a serializable transaction.
    ///
    /// # Safety
    /// The table must be a heap. It, the snapshot and the current memory context must outlive all uses of the result.
    pub unsafe fn begin(table: Relation, snapshot: Snapshot) -> Heap {
        let flags = ScanOptions::SO_TYPE_SEQSCAN | ScanOptions::SO_ALLOW_STRAT | ScanOptions::SO_ALLOW_PAGEMODE;
        // SAFETY: the caller vouches for the table and the snapshot.
        unsafe {
            Heap {
                scan: pg_sys::heap_beginscan(table, snapshot, 0, null_mut(), null_mut(), flags).cast(),
                fork: main_fork(&*table),
                trusts_all_visible: (*(*table).rd_rel).relpersistence as u8 == pg_sys::RELPERSISTENCE_PERMANENT
                    && pg_sys::XactIsoLevel != pg_sys::XACT_SERIALIZABLE as i32
                    && !(*snapshot).takenDuringRecovery,
                was_all_visible: true,
                next_buffer: pg_sys::InvalidBuffer as Buffer,
            }
        }
    }

    /// Counts another sequential scan, and measures the table again.
    pub fn rescan(&mut self) {
        // SAFETY: the scan is open.
        unsafe { pg_sys::heap_rescan(self.scan.cast(), null_mut(), false, false, false, false) }
    }

    pub fn end(self) {
        // SAFETY: the scan is open, and is not used again.
        unsafe { pg_sys::heap_endscan(self.scan.cast()) }
    }

    pub fn descriptor(&self) -> &HeapScanDescData {
        // SAFETY: the scan is open.
        unsafe { &*self.scan }
    }

    /// Whether visibility can be decided for a whole page at once, which takes an MVCC snapshot.
    pub fn has_page_mode(&self) -> bool {
        self.descriptor().rs_base.rs_flags & ScanOptions::SO_ALLOW_PAGEMODE != 0
    }

    /// A scan from which `heap_getnextslot` returns the visible rows of this block.
    pub fn scan_block(&mut self, block: u32) -> TableScanDesc {
        // SAFETY: the scan is open.
        unsafe { heap_scans::limit_to(self.scan, block) };
        self.scan.cast()
    }

    /// Whether this host has the page.
    pub fn is_cached(&self, block: u32) -> bool {
        let key = self.fork.page(block);
        cache::has(&key) || self.is_buffered(block) || overlay::has(&key)
    }

    /// Calls `evaluate`, which must be brief and raise no error, with a page and its visible rows. No buffer stays pinned, so neither
    /// VACUUM nor replay waits for a slow client.
    pub fn visit<R>(
        &mut self,
        block: u32,
        copy: &mut Page,
        mut evaluate: impl FnMut(Found<'_>, Visible<'_>) -> R,
    ) -> R {
        if self.trusts_all_visible && self.was_all_visible {
            let result = match self.pin_or_copy(block, copy) {
                // SAFETY: the buffer is pinned.
                Some(buffer) => unsafe {
                    self.look_ahead(block, buffer);
                    lock_and_release(buffer, |page| {
                        page::is_all_visible(page).then(|| evaluate(Found::Buffered { page, copy }, Visible::All))
                    })
                },
                None => page::is_all_visible(copy).then(|| evaluate(Found::Copied(copy), Visible::All)),
            };
            if let Some(result) = result {
                return result;
            }
        }
        // SAFETY: the scan is open. `heapgetpage` leaves the buffer pinned, which keeps the visible rows in their places.
        unsafe {
            heap_scans::read_page(self.scan, block);
            let scan = &mut *self.scan;
            let buffer = std::mem::replace(&mut scan.rs_cbuf, pg_sys::InvalidBuffer as Buffer);
            self.look_ahead(block, buffer);
            let visible = Visible::Items(&scan.rs_vistuples[..scan.rs_ntuples as usize]);
            lock_and_release(buffer, |page| {
                self.was_all_visible = page::is_all_visible(page);
                evaluate(Found::Buffered { page, copy }, visible)
            })
        }
    }

    /// Adds to the table's `seq_tup_read`.
    pub fn count_rows(&mut self, rows: u64) {
        if let Some(counts) = self.statistics() {
            statistics::count_reads(counts, rows.cast_signed(), 0, 0);
        }
    }

    /// Adds a page that has bypassed the buffers to the table's `heap_blks_read`.
    pub fn count_read(&mut self) {
        if let Some(counts) = self.statistics() {
            statistics::count_reads(counts, 0, 1, 0);
        }
    }

    /// Pins or else copies a version of the page that has all changes from before this call.
    fn pin_or_copy(&mut self, block: u32, copy: &mut Page) -> Option<Buffer> {
        let (table, ring) = (self.descriptor().rs_base.rs_rd, self.descriptor().rs_strategy);
        let key = self.fork.page(block);
        // SAFETY: the executor runs in a transaction, which has locked the table.
        if unsafe { buffers::pin_if_in(self.next_buffer, key, !ring.is_null()) } {
            if let Some(counts) = self.statistics() {
                statistics::count_reads(counts, 0, 1, 1);
            }
            return Some(self.next_buffer);
        }
        // The ring would not keep the page, so the buffers are bypassed. A dirty page is written before its buffer is unmapped.
        if !ring.is_null()
            && !self.is_buffered(block)
            && (overlay::read(&key, copy) || cache::read(&key, copy).is_some())
        {
            // SAFETY: a plain counter of this process.
            unsafe { pg_sys::pgBufferUsage.shared_blks_read += 1 };
            self.count_read();
            return None;
        }
        let mode = pg_sys::ReadBufferMode::RBM_NORMAL;
        // SAFETY: the table is open and has this block.
        Some(unsafe { pg_sys::ReadBufferExtended(table, ForkNumber::MAIN_FORKNUM, block, mode, ring) })
    }

    /// Finds and prefetches the page after this one. A table that was read in order has it in the next buffer.
    fn look_ahead(&mut self, block: u32, buffer: Buffer) {
        let key = self.fork.page(block + 1);
        self.next_buffer = match buffers::address_if_in(buffer + 1, key) {
            Some(_) => buffer + 1,
            None => buffers::index_of(key).map_or(pg_sys::InvalidBuffer as Buffer, |index| index as Buffer + 1),
        };
        prefetch::tuples(self.next_buffer, key);
    }

    fn is_buffered(&self, block: u32) -> bool {
        buffers::has(self.fork.page(block))
    }

    fn statistics(&mut self) -> Option<&mut pg_sys::PgStat_TableStatus> {
        // SAFETY: the table is open. Counting the scan has created its entry, unless `track_counts` is off.
        unsafe { (*self.descriptor().rs_base.rs_rd).pgstat_info.as_mut() }
    }
}

/// The fork that has the table's rows.
pub fn main_fork(table: &pg_sys::RelationData) -> ForkKey {
    relations::key_of(table).fork(fork::MAIN)
}

/// # Safety
/// The buffer must be pinned and not locked.
unsafe fn lock_and_release<R>(buffer: Buffer, read: impl FnOnce(&Page) -> R) -> R {
    // SAFETY: under the lock, others change only hint bits, on which no result of the evaluator depends.
    unsafe {
        pg_sys::LockBuffer(buffer, pg_sys::BUFFER_LOCK_SHARE as i32);
        let result = read(&*pg_sys::BufferGetPage(buffer).cast::<Page>());
        pg_sys::UnlockReleaseBuffer(buffer);
        result
    }
}
