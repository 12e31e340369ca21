//! A backend's transaction number, its wait sets and its timeouts.

use std::ffi::c_int;

use crate::binding::pg_sys::{self, PGPROC};

/// The beginning of `WaitEventSet`, which is private to latch.c or waiteventset.c.
#[repr(C)]
pub struct WaitSetFields {
    #[cfg(since_17)]
    owner: pg_sys::ResourceOwner,
    events_count: [c_int; 2],
    pub events: *mut pg_sys::WaitEvent,
    latch: *mut pg_sys::Latch,
    latch_position: c_int,
    exits_with_postmaster: bool,
    pub epoll: c_int,
}

/// A wait set that outlives transactions.
pub fn create_wait_set(events_count: c_int) -> *mut pg_sys::WaitEventSet {
    // SAFETY: the context lives as long as the process, and so does a set without a resource owner.
    unsafe {
        #[cfg(not(since_17))]
        let owner = pg_sys::TopMemoryContext;
        #[cfg(since_17)]
        let owner = std::ptr::null_mut();
        pg_sys::CreateWaitEventSet(owner, events_count)
    }
}

/// A process's own number for its transaction, or 0.
///
/// # Safety
/// `process` must be in PostgreSQL's array.
pub unsafe fn local_transaction(process: *const PGPROC) -> u32 {
    // SAFETY: an aligned word, which PostgreSQL also reads without a lock.
    unsafe {
        #[cfg(not(since_17))]
        let number = &raw const (*process).lxid;
        #[cfg(since_17)]
        let number = &raw const (*process).vxid.lxid;
        number.read_volatile()
    }
}

/// Keeps a session's `transaction_timeout` from ending the backend while that restores or authenticates the next session.
pub fn exempt_own_transactions_from_timeout() {
    #[cfg(since_17)]
    {
        use crate::server::{own_transaction, timeouts};

        extern "C" fn on_timeout() {
            if !own_transaction::is_under_way() {
                // SAFETY: PostgreSQL's own handler sets these flags, and its caller has set the latch.
                unsafe { (pg_sys::TransactionTimeoutPending, pg_sys::InterruptPending) = (1, 1) };
            }
        }
        // SAFETY: only stores the handler, which lives as long as the library.
        unsafe { timeouts::RegisterTimeout(pg_sys::TimeoutId::TRANSACTION_TIMEOUT as c_int, on_timeout) };
    }
}
