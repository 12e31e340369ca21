//! Tells the nodes of a statement that has started which sort or aggregation reads their rows.

use std::ffi::c_void;
use std::sync::atomic::Ordering;

use crate::binding::pg_guard;
use crate::binding::pg_sys::{self, NodeTag, PlanState};
use crate::query::sort_bound::{HAS_STARTING, Sort};
use crate::query::{aggregate, rows};
use crate::server::{nodes, plans};

/// Whether [`connect`] has anything to do.
#[inline]
pub fn has_starting_nodes() -> bool {
    HAS_STARTING.load(Ordering::Relaxed)
}

/// # Safety
/// The statement's executor must have started, and must not have run yet.
pub unsafe fn connect(query: &pg_sys::QueryDesc) {
    HAS_STARTING.store(false, Ordering::Relaxed);
    // SAFETY: a started statement has a tree of states.
    unsafe { visit(query.planstate, std::ptr::null_mut()) };
}

#[pg_guard]
unsafe extern "C-unwind" fn visit(node: *mut PlanState, context: *mut c_void) -> bool {
    // SAFETY: the walker passes valid nodes. A Sort and an Aggregate have an input.
    unsafe {
        // The later offer replaces the earlier one, so the lower nodes come first.
        pg_sys::planstate_tree_walker(node, Some(visit), context);
        match nodes::tag(node) {
            NodeTag::T_SortState => offer((*node).lefttree, Sort(node.cast())),
            NodeTag::T_AggState => aggregate::set_consumer(node, None),
            _ => {}
        }
    }
    false
}

unsafe fn offer(node: *mut PlanState, sort: Sort) {
    // SAFETY: the tag names the node's type. An Append passes on the columns of its inputs as they are.
    unsafe {
        match nodes::tag(node) {
            NodeTag::T_AppendState => plans::appended(node).iter().for_each(|&input| offer(input, sort)),
            NodeTag::T_AggState => aggregate::set_consumer(node, Some(sort)),
            _ => rows::set_sort(node, sort),
        }
    }
}
