//! What the transaction that is about to commit has changed.

use crate::binding::pg_sys;
use crate::server::{process, unguarded};

/// Whether it has an ID and has written WAL. Otherwise PostgreSQL lets its commit wait for nothing.
#[inline]
pub fn has_logged_changes() -> bool {
    // SAFETY: a plain variable of this process.
    unguarded::GetTopFullTransactionIdIfAny().value != 0 && unsafe { pg_sys::XactLastRecEnd } != 0
}

/// Whether it is a client's transaction that has changed rows but no catalog. Only those may be visible before they are durable.
///
/// Subscription workers and sessions with a replication origin confirm their commits to another server. Changes of the catalog include
/// those of passwords, and all that remove files or call `ForceSyncCommit`.
pub fn changes_only_rows() -> bool {
    let (mut messages, mut invalidates_file) = (std::ptr::null_mut(), false);
    // SAFETY: all of these read the state of this process, whose subtransactions have ended. The copy of the messages is freed with
    // the transaction.
    unsafe {
        has_logged_changes()
            && process::backend_type() == pg_sys::BackendType::B_BACKEND
            && pg_sys::replorigin_session_origin == 0
            && pg_sys::xactGetCommittedInvalidationMessages(&raw mut messages, &raw mut invalidates_file) == 0
    }
}
