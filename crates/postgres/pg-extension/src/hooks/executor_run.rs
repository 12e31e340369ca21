//! `ExecutorRun_hook`: rows are fetched from a statement.

use std::sync::Once;

use pgrx::pg_sys::{self, QueryDesc, ScanDirection};

use crate::aws::ml::execution;
use crate::server::guard::guarded;

static mut PREVIOUS: pg_sys::ExecutorRun_hook_type = None;

// Declared without the binding's error guard.
unsafe extern "C-unwind" {
    fn standard_ExecutorRun(query: *mut QueryDesc, direction: ScanDirection::Type, count: u64, is_only_run: bool);
}

/// Installs the hook in this process, unless it has it. Only a process that batches calls of models needs it.
pub fn install() {
    static INSTALLED: Once = Once::new();
    // SAFETY: hooks are plain variables, and a backend has one thread.
    INSTALLED.call_once(|| unsafe {
        PREVIOUS = pg_sys::ExecutorRun_hook;
        pg_sys::ExecutorRun_hook = Some(dispatch);
    });
}

/// This frame has no guard and no destructor, so that the statement's error keeps all its fields (see `process_utility`).
unsafe extern "C-unwind" fn dispatch(
    query: *mut QueryDesc,
    direction: ScanDirection::Type,
    count: u64,
    is_only_run: bool,
) {
    // SAFETY: the arguments are PostgreSQL's own, and `PREVIOUS` was set in `install`.
    unsafe {
        guarded(|| execution::note_run(&*query, count));
        PREVIOUS.unwrap_or(standard_ExecutorRun)(query, direction, count, is_only_run);
    }
}
