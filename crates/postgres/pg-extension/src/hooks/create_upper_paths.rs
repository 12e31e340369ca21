//! `create_upper_paths_hook`: the planner has made its paths for a step above the scans and joins.

use std::ffi::c_void;

use crate::binding::guarded;
use crate::binding::pg_sys::{self, PlannerInfo, RelOptInfo, UpperRelationKind};
use crate::query::aggregate;

static mut PREVIOUS: pg_sys::create_upper_paths_hook_type = None;

/// Installs the hook. Runs in the postmaster.
pub fn install() {
    aggregate::register();
    // SAFETY: hooks are plain variables, and the postmaster has one thread.
    unsafe {
        PREVIOUS = pg_sys::create_upper_paths_hook;
        pg_sys::create_upper_paths_hook = Some(dispatch);
    }
}

/// This frame has no guard and no destructor, so that an error of the previous hook keeps all its fields (see `process_utility`).
unsafe extern "C-unwind" fn dispatch(
    root: *mut PlannerInfo,
    step: UpperRelationKind::Type,
    input: *mut RelOptInfo,
    output: *mut RelOptInfo,
    extra: *mut c_void,
) {
    // SAFETY: the arguments are PostgreSQL's own, and `PREVIOUS` was set in `install`. A grouping passes `GroupPathExtraData`.
    unsafe {
        if let Some(previous) = PREVIOUS {
            previous(root, step, input, output, extra);
        }
        if step == UpperRelationKind::UPPERREL_GROUP_AGG {
            guarded(|| aggregate::add_paths(root, input, output, &*extra.cast()));
        }
    }
}
