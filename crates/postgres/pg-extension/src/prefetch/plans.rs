//! Prepares a started plan for prefetching: its nested loops look ahead, and each `LIMIT` tells its scan how much is left.

use std::ffi::c_void;
use std::ptr::{fn_addr_eq, null_mut};
use std::sync::OnceLock;

use crate::binding::pg_sys::{self, LimitState, NodeTag, PlanState, TupleTableSlot};
use crate::binding::{guarded, pg_guard};
use crate::prefetch::nested_loops::{self, Execute};
use crate::storage::recent_misses;

/// `ExecLimit`, which the server does not export.
static STOCK_LIMIT: OnceLock<Execute> = OnceLock::new();

/// # Safety
/// The plan must have started, and must not have run yet.
pub unsafe fn observe(root: *mut PlanState) {
    // SAFETY: see above.
    unsafe { wrap_nodes(root, null_mut()) };
}

/// The walker visits a subplan once for each reference to it.
#[pg_guard]
unsafe extern "C-unwind" fn wrap_nodes(node: *mut PlanState, _: *mut c_void) -> bool {
    // SAFETY: the walker passes initialized nodes.
    unsafe {
        match ((*node).type_, (*node).ExecProcNodeReal) {
            (NodeTag::T_NestLoopState, _) => nested_loops::install(node),
            (NodeTag::T_LimitState, Some(execute)) if fn_addr_eq(execute, *STOCK_LIMIT.get_or_init(|| execute)) => {
                (*node).ExecProcNodeReal = Some(limit);
            }
            _ => {}
        }
        pg_sys::planstate_tree_walker(node, Some(wrap_nodes), null_mut())
    }
}

/// This frame has no destructor, so that the statement's error keeps all its fields.
unsafe extern "C-unwind" fn limit(node: *mut PlanState) -> *mut TupleTableSlot {
    // SAFETY: only a Limit node has this function, and only after `STOCK_LIMIT` is set.
    unsafe {
        let state = &*node.cast::<LimitState>();
        if recent_misses::any() && state.lstate == pg_sys::LimitStateCond::LIMIT_INWINDOW && !state.noCount {
            let wanted = state.offset.cast_unsigned().saturating_add(state.count.cast_unsigned());
            guarded(|| nested_loops::note_demand(state.ps.lefttree, state.position.cast_unsigned(), wanted));
        }
        STOCK_LIMIT.get().unwrap_unchecked()(node)
    }
}
