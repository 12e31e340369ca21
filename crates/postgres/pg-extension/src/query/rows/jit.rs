//! Keeps a scan of rows from triggering JIT compilation, which takes time in every worker and cannot speed up the evaluator.

use pgrx::pg_sys::{self, Cost, NodeTag, Plan, PlannedStmt};

use crate::query::conditions;
use crate::query::rows::path;
use crate::server::lists;

/// The share of such a scan's cost that does not count. With the rest, a very large scan is still compiled for its handed-back pages.
const IGNORED_SHARE: f64 = 0.75;

/// Applies the thresholds of `standard_planner` again, to the cost that remains.
///
/// # Safety
/// The planner must just have returned the statement.
pub unsafe fn reconsider(statement: &mut PlannedStmt) {
    // SAFETY: the statement has a plan, and the settings are plain variables of this process.
    unsafe {
        let ignored = IGNORED_SHARE * evaluated_cost(statement.planTree);
        let remaining = (*statement.planTree).total_cost - ignored;
        for (threshold, flags) in [
            (pg_sys::jit_above_cost, u32::MAX),
            (pg_sys::jit_optimize_above_cost, pg_sys::PGJIT_OPT3),
            (pg_sys::jit_inline_above_cost, pg_sys::PGJIT_INLINE),
        ] {
            if 0.0 < ignored && remaining <= threshold {
                statement.jitFlags &= !flags.cast_signed();
            }
        }
    }
}

/// The part of a plan's cost that belongs to scans which leave no expression to PostgreSQL.
unsafe fn evaluated_cost(plan: *mut Plan) -> Cost {
    // SAFETY: the plan is cast to the type of its tag, and only children that exist are visited.
    unsafe {
        pg_sys::check_stack_depth();
        if path::evaluates_all_conditions(plan) && conditions::is_harmless((*plan).targetlist.cast(), &[]) {
            return (*plan).total_cost;
        }
        let mut children = match (*plan).type_ {
            NodeTag::T_Append => lists::pointers((*plan.cast::<pg_sys::Append>()).appendplans),
            NodeTag::T_SubqueryScan => vec![(*plan.cast::<pg_sys::SubqueryScan>()).subplan],
            _ => vec![(*plan).lefttree, (*plan).righttree],
        };
        children.retain(|child| !child.is_null());
        let total: Cost = children.iter().map(|&child| (*child).total_cost).sum();
        let evaluated: Cost = children.iter().map(|&child| evaluated_cost(child)).sum();
        // A Limit node pays for only a part of its child.
        match (*plan).total_cost < total {
            true => evaluated * (*plan).total_cost / total,
            false => evaluated,
        }
    }
}
