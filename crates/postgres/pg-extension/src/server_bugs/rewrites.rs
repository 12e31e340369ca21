//! Refuses `CLUSTER` in a transaction that has rolled back some of its changes.
//!
//! The rewrite drops a row that the transaction has inserted, if a subtransaction has updated it and was rolled back. The other rewrites
//! cannot run within a transaction, or go by a snapshot.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use crate::binding::{PgSqlErrorCode, pg_sys};
use crate::server::errors;

const NO_TRANSACTION: u32 = 0;

static HAS_BUG: AtomicBool = AtomicBool::new(false);
/// The last transaction of this process in which a subtransaction with changes was rolled back.
static PARTLY_ROLLED_BACK: AtomicU32 = AtomicU32::new(NO_TRANSACTION);

pub(super) fn install() {
    HAS_BUG.store(true, Ordering::Relaxed);
}

/// The current subtransaction is being rolled back.
pub fn note_rollback() {
    // SAFETY: both functions only read the state of this process's transaction.
    unsafe {
        if HAS_BUG.load(Ordering::Relaxed) && pg_sys::GetCurrentTransactionIdIfAny().into_inner() != NO_TRANSACTION {
            PARTLY_ROLLED_BACK.store(pg_sys::GetTopTransactionIdIfAny().into_inner(), Ordering::Relaxed);
        }
    }
}

/// Raises an error if `CLUSTER` could lose a row now.
pub fn check_cluster() {
    // SAFETY: the function only reads the state of this process's transaction.
    let current = unsafe { pg_sys::GetTopTransactionIdIfAny() }.into_inner();
    if current != NO_TRANSACTION && current == PARTLY_ROLLED_BACK.load(Ordering::Relaxed) {
        errors::raise(
            PgSqlErrorCode::ERRCODE_FEATURE_NOT_SUPPORTED,
            "CLUSTER can lose rows in this release of PostgreSQL after a subtransaction was rolled back".to_owned(),
            "Run it in a transaction of its own, or install a later minor release.",
        );
    }
}
