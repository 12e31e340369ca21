//! `ExecutorRun_hook`: rows are fetched from a statement.

use crate::aws::ml::execution;
use crate::binding::guarded;
use crate::binding::pg_sys::QueryDesc;
use crate::version::executor;

/// Installs the hook in this process, unless it has it. Only a process that batches calls of models needs it.
pub fn install() {
    executor::observe_runs(dispatch);
}

unsafe fn dispatch(query: *mut QueryDesc, count: u64) {
    // SAFETY: these are the arguments of `ExecutorRun`, and the caller's frame has no destructor.
    unsafe { guarded(|| execution::note_run(&*query, count)) }
}
