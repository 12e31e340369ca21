//! Which of a scan's conditions the evaluator takes.
//!
//! Invariant: a condition that could fail or have an effect sees exactly the rows that it sees in a sequential scan.

use crate::binding::pg_sys::{self, Index, List, Node, NodeTag, RestrictInfo};
use crate::query::translate::{self, Obstacle, Stage};
use crate::server::{lists, nodes};

/// The conditions that are tested for each row. The planner tests the others once, above the scan.
///
/// # Safety
/// `restrictions` must be a list of `RestrictInfo`.
pub unsafe fn per_row<'a>(restrictions: *mut List) -> Vec<&'a RestrictInfo> {
    // SAFETY: the caller vouches for the list.
    unsafe {
        let all = lists::pointers::<RestrictInfo>(restrictions).into_iter();
        all.map(|condition| &*condition)
            .filter(|condition| !condition.pseudoconstant)
            .collect()
    }
}

/// The positions of the conditions that the evaluator takes.
///
/// # Safety
/// The conditions must be those of the relation `relid`, in their order of execution.
pub unsafe fn evaluated(conditions: &[&RestrictInfo], relid: Index) -> Vec<usize> {
    let mut positions = Vec::new();
    let mut passed_level = None;
    for (position, condition) in conditions.iter().enumerate() {
        // `EXPLAIN ANALYZE` shows why pages were handed back, so no condition may overtake a row security policy.
        if passed_level.is_some_and(|level| level != condition.security_level) {
            break;
        }
        // SAFETY: the clause is a planned expression.
        unsafe {
            if translate::is_supported(condition.clause.cast(), relid) {
                positions.push(position);
            } else if is_harmless(condition.clause.cast(), &[]) {
                passed_level = Some(condition.security_level);
            } else {
                break;
            }
        }
    }
    positions
}

/// Why a condition is not among those.
///
/// # Safety
/// The condition must be one of the relation `relid`.
pub unsafe fn obstacle(condition: &RestrictInfo, relid: Index) -> Obstacle {
    // SAFETY: see above.
    let translated = unsafe { Stage::Planning(relid).value(condition.clause.cast()) };
    translated.err().unwrap_or(Obstacle::Other(
        "an earlier condition that PostgreSQL evaluates has to come first",
    ))
}

/// Whether an expression can neither fail nor have an effect, so that it may be evaluated for more or fewer rows.
/// Reading one of the executor's parameters may run an InitPlan, unless it is among those that a nested loop sets.
///
/// # Safety
/// `node` must be a planned expression, a target entry, or a list of those.
pub unsafe fn is_harmless(node: *mut Node, loop_parameters: &[i32]) -> bool {
    // SAFETY: each node is cast to the type that its tag names.
    unsafe {
        pg_sys::check_stack_depth();
        let is_harmless_call = |operator, arguments: *mut List| {
            let function = pg_sys::get_opcode(operator);
            pg_sys::get_func_leakproof(function)
                && pg_sys::func_volatile(function) as u8 != pg_sys::PROVOLATILE_VOLATILE
                && is_harmless(arguments.cast(), loop_parameters)
        };
        match node.as_ref().map_or(NodeTag::T_List, |node| node.type_) {
            NodeTag::T_Var | NodeTag::T_Const => true,
            NodeTag::T_Param => {
                let parameter = &*nodes::cast::<pg_sys::Param>(node);
                parameter.paramkind == pg_sys::ParamKind::PARAM_EXTERN || loop_parameters.contains(&parameter.paramid)
            }
            NodeTag::T_List => lists::pointers(node.cast())
                .into_iter()
                .all(|element| is_harmless(element, loop_parameters)),
            NodeTag::T_TargetEntry => {
                is_harmless((*nodes::cast::<pg_sys::TargetEntry>(node)).expr.cast(), loop_parameters)
            }
            NodeTag::T_RelabelType => {
                is_harmless((*nodes::cast::<pg_sys::RelabelType>(node)).arg.cast(), loop_parameters)
            }
            NodeTag::T_NullTest => is_harmless((*nodes::cast::<pg_sys::NullTest>(node)).arg.cast(), loop_parameters),
            NodeTag::T_BoolExpr => is_harmless((*nodes::cast::<pg_sys::BoolExpr>(node)).args.cast(), loop_parameters),
            NodeTag::T_OpExpr => {
                let call = &*nodes::cast::<pg_sys::OpExpr>(node);
                is_harmless_call(call.opno, call.args)
            }
            NodeTag::T_ScalarArrayOpExpr => {
                let call = &*nodes::cast::<pg_sys::ScalarArrayOpExpr>(node);
                is_harmless_call(call.opno, call.args)
            }
            _ => false,
        }
    }
}
