//! `ExecutorRun_hook`: rows are fetched from a statement.

use std::sync::atomic::{AtomicBool, Ordering};

use crate::aws::ml::execution;
use crate::binding::guarded;
use crate::binding::pg_sys::QueryDesc;
use crate::load::accounting;
use crate::version::executor;

static HAS_BATCHES: AtomicBool = AtomicBool::new(false);

/// Installs the hook. Runs in the postmaster.
pub fn install() {
    executor::observe_runs(before, accounting::note_progress);
}

/// Says that this process batches calls of models. The others save the cost of a guard.
pub fn observe_batches() {
    HAS_BATCHES.store(true, Ordering::Relaxed);
}

unsafe fn before(query: *mut QueryDesc, count: u64) {
    if HAS_BATCHES.load(Ordering::Relaxed) {
        // SAFETY: these are the arguments of `ExecutorRun`, and the caller's frame has no destructor.
        unsafe { guarded(|| execution::note_run(&*query, count)) }
    }
}
