//! `ExecutorStart_hook`: a planned statement begins.

use std::ffi::c_int;

use crate::binding::guarded;
use crate::binding::pg_sys::{self, QueryDesc};
use crate::load::accounting;
use crate::memory::sizing;
use crate::prefetch::plans;
use crate::query::{bloom, consumers};
use crate::session::early_release::tracking;
use crate::session::{drain, pooling, read_lease};
use crate::version::read_streams;

static mut PREVIOUS: pg_sys::ExecutorStart_hook_type = None;

// Declared without the binding's error guard.
unsafe extern "C-unwind" {
    fn standard_ExecutorStart(query: *mut QueryDesc, flags: c_int);
}

/// Installs the hook. Runs in the postmaster.
pub fn install() {
    // SAFETY: hooks are plain variables, and the postmaster has one thread.
    unsafe {
        PREVIOUS = pg_sys::ExecutorStart_hook;
        pg_sys::ExecutorStart_hook = Some(dispatch);
    }
}

/// This frame has no guard and no destructor, so that the statement's error keeps all its fields (see `process_utility`).
unsafe extern "C-unwind" fn dispatch(query: *mut QueryDesc, flags: c_int) {
    // SAFETY: the arguments are PostgreSQL's own, and `PREVIOUS` was set in `install`.
    unsafe {
        guarded(|| {
            pooling::before_execution();
            accounting::note_execution((*query).sourceText);
            drain::hold_if_late();
            read_lease::wait();
            tracking::note_plan(&*(*query).plannedstmt);
            read_streams::fit(|| sizing::limits().buffer_pages);
        });
        PREVIOUS.unwrap_or(standard_ExecutorStart)(query, flags);
        if bloom::has_starting_scans() {
            guarded(|| bloom::connect(&*query));
        }
        if consumers::has_starting_nodes() {
            guarded(|| consumers::connect(&*query));
        }
        if flags & pg_sys::EXEC_FLAG_EXPLAIN_ONLY as c_int == 0 {
            guarded(|| plans::observe((*query).planstate));
        }
    }
}
