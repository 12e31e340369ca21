//! The children of the nodes of a plan. Each function requires a valid node or list.

use crate::binding::pg_sys::{self, List, NodeTag, Plan, PlanState};
use crate::server::{lists, nodes};

/// The places in which a node refers to the plans whose rows it reads.
pub unsafe fn children(plan: *mut Plan) -> Vec<*mut *mut Plan> {
    // SAFETY: the plan is cast to the type of its tag.
    unsafe {
        let mut children = match nodes::tag(plan) {
            NodeTag::T_Append => places((*nodes::cast::<pg_sys::Append>(plan)).appendplans),
            NodeTag::T_MergeAppend => places((*nodes::cast::<pg_sys::MergeAppend>(plan)).mergeplans),
            NodeTag::T_SubqueryScan => vec![&raw mut (*nodes::cast::<pg_sys::SubqueryScan>(plan)).subplan],
            _ => vec![&raw mut (*plan).lefttree, &raw mut (*plan).righttree],
        };
        children.retain(|child| !(**child).is_null());
        children
    }
}

/// The cells of a list of plans.
pub unsafe fn places(plans: *mut List) -> Vec<*mut *mut Plan> {
    // SAFETY: a cell is a union that begins with its pointer.
    unsafe { Vec::from_iter((0..lists::cells(plans).len()).map(|index| lists::place(plans, index))) }
}

/// The inputs of an Append node that has been initialized.
pub unsafe fn appended<'a>(node: *mut PlanState) -> &'a [*mut PlanState] {
    // SAFETY: the array has as many inputs as the node says. `palloc` returns no null, even for none.
    unsafe {
        let append = &*nodes::cast::<pg_sys::AppendState>(node);
        std::slice::from_raw_parts(append.appendplans, append.as_nplans as usize)
    }
}
