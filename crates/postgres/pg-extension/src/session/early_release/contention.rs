//! Tells a commit that another transaction waits for it, and would gain from its early release.
//!
//! Both sides swap their note into the slot of the transaction's ID, so the later one finds the other's. A note that is overwritten only
//! costs an early release.
//!
//! Source: lmgr.c (`XactLockTableWait`), proc.c (`ProcSleep`) of PostgreSQL 15.

use std::sync::atomic::Ordering::SeqCst;

use super::{dependencies, settings};
use crate::binding::pg_sys::{self, LockTagType};
use crate::memory::shared_memory;
use crate::server::{process, unguarded, wait_events};

/// The event of a wait for a row lock, or for a conflicting insertion.
const TRANSACTION_WAIT: u32 = pg_sys::PG_WAIT_LOCK | LockTagType::LOCKTAG_TRANSACTION;
/// A waiter's note. That of a commit is the number of its process.
const AWAITED: u32 = u32::MAX;

/// Returns the previous note, if it is about the same transaction.
fn swap(transaction: u32, note: u32) -> Option<u32> {
    let slots = shared_memory::contention_slots();
    let previous =
        slots[transaction as usize % slots.len()].swap(u64::from(transaction) << 32 | u64::from(note), SeqCst);
    (previous >> 32 == u64::from(transaction)).then_some(previous as u32)
}

/// Whether a backend waits for this process's commit. One that begins to wait later sets this process's latch.
pub(super) fn is_awaited() -> bool {
    // SAFETY: a process that commits has its entry of `allProcs`.
    let number = unsafe { process::number(pg_sys::MyProc) };
    swap(unguarded::GetTopFullTransactionIdIfAny().value as u32, number as u32) == Some(AWAITED)
}

/// Asks for an early release, if this process is about to sleep until another transaction ends.
#[inline]
pub(super) fn note_lock_wait() {
    if wait_events::current() != TRANSACTION_WAIT || !would_gain() {
        return;
    }
    // SAFETY: a process that waits for a lock has its `PGPROC`. Another one clears the pointer when it grants the lock, but the lock
    // stays until this process releases it. A commit has noted a position in `allProcs`, and a latch may be set at any time.
    unsafe {
        if let Some(lock) = (&raw const (*pg_sys::MyProc).waitLock).read_volatile().as_ref()
            && let Some(committer) = swap(lock.tag.locktag_field1, AWAITED).filter(|note| *note != AWAITED)
        {
            pg_sys::SetLatch(&raw mut (*(*pg_sys::ProcGlobal).allProcs.add(committer as usize)).procLatch);
        }
    }
}

/// In an ordinary transaction block, the statement's reply would wait for the same commit. With a transaction snapshot, it will fail.
fn would_gain() -> bool {
    // SAFETY: a plain variable of this process.
    let keeps_snapshot = pg_sys::XACT_REPEATABLE_READ as i32 <= unsafe { pg_sys::XactIsoLevel };
    process::backend_type() == pg_sys::BackendType::B_BACKEND
        && !keeps_snapshot
        && (!unguarded::IsTransactionBlock() || settings::replies_provisionally())
        && !dependencies::is_suspending()
}
