//! The storage manager's table of functions (`f_smgr` in smgr.c), which no header declares, and the library's entries in it.
//!
//! PostgreSQL 16 extends by many zeroed blocks, 17 moves several pages in one call, and 18 reads through asynchronous I/O handles.
//! The entries translate all of that for `storage/storage_manager.rs`.

use std::ffi::{CStr, c_char, c_int};

use crate::binding::guarded;
use crate::binding::pg_sys::{self, BlockNumber, ForkNumber, SMgrRelation};
use crate::storage::storage_manager as manager;
use crate::version::md;
use crate::version::relations::BackendLocator;

type Fork = ForkNumber::Type;

/// An entry of the table. The names are those of md's functions.
#[derive(Clone, Copy)]
pub enum Entry {
    /// md has no function for it.
    Null,
    /// md's function stays.
    Kept(&'static CStr),
    /// The library's function must receive every call.
    Replaced(&'static CStr, *const ()),
    /// A sync. Compilers call md's function directly, which finds an empty file.
    Sync(&'static CStr, *const ()),
}

/// The table, in its order.
pub const ENTRIES: &[Entry] = &[
    Entry::Kept(c"mdinit"),
    Entry::Null,
    Entry::Kept(c"mdopen"),
    Entry::Kept(c"mdclose"),
    Entry::Replaced(c"mdcreate", create as _),
    Entry::Replaced(c"mdexists", exists as _),
    Entry::Replaced(c"mdunlink", unlink as _),
    Entry::Replaced(c"mdextend", extend as _),
    #[cfg(since_16)]
    Entry::Replaced(c"mdzeroextend", zero_extend as _),
    Entry::Replaced(c"mdprefetch", prefetch as _),
    #[cfg(since_18)]
    Entry::Kept(c"mdmaxcombine"),
    Entry::Replaced(if cfg!(since_17) { c"mdreadv" } else { c"mdread" }, read as _),
    #[cfg(since_18)]
    Entry::Replaced(c"mdstartreadv", start_read as _),
    Entry::Replaced(if cfg!(since_17) { c"mdwritev" } else { c"mdwrite" }, write as _),
    Entry::Replaced(c"mdwriteback", writeback as _),
    Entry::Replaced(c"mdnblocks", blocks as _),
    Entry::Replaced(c"mdtruncate", truncate as _),
    Entry::Sync(c"mdimmedsync", sync_now as _),
    #[cfg(since_17)]
    Entry::Sync(c"mdregistersync", sync_later as _),
    #[cfg(since_18)]
    Entry::Kept(c"mdfd"),
];

/// The exported functions that call a replaced entry. Minor releases without `smgrtruncate2` pass other arguments to `mdtruncate`.
pub const CALLERS: &[&CStr] = &[
    c"smgrcreate",
    c"smgrexists",
    c"smgrdosyncall",
    c"smgrdounlinkall",
    c"smgrextend",
    #[cfg(since_16)]
    c"smgrzeroextend",
    c"smgrprefetch",
    if cfg!(since_17) { c"smgrreadv" } else { c"smgrread" },
    #[cfg(since_18)]
    c"smgrstartreadv",
    if cfg!(since_17) { c"smgrwritev" } else { c"smgrwrite" },
    c"smgrwriteback",
    c"smgrnblocks",
    c"smgrtruncate",
    #[cfg(not(since_18))]
    c"smgrtruncate2",
];

/// A read of this descriptor returns the requested length without a system call (`hooks/file_io.rs`). No file has it.
pub const COMPLETED_READ: c_int = -2;

/// Runs the body of an entry, whose frame must have no destructor.
///
/// Interrupts are held only if the storage manager's caller holds them, so that a wait for a storage node can be canceled.
/// [`md::call`] holds them again.
#[inline(always)]
fn enter<R>(body: impl FnOnce() -> R) -> R {
    // SAFETY: PostgreSQL calls the entry. The counter belongs to this process, and an error resets it.
    unsafe {
        let holds = if pg_sys::InterruptHoldoffCount == 0 {
            0
        } else {
            md::INTERRUPT_HOLDS
        };
        pg_sys::InterruptHoldoffCount -= holds;
        let result = guarded(body);
        pg_sys::InterruptHoldoffCount += holds;
        result
    }
}

unsafe extern "C-unwind" fn create(relation: SMgrRelation, fork: Fork, is_redo: bool) {
    enter(|| manager::create(relation, fork, is_redo));
}

unsafe extern "C-unwind" fn exists(relation: SMgrRelation, fork: Fork) -> bool {
    enter(|| manager::exists(relation, fork))
}

unsafe extern "C-unwind" fn unlink(files: BackendLocator, fork: Fork, is_redo: bool) {
    enter(|| manager::unlink(files, fork, is_redo));
}

unsafe extern "C-unwind" fn extend(
    relation: SMgrRelation,
    fork: Fork,
    block: BlockNumber,
    page: *mut c_char,
    skip_sync: bool,
) {
    enter(|| manager::extend(relation, fork, block, page, skip_sync));
}

#[cfg_attr(not(since_16), allow(unused, reason = "the table of 15 has no such entry"))]
unsafe extern "C-unwind" fn zero_extend(
    relation: SMgrRelation,
    fork: Fork,
    first: BlockNumber,
    count: c_int,
    skip_sync: bool,
) {
    let extend_file = || {
        #[cfg(since_16)]
        // SAFETY: PostgreSQL's own arguments.
        md::call(|| unsafe { pg_sys::mdzeroextend(relation, fork, first, count, skip_sync) });
    };
    enter(|| manager::zero_extend(relation, fork, first, count.cast_unsigned(), extend_file));
}

unsafe extern "C-unwind" fn prefetch(
    relation: SMgrRelation,
    fork: Fork,
    first: BlockNumber,
    #[cfg(since_17)] count: c_int,
) -> bool {
    #[cfg(not(since_17))]
    let count = 1;
    enter(|| manager::prefetch(relation, fork, first..first.saturating_add_signed(count)))
}

#[cfg(not(since_17))]
unsafe extern "C-unwind" fn read(relation: SMgrRelation, fork: Fork, block: BlockNumber, page: *mut c_char) {
    enter(|| manager::read(relation, fork, block, &[page]));
}

#[cfg(since_17)]
unsafe extern "C-unwind" fn read(
    relation: SMgrRelation,
    fork: Fork,
    first: BlockNumber,
    pages: *mut *mut c_char,
    count: BlockNumber,
) {
    // SAFETY: PostgreSQL passes an array of this length.
    let pages = unsafe { std::slice::from_raw_parts(pages, count as usize) };
    enter(|| manager::read(relation, fork, first, pages));
}

/// Fills the buffers at once, while an error can still be raised. The handle must then complete with the number of blocks. Without
/// md's callback, which divides by the page size, a read of that many bytes does so.
#[cfg(since_18)]
unsafe extern "C-unwind" fn start_read(
    io: *mut pg_sys::PgAioHandle,
    relation: SMgrRelation,
    fork: Fork,
    first: BlockNumber,
    pages: *mut *mut c_char,
    count: BlockNumber,
) {
    // SAFETY: PostgreSQL passes an array of this length, and a handle that has room for a vector. The flag keeps the read in this
    // process, whatever `io_method` is.
    enter(|| unsafe {
        pg_sys::pgaio_io_set_flag(io, pg_sys::PgAioHandleFlags::PGAIO_HF_SYNCHRONOUS);
        if !manager::read_unless_local(relation, fork, first, std::slice::from_raw_parts(pages, count as usize)) {
            return md::call(|| pg_sys::mdstartreadv(io, relation, fork, first, pages.cast(), count));
        }
        let mut vector = std::ptr::null_mut();
        pg_sys::pgaio_io_get_iovec(io, &raw mut vector);
        vector.cast::<libc::iovec>().write(libc::iovec {
            iov_base: std::ptr::null_mut(),
            iov_len: count as usize,
        });
        pg_sys::pgaio_io_set_target_smgr(io, relation, fork, first, count.cast_signed(), false);
        md::call(|| pg_sys::pgaio_io_start_readv(io, COMPLETED_READ, 1, 0));
    });
}

#[cfg(not(since_17))]
unsafe extern "C-unwind" fn write(
    relation: SMgrRelation,
    fork: Fork,
    block: BlockNumber,
    page: *mut c_char,
    skip_sync: bool,
) {
    enter(|| manager::write(relation, fork, block, page, skip_sync));
}

#[cfg(since_17)]
unsafe extern "C-unwind" fn write(
    relation: SMgrRelation,
    fork: Fork,
    first: BlockNumber,
    pages: *mut *mut c_char,
    count: BlockNumber,
    skip_sync: bool,
) {
    // SAFETY: PostgreSQL passes an array of this length.
    let pages = unsafe { std::slice::from_raw_parts(pages, count as usize) };
    for (page, block) in pages.iter().zip(first..) {
        enter(|| manager::write(relation, fork, block, *page, skip_sync));
    }
}

unsafe extern "C-unwind" fn blocks(relation: SMgrRelation, fork: Fork) -> BlockNumber {
    enter(|| manager::blocks(relation, fork))
}

unsafe extern "C-unwind" fn truncate(
    relation: SMgrRelation,
    fork: Fork,
    old_blocks: BlockNumber,
    new_blocks: BlockNumber,
) {
    // SAFETY: PostgreSQL calls this frame, which has no destructor. It holds no interrupts for this entry.
    unsafe { guarded(|| manager::truncate(relation, fork, old_blocks, new_blocks)) };
}

/// An entry that has nothing to do for a fork in the volume.
fn enter_for_file(relation: SMgrRelation, fork: Fork, function: impl FnOnce()) {
    enter(|| {
        if manager::uses_file(relation, fork) {
            md::call(function);
        }
    });
}

unsafe extern "C-unwind" fn writeback(relation: SMgrRelation, fork: Fork, first: BlockNumber, count: BlockNumber) {
    // SAFETY: PostgreSQL's own arguments.
    enter_for_file(relation, fork, || unsafe {
        pg_sys::mdwriteback(relation, fork, first, count)
    });
}

unsafe extern "C-unwind" fn sync_now(relation: SMgrRelation, fork: Fork) {
    // SAFETY: PostgreSQL's own arguments.
    enter_for_file(relation, fork, || unsafe { pg_sys::mdimmedsync(relation, fork) });
}

#[cfg(since_17)]
unsafe extern "C-unwind" fn sync_later(relation: SMgrRelation, fork: Fork) {
    // SAFETY: PostgreSQL's own arguments.
    enter_for_file(relation, fork, || unsafe { pg_sys::mdregistersync(relation, fork) });
}
