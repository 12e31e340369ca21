//! Copies a table's pages on this host, each with the rows that the snapshot sees.
//!
//! Invariant: PostgreSQL decides visibility, unless it would do nothing but trust `PD_ALL_VISIBLE`.

use std::ptr::null_mut;

use pg_scan::evaluator::Visible;
use pg_scan::page::Page;
use units::{ForkKey, fork};

use crate::binding::pg_sys::{
    self, Buffer, ForkNumber, HeapScanDescData, Relation, ScanOptions, Snapshot, TableScanDesc,
};
use crate::memory::buffers;
use crate::storage::{cache, overlay, page};
use crate::version::{heap_scans, relations, statistics};

/// An open scan of a heap. After an error, PostgreSQL releases what it holds.
pub struct Heap {
    scan: *mut HeapScanDescData,
    fork: ForkKey,
    trusts_all_visible: bool,
    /// Whether the previous page was all-visible, which predicts the next.
    was_all_visible: bool,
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

    /// Copies a page, and returns its visible rows. No buffer stays pinned, so neither VACUUM nor replay waits for a slow client.
    pub fn read(&mut self, block: u32, copy: &mut Page) -> Visible<'_> {
        if self.trusts_all_visible && self.was_all_visible {
            self.copy_unchecked(block, copy);
            if page::is_all_visible(copy) {
                return Visible::All;
            }
        }
        // SAFETY: the scan is open. `heapgetpage` leaves the buffer pinned, which keeps the visible rows in their places.
        unsafe {
            heap_scans::read_page(self.scan, block);
            copy_and_release(
                std::mem::replace(&mut (*self.scan).rs_cbuf, pg_sys::InvalidBuffer as Buffer),
                copy,
            );
        }
        self.was_all_visible = page::is_all_visible(copy);
        let scan = self.descriptor();
        Visible::Items(&scan.rs_vistuples[..scan.rs_ntuples as usize])
    }

    /// Adds to the table's `seq_tup_read`.
    pub fn count_rows(&mut self, rows: u64) {
        if let Some(counts) = self.statistics() {
            statistics::count_reads(counts, rows.cast_signed(), 0);
        }
    }

    /// Adds a page that has bypassed the buffers to the table's `heap_blks_read`.
    pub fn count_read(&mut self) {
        if let Some(counts) = self.statistics() {
            statistics::count_reads(counts, 0, 1);
        }
    }

    /// Copies a version of the page that has all changes from before this call.
    fn copy_unchecked(&mut self, block: u32, copy: &mut Page) {
        let (table, ring) = (self.descriptor().rs_base.rs_rd, self.descriptor().rs_strategy);
        let key = self.fork.page(block);
        // The ring would not keep the page, so the buffers are bypassed. A dirty page is written before its buffer is unmapped.
        if !ring.is_null()
            && !self.is_buffered(block)
            && (overlay::read(&key, copy) || cache::read(&key, copy).is_some())
        {
            // SAFETY: a plain counter of this process.
            unsafe { pg_sys::pgBufferUsage.shared_blks_read += 1 };
            self.count_read();
            return;
        }
        let mode = pg_sys::ReadBufferMode::RBM_NORMAL;
        // SAFETY: the table is open and has this block. The buffer is returned pinned.
        unsafe {
            copy_and_release(
                pg_sys::ReadBufferExtended(table, ForkNumber::MAIN_FORKNUM, block, mode, ring),
                copy,
            )
        }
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
unsafe fn copy_and_release(buffer: Buffer, copy: &mut Page) {
    // SAFETY: under the lock, others change only hint bits, which the evaluator does not read.
    unsafe {
        pg_sys::LockBuffer(buffer, pg_sys::BUFFER_LOCK_SHARE as i32);
        pg_sys::BufferGetPage(buffer)
            .cast::<Page>()
            .copy_to_nonoverlapping(copy, 1);
        pg_sys::UnlockReleaseBuffer(buffer);
    }
}
