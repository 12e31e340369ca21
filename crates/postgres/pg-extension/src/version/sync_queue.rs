//! The queues of commits that wait for a synchronous standby. They are circular lists, whose type changed in PostgreSQL 16.

use std::mem::offset_of;
use std::ptr;

use crate::binding::pg_sys::{self, PGPROC};

/// Removes the first process from a queue, if `lsn` covers its commit. The queue is ordered by LSN.
///
/// # Safety
/// This process must hold `SyncRepLock` exclusively.
pub unsafe fn pop_covered(mode: usize, lsn: u64) -> Option<*mut PGPROC> {
    // SAFETY: the lock protects the queue and the fields of its members. PostgreSQL takes null links for a process outside the queue
    // (`SHMQueueDelete`, `dlist_delete_thoroughly`).
    unsafe {
        let head = &raw mut (*pg_sys::WalSndCtl).SyncRepQueue[mode];
        #[cfg(since_16)]
        let head = &raw mut (*head).head;
        let links = Some((*head).next).filter(|links| *links != head)?;
        let first = links.byte_sub(offset_of!(PGPROC, syncRepLinks)).cast::<PGPROC>();
        if lsn < (*first).waitLSN {
            return None;
        }
        (*head).next = (*links).next;
        (*(*links).next).prev = head;
        ((*links).prev, (*links).next) = (ptr::null_mut(), ptr::null_mut());
        Some(first)
    }
}
