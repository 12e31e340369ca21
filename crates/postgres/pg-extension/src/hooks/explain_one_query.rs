//! `ExplainOneQuery_hook`: `EXPLAIN` plans a statement, and prints the plan.

use std::ffi::{c_char, c_int};

use crate::binding::guarded;
use crate::binding::pg_sys::{self, ExplainState, IntoClause, ParamListInfo, Query, QueryEnvironment};
use crate::query::refusals;
use crate::version::explain::standard_ExplainOneQuery;

static mut PREVIOUS: pg_sys::ExplainOneQuery_hook_type = None;

/// Installs the hook. Runs in the postmaster.
pub fn install() {
    // SAFETY: hooks are plain variables, and the postmaster has one thread.
    unsafe {
        PREVIOUS = pg_sys::ExplainOneQuery_hook;
        pg_sys::ExplainOneQuery_hook = Some(dispatch);
    }
}

/// This frame has no guard and no destructor, so that the statement's error keeps all its fields (see `process_utility`).
unsafe extern "C-unwind" fn dispatch(
    query: *mut Query,
    options: c_int,
    into: *mut IntoClause,
    output: *mut ExplainState,
    text: *const c_char,
    parameters: ParamListInfo,
    environment: *mut QueryEnvironment,
) {
    // SAFETY: the arguments are PostgreSQL's own, and `PREVIOUS` was set in `install`. `ExplainQuery` has made the output in the
    // current memory context.
    unsafe {
        guarded(|| refusals::begin(query, output));
        PREVIOUS.unwrap_or(standard_ExplainOneQuery)(query, options, into, output, text, parameters, environment);
    }
}
