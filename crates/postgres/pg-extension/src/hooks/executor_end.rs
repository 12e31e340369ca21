//! `ExecutorEnd_hook`: a planned statement has run to its end.

use crate::binding::guarded;
use crate::binding::pg_sys::{self, QueryDesc};
use crate::query::refusals;
use crate::session::{handover, pooling};

static mut PREVIOUS: pg_sys::ExecutorEnd_hook_type = None;

// Declared without the binding's error guard.
unsafe extern "C-unwind" {
    fn standard_ExecutorEnd(query: *mut QueryDesc);
}

/// Installs the hook. Runs in the postmaster.
pub fn install() {
    // SAFETY: hooks are plain variables, and the postmaster has one thread.
    unsafe {
        PREVIOUS = pg_sys::ExecutorEnd_hook;
        pg_sys::ExecutorEnd_hook = Some(dispatch);
    }
}

/// This frame has no guard and no destructor, so that the statement's error keeps all its fields (see `process_utility`).
unsafe extern "C-unwind" fn dispatch(query: *mut QueryDesc) {
    // SAFETY: `PREVIOUS` was set in `install`. The query is PostgreSQL's, and has its plan and its state until the second call.
    unsafe {
        if handover::is_enabled() {
            pooling::note_completion(query);
        }
        if refusals::is_explaining() {
            guarded(|| refusals::show((*query).plannedstmt));
        }
        PREVIOUS.unwrap_or(standard_ExecutorEnd)(query);
    }
}
