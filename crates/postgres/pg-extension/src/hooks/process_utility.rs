//! `ProcessUtility_hook`: PostgreSQL executes a utility statement.

use std::ffi::c_char;

use crate::aws::s3;
use crate::binding::guarded;
use crate::binding::pg_sys::{self, PlannedStmt};
use crate::load::accounting;
use crate::session::early_release::tracking;
use crate::session::pooling;
use crate::sql::{iam_role, utility_statements};

static mut PREVIOUS: pg_sys::ProcessUtility_hook_type = None;

// Declared without the binding's error guard.
unsafe extern "C-unwind" {
    fn standard_ProcessUtility(
        planned: *mut PlannedStmt,
        query: *const c_char,
        read_only: bool,
        context: pg_sys::ProcessUtilityContext::Type,
        parameters: pg_sys::ParamListInfo,
        environment: *mut pg_sys::QueryEnvironment,
        receiver: *mut pg_sys::DestReceiver,
        completion: *mut pg_sys::QueryCompletion,
    );
}

/// Installs the hook. Runs in the postmaster.
pub fn install() {
    // SAFETY: hooks are plain variables, and the postmaster has one thread.
    unsafe {
        PREVIOUS = pg_sys::ProcessUtility_hook;
        pg_sys::ProcessUtility_hook = Some(dispatch);
    }
}

/// An error of the statement passes over this frame as PostgreSQL raised it. A guard would rebuild the error without its position, its
/// context and the names of the table and constraint. So only the handlers are guarded, and nothing here has a destructor.
#[allow(clippy::too_many_arguments)]
unsafe extern "C-unwind" fn dispatch(
    planned: *mut PlannedStmt,
    query: *const c_char,
    read_only: bool,
    context: pg_sys::ProcessUtilityContext::Type,
    parameters: pg_sys::ParamListInfo,
    environment: *mut pg_sys::QueryEnvironment,
    receiver: *mut pg_sys::DestReceiver,
    completion: *mut pg_sys::QueryCompletion,
) {
    // SAFETY: the arguments are PostgreSQL's own, and `PREVIOUS` was set in `install`.
    unsafe {
        let is_at_top = context == pg_sys::ProcessUtilityContext::PROCESS_UTILITY_TOPLEVEL;
        guarded(|| accounting::note_execution(query));
        let pooled = guarded(|| pooling::Utility::begin(planned, query, is_at_top));
        guarded(|| tracking::before_utility((*(*planned).utilityStmt).type_, is_at_top));
        guarded(|| iam_role::provide_for((*planned).utilityStmt));
        let prepared = guarded(|| utility_statements::prepare(planned, read_only, context));
        let execute = s3::import::executor_of(query).or(PREVIOUS);
        execute.unwrap_or(standard_ProcessUtility)(
            prepared.planned,
            query,
            prepared.read_only,
            context,
            parameters,
            environment,
            receiver,
            completion,
        );
        if let Some(statement) = pooled {
            guarded(|| statement.end(completion.as_ref()));
        }
        guarded(|| prepared.finish());
        if is_at_top {
            tracking::end_statement();
        }
        accounting::note_progress();
    }
}
