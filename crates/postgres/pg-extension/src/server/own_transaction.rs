//! Transactions of the backend's own, between two of its client's.

use std::cell::Cell;

use crate::binding::pg_sys;
use crate::server::process_local::ProcessLocal;

static IS_UNDER_WAY: ProcessLocal<Cell<bool>> = ProcessLocal(Cell::new(false));

/// No request to cancel is meant for this one.
pub fn run<R>(body: impl FnOnce() -> R) -> R {
    struct Ending;
    impl Drop for Ending {
        fn drop(&mut self) {
            IS_UNDER_WAY.set(false);
        }
    }
    IS_UNDER_WAY.set(true);
    let _ending = Ending;
    // SAFETY: no transaction is under way. After an error PostgreSQL aborts this one, and resets the count.
    unsafe {
        let context = pg_sys::CurrentMemoryContext;
        pg_sys::QueryCancelHoldoffCount += 1;
        pg_sys::StartTransactionCommand();
        let result = body();
        pg_sys::CommitTransactionCommand();
        pg_sys::QueryCancelHoldoffCount -= 1;
        pg_sys::CurrentMemoryContext = context;
        result
    }
}

/// Whether the transaction at hand is not the client's.
pub fn is_under_way() -> bool {
    IS_UNDER_WAY.get()
}
