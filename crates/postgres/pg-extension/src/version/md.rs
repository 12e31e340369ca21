//! Calls of md, PostgreSQL's own storage manager, which keeps temporary and unlogged relations in files.
//!
//! Every function takes an open handle and whole pages, as the storage manager's table receives them.
//!
//! Invariant: the library reaches md only through [`call`], so any other access to a relation's file has bypassed the table.

use std::ffi::c_char;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::binding::pg_sys::{self, BlockNumber, ForkNumber, SMgrRelation};
use crate::version::relations::BackendLocator;

/// PostgreSQL 18 holds interrupts around each call of md but a truncation, because processing one may close md's files.
pub const INTERRUPT_HOLDS: u32 = cfg!(since_18) as u32;

static IS_CALLED: AtomicBool = AtomicBool::new(false);

/// Whether this process is inside [`call`].
pub fn is_called() -> bool {
    IS_CALLED.load(Ordering::Relaxed)
}

/// Runs one of md's functions.
pub fn call<R>(function: impl FnOnce() -> R) -> R {
    struct Called;
    impl Drop for Called {
        fn drop(&mut self) {
            IS_CALLED.store(false, Ordering::Relaxed);
        }
    }
    IS_CALLED.store(true, Ordering::Relaxed);
    let _called = Called;
    // SAFETY: a plain counter of this process, which an error resets.
    unsafe {
        pg_sys::InterruptHoldoffCount += INTERRUPT_HOLDS;
        let result = function();
        pg_sys::InterruptHoldoffCount -= INTERRUPT_HOLDS;
        result
    }
}

pub fn create(relation: SMgrRelation, fork: ForkNumber::Type, may_exist: bool) {
    // SAFETY: see the module.
    call(|| unsafe { pg_sys::mdcreate(relation, fork, may_exist) });
}

pub fn exists(relation: SMgrRelation, fork: ForkNumber::Type) -> bool {
    // SAFETY: see the module.
    call(|| unsafe { pg_sys::mdexists(relation, fork) })
}

pub fn unlink(files: BackendLocator, fork: ForkNumber::Type, is_redo: bool) {
    // SAFETY: see the module.
    call(|| unsafe { pg_sys::mdunlink(files, fork, is_redo) });
}

pub fn blocks(relation: SMgrRelation, fork: ForkNumber::Type) -> BlockNumber {
    // SAFETY: see the module.
    call(|| unsafe { pg_sys::mdnblocks(relation, fork) })
}

pub fn truncate(relation: SMgrRelation, fork: ForkNumber::Type, old_blocks: BlockNumber, new_blocks: BlockNumber) {
    // SAFETY: see the module.
    call(|| unsafe { pg_sys::mdtruncate(relation, fork, old_blocks, new_blocks) });
}

pub fn extend(relation: SMgrRelation, fork: ForkNumber::Type, block: BlockNumber, page: *mut c_char, skip_sync: bool) {
    // SAFETY: see the module.
    call(|| unsafe { pg_sys::mdextend(relation, fork, block, page.cast(), skip_sync) });
}

pub fn write(relation: SMgrRelation, fork: ForkNumber::Type, block: BlockNumber, page: *mut c_char, skip_sync: bool) {
    // SAFETY: see the module.
    call(|| unsafe {
        #[cfg(not(since_17))]
        pg_sys::mdwrite(relation, fork, block, page.cast(), skip_sync);
        #[cfg(since_17)]
        pg_sys::mdwritev(relation, fork, block, [page].as_mut_ptr().cast(), 1, skip_sync);
    });
}

pub fn read(relation: SMgrRelation, fork: ForkNumber::Type, first: BlockNumber, pages: &[*mut c_char]) {
    // SAFETY: see the module. md does not change the array.
    call(|| unsafe {
        #[cfg(not(since_17))]
        for (page, block) in pages.iter().zip(first..) {
            pg_sys::mdread(relation, fork, block, page.cast());
        }
        #[cfg(since_17)]
        pg_sys::mdreadv(
            relation,
            fork,
            first,
            pages.as_ptr().cast_mut().cast(),
            pages.len() as BlockNumber,
        );
    });
}

pub fn prefetch(relation: SMgrRelation, fork: ForkNumber::Type, blocks: Range<BlockNumber>) -> bool {
    // SAFETY: see the module.
    call(|| unsafe {
        #[cfg(not(since_17))]
        let has_file = blocks
            .into_iter()
            .all(|block| pg_sys::mdprefetch(relation, fork, block));
        #[cfg(since_17)]
        let has_file = pg_sys::mdprefetch(relation, fork, blocks.start, blocks.len() as i32);
        has_file
    })
}
