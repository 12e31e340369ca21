//! Scans of single heap pages. From 17 on, a scan gets its pages from a read stream.

use crate::binding::pg_sys::{self, HeapScanDescData};

/// Whether `old_snapshot_threshold` is set, which 17 has removed.
pub fn snapshots_expire() -> bool {
    #[cfg(not(since_17))]
    // SAFETY: a plain variable that is fixed when the server starts.
    return 0 <= unsafe { pg_sys::old_snapshot_threshold };
    #[cfg(since_17)]
    false
}

/// Pins a page in `rs_cbuf`, and lists its visible rows in `rs_vistuples`.
///
/// # Safety
/// The scan must be in page mode and have no buffer, and the block must exist.
pub unsafe fn read_page(scan: *mut HeapScanDescData, block: u32) {
    // SAFETY: see above.
    unsafe {
        #[cfg(not(since_17))]
        pg_sys::heapgetpage(scan.cast(), block);
        #[cfg(since_17)]
        {
            let (fork, mode) = (pg_sys::ForkNumber::MAIN_FORKNUM, pg_sys::ReadBufferMode::RBM_NORMAL);
            (*scan).rs_cbuf = pg_sys::ReadBufferExtended((*scan).rs_base.rs_rd, fork, block, mode, (*scan).rs_strategy);
            (*scan).rs_cblock = block;
            pg_sys::heap_prepare_pagescan(scan.cast());
        }
    }
}

/// `heap_setscanlimits` for one block. `heapgettup_pagemode` clears `rs_inited` again after the block's last row.
///
/// # Safety
/// The scan must be a sequential one or one of a TID range, and must only be read after this call.
pub unsafe fn limit_to(scan: *mut HeapScanDescData, block: u32) {
    // SAFETY: see above. A stream stays at its end until it is reset. It has no read in progress, so that raises no error.
    unsafe {
        #[cfg(since_17)]
        pg_sys::read_stream_reset((*scan).rs_read_stream);
        ((*scan).rs_startblock, (*scan).rs_numblocks) = (block, 1);
    }
}
