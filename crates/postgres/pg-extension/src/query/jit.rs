//! Keeps evaluated scans from triggering JIT compilation, which takes time in every worker and cannot speed up the evaluator.

use crate::binding::pg_sys::{self, Cost, NodeTag, Plan, PlannedStmt};
use crate::query::{aggregate, conditions, rows};
use crate::server::{lists, nodes};

/// The share of the cost of a scan of rows that does not count. The nodes above a very large scan are thus still compiled.
const IGNORED_SHARE: f64 = 0.75;

/// Applies the thresholds of `standard_planner` again, to the cost that remains.
///
/// # Safety
/// The planner must just have returned the statement.
pub unsafe fn reconsider(statement: &mut PlannedStmt) {
    // SAFETY: the statement has a plan, and the settings are plain variables of this process.
    unsafe {
        let ignored = ignored_cost(statement.planTree, &lists::pointers(statement.subplans));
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
unsafe fn ignored_cost(plan: *mut Plan, subplans: &[*mut Plan]) -> Cost {
    // SAFETY: the plan is cast to the type of its tag, and only children that exist are visited.
    unsafe {
        pg_sys::check_stack_depth();
        if aggregate::is_plan(plan) {
            return (*plan).total_cost;
        }
        if rows::evaluates_all_conditions(plan) && conditions::is_harmless((*plan).targetlist.cast(), &[]) {
            return IGNORED_SHARE * (*plan).total_cost;
        }
        let mut children = match nodes::tag(plan) {
            NodeTag::T_Append => lists::pointers((*nodes::cast::<pg_sys::Append>(plan)).appendplans),
            NodeTag::T_SubqueryScan => vec![(*nodes::cast::<pg_sys::SubqueryScan>(plan)).subplan],
            _ => vec![(*plan).lefttree, (*plan).righttree],
        };
        let init_plans = lists::pointers::<pg_sys::SubPlan>((*plan).initPlan).into_iter();
        children.extend(init_plans.map(|init_plan| subplans[(*init_plan).plan_id as usize - 1]));
        children.retain(|child| !child.is_null());
        let total: Cost = children.iter().map(|&child| (*child).total_cost).sum();
        let evaluated: Cost = children.iter().map(|&child| ignored_cost(child, subplans)).sum();
        // A Limit node pays for only a part of its child.
        match (*plan).total_cost < total {
            true => evaluated * (*plan).total_cost / total,
            false => evaluated,
        }
    }
}
