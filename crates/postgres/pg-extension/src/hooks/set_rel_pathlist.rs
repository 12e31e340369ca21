//! `set_rel_pathlist_hook`: the planner has found its ways to scan a relation.

use crate::binding::guarded;
use crate::binding::pg_sys::{self, Index, PlannerInfo, RangeTblEntry, RelOptInfo};
use crate::query::rows;

static mut PREVIOUS: pg_sys::set_rel_pathlist_hook_type = None;

/// Installs the hook. Runs in the postmaster.
pub fn install() {
    rows::register();
    // SAFETY: hooks are plain variables, and the postmaster has one thread.
    unsafe {
        PREVIOUS = pg_sys::set_rel_pathlist_hook;
        pg_sys::set_rel_pathlist_hook = Some(dispatch);
    }
}

/// This frame has no guard and no destructor, so that an error of the previous hook keeps all its fields (see `process_utility`).
unsafe extern "C-unwind" fn dispatch(
    root: *mut PlannerInfo,
    rel: *mut RelOptInfo,
    index: Index,
    entry: *mut RangeTblEntry,
) {
    // SAFETY: the arguments are PostgreSQL's own, and `PREVIOUS` was set in `install`.
    unsafe {
        if let Some(previous) = PREVIOUS {
            previous(root, rel, index, entry);
        }
        guarded(|| rows::replace_sequential_paths(root, rel));
    }
}
