//! A substitute for the instance's walsender, which PostgreSQL wakes after each WAL flush.
//!
//! The substitute's latch always appears to sleep and has an impossible owner, so setting it calls `kill` with that process ID.
//! PostgreSQL 15 sets the latch that a walsender has registered. Later versions wake the processes that wait for a condition variable.
//!
//! Source: walsender.c (`WalSndWakeup`, `WalSndWait`), condition_variable.c, latch.c (`SetLatch`) of PostgreSQL 15 to 18.

use crate::binding::pg_sys;

#[cfg(since_16)]
pub use by_condition_variable::{SHARED_BYTES, rearm, substitute};
#[cfg(not(since_16))]
pub use by_latch::{SHARED_BYTES, rearm, substitute};

/// Linux has no process IDs above 2^22.
pub const SUBSTITUTE_PID: libc::pid_t = libc::pid_t::MAX;

const ARMED: pg_sys::Latch = pg_sys::Latch {
    is_set: 0,
    maybe_sleeping: 1,
    is_shared: true,
    owner_pid: SUBSTITUTE_PID,
};

#[cfg(not(since_16))]
mod by_latch {
    use super::{ARMED, pg_sys};

    /// The substitute needs no shared memory.
    pub const SHARED_BYTES: usize = 0;

    /// Each process has its own copy at the same address, so no flush finds it already set by another.
    static mut LATCH: pg_sys::Latch = ARMED;

    /// Lets flushes wake the substitute until this walsender exits. Returns whether a flush may have woken neither, which cannot
    /// happen here.
    ///
    /// # Safety
    /// This process must be a walsender that is streaming.
    pub unsafe fn substitute(_shared: *mut u8) -> bool {
        // SAFETY: only this process writes the aligned pointer, and both of its values are valid in every process.
        unsafe { (&raw mut (*pg_sys::MyWalSnd).latch).write_volatile(&raw mut LATCH) };
        false
    }

    /// Prepares for the next flush.
    ///
    /// # Safety
    /// This process must have just woken the substitute.
    pub unsafe fn rearm(_shared: *mut u8) {
        // SAFETY: a variable of this process, which only its main thread uses.
        unsafe { LATCH = ARMED };
    }
}

/// The substitute is a `PGPROC` outside PostgreSQL's array. A flush takes it off the wait list, and the same process puts it back before
/// it reads the flushed position. That position therefore covers every flush that has found the list empty.
#[cfg(since_16)]
mod by_condition_variable {
    use std::ffi::c_int;
    use std::sync::atomic::{AtomicI32, AtomicU8, Ordering};

    use super::{ARMED, SUBSTITUTE_PID, pg_sys};

    const PROCESS_BYTES: usize = size_of::<pg_sys::PGPROC>();
    /// The wait list names a process by its index, so the substitute lies at a multiple of its size from the array.
    pub const SHARED_BYTES: usize = 2 * PROCESS_BYTES;
    /// `INVALID_PGPROCNO`, later `INVALID_PROC_NUMBER`.
    const NO_PROCESS: c_int = if cfg!(since_17) { -1 } else { c_int::MAX };
    /// Only `WalSndWait` reads a walsender's kind. For an unknown one it waits for no condition variable.
    const NO_KIND: pg_sys::ReplicationKind::Type = pg_sys::ReplicationKind::REPLICATION_KIND_LOGICAL + 1;

    fn process(index: c_int) -> *mut pg_sys::PGPROC {
        // SAFETY: both pointers are fixed once shared memory exists.
        unsafe { (*pg_sys::ProcGlobal).allProcs.wrapping_offset(index as isize) }
    }

    fn index_within(shared: *mut u8) -> c_int {
        let distance = shared.addr().checked_sub(process(0).addr());
        let index = distance.and_then(|bytes| bytes.div_ceil(PROCESS_BYTES).try_into().ok());
        index.expect("the shared memory of libraries follows PostgreSQL's")
    }

    /// Lets flushes wake the substitute instead of this walsender. Returns whether a flush may have woken neither.
    ///
    /// # Safety
    /// This process must be a walsender that is streaming. `shared` must be [`SHARED_BYTES`] of shared memory that began as zeros.
    pub unsafe fn substitute(shared: *mut u8) -> bool {
        // SAFETY: see above. Only the first walsender of the server puts the substitute on the list.
        unsafe {
            if (&raw mut (*pg_sys::MyWalSnd).kind).replace(NO_KIND) == NO_KIND {
                return false;
            }
            let pid = AtomicI32::from_ptr(&raw mut (*process(index_within(shared))).pid);
            if pid.swap(SUBSTITUTE_PID, Ordering::SeqCst) == 0 {
                rearm(shared);
            }
        }
        true
    }

    /// Prepares for the next flush, as `ConditionVariablePrepareToSleep` would.
    ///
    /// # Safety
    /// This process must have just woken the substitute, and `shared` must be as for [`substitute`].
    pub unsafe fn rearm(shared: *mut u8) {
        let index = index_within(shared);
        // SAFETY: no other process can reach the substitute until it is on the list, which the spinlock protects.
        unsafe {
            (*process(index)).procLatch = ARMED;
            let variable = &raw mut (*pg_sys::WalSndCtl).wal_flush_cv;
            let lock = AtomicU8::from_ptr(&raw mut (*variable).mutex);
            if lock.swap(1, Ordering::Acquire) != 0 {
                pg_sys::s_lock(
                    lock.as_ptr(),
                    c"flush_wakeup.rs".as_ptr(),
                    line!().cast_signed(),
                    c"rearm".as_ptr(),
                );
            }
            let last = std::mem::replace(&mut (*variable).wakeup.tail, index);
            (*process(index)).cvWaitLink = pg_sys::proclist_node {
                next: NO_PROCESS,
                prev: last,
            };
            match last {
                NO_PROCESS => (*variable).wakeup.head = index,
                _ => (*process(last)).cvWaitLink.next = index,
            }
            lock.store(0, Ordering::Release);
        }
    }
}
