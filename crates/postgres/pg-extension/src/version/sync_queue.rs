//! The queues of commits that wait for a synchronous standby. They are circular lists, whose type changed in PostgreSQL 16.
//!
//! Each queue is ordered by LSN. Every function needs `SyncRepLock` exclusively, which protects the queues and the fields of their members.

use std::mem::offset_of;
use std::ptr;

use crate::binding::pg_sys::{self, PGPROC};

#[cfg(since_16)]
type Links = pg_sys::dlist_node;
#[cfg(not(since_16))]
type Links = pg_sys::SHM_QUEUE;

/// # Safety
/// See the module.
unsafe fn head(mode: usize) -> *mut Links {
    // SAFETY: the head of a list of 16 consists of its links.
    unsafe { (&raw mut (*pg_sys::WalSndCtl).SyncRepQueue[mode]).cast() }
}

fn owner(links: *mut Links) -> *mut PGPROC {
    links.wrapping_byte_sub(offset_of!(PGPROC, syncRepLinks)).cast()
}

/// Removes the first process from a queue, if `lsn` covers its commit.
///
/// # Safety
/// See the module.
pub unsafe fn pop_covered(mode: usize, lsn: u64) -> Option<*mut PGPROC> {
    // SAFETY: see the module.
    unsafe {
        let first = Some((*head(mode)).next).filter(|links| *links != head(mode)).map(owner);
        first
            .filter(|first| (**first).waitLSN <= lsn)
            .inspect(|first| remove(*first))
    }
}

/// # Safety
/// See the module. The process must be in no queue.
pub unsafe fn insert(mode: usize, process: *mut PGPROC) {
    // SAFETY: see above.
    unsafe {
        let (links, mut before) = (&raw mut (*process).syncRepLinks, (*head(mode)).prev);
        while before != head(mode) && (*process).waitLSN < (*owner(before)).waitLSN {
            before = (*before).prev;
        }
        ((*links).prev, (*links).next) = (before, (*before).next);
        (*(*before).next).prev = links;
        (*before).next = links;
    }
}

/// # Safety
/// See the module. The process must be in a queue.
pub unsafe fn remove(process: *mut PGPROC) {
    // SAFETY: see above. PostgreSQL takes null links for a process outside the queues (`SHMQueueDelete`, `dlist_delete_thoroughly`).
    unsafe {
        let links = &raw mut (*process).syncRepLinks;
        (*(*links).prev).next = (*links).next;
        (*(*links).next).prev = (*links).prev;
        ((*links).prev, (*links).next) = (ptr::null_mut(), ptr::null_mut());
    }
}
