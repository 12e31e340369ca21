//! Whether a plan may compute rows before they are needed, or that are never needed.
//!
//! It may if computing a row can neither fail nor change anything, whatever the data. Everything unknown counts as harmful.

use std::ffi::c_void;

use crate::binding::pg_guard;
use crate::binding::pg_sys::{self, List, Node, NodeTag, Plan, PlannedStmt};

/// Whether a node has returned a row since it was last rescanned.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Start {
    Done,
    /// It is on the inner side of a join, so a later row may start it.
    Pending,
}

/// Whether every row of `plan` after its first one is harmless.
///
/// # Safety
/// The plan must be part of the statement.
pub unsafe fn may_run_ahead(statement: *mut PlannedStmt, plan: *mut Plan) -> bool {
    // SAFETY: see above, and a plain variable. A serializable transaction would lock the rows that it reads in vain.
    unsafe { pg_sys::XactIsoLevel != pg_sys::XACT_SERIALIZABLE as i32 && is_harmless(statement, plan, Start::Done) }
}

unsafe fn is_harmless(statement: *mut PlannedStmt, node: *mut Plan, start: Start) -> bool {
    // SAFETY: a node's tag tells its type, and which children it has.
    unsafe {
        pg_sys::check_stack_depth();
        let plan = &*node;
        let are_harmless = |lists: &[*mut List]| !lists.iter().any(|list| has_harm(list.cast(), statement.cast()));
        let is_outer_harmless = || is_harmless(statement, plan.lefttree, start);
        let is_own_work_harmless = match plan.type_ {
            NodeTag::T_SeqScan => true,
            NodeTag::T_IndexScan => {
                let scan = &*node.cast::<pg_sys::IndexScan>();
                scan.indexorderby.is_null() && are_harmless(&[scan.indexqualorig])
            }
            NodeTag::T_IndexOnlyScan => {
                let scan = &*node.cast::<pg_sys::IndexOnlyScan>();
                scan.indexorderby.is_null() && are_harmless(&[scan.indexqual, scan.recheckqual])
            }
            NodeTag::T_BitmapHeapScan => {
                start == Start::Done && are_harmless(&[(*node.cast::<pg_sys::BitmapHeapScan>()).bitmapqualorig])
            }
            NodeTag::T_ValuesScan => are_harmless(&[(*node.cast::<pg_sys::ValuesScan>()).values_lists]),
            // These have all their input before they return a row.
            NodeTag::T_Sort | NodeTag::T_FunctionScan => start == Start::Done,
            NodeTag::T_Agg => {
                let aggregate = &*node.cast::<pg_sys::Agg>();
                start == Start::Done && aggregate.aggstrategy == pg_sys::AggStrategy::AGG_HASHED
            }
            NodeTag::T_Material => is_outer_harmless(),
            NodeTag::T_Memoize => are_harmless(&[(*node.cast::<pg_sys::Memoize>()).param_exprs]) && is_outer_harmless(),
            NodeTag::T_NestLoop => {
                are_harmless(&[(*node.cast::<pg_sys::NestLoop>()).join.joinqual])
                    && is_outer_harmless()
                    && is_harmless(statement, plan.righttree, Start::Pending)
            }
            NodeTag::T_HashJoin => {
                let join = &*node.cast::<pg_sys::HashJoin>();
                start == Start::Done && are_harmless(&[join.join.joinqual, join.hashclauses]) && is_outer_harmless()
            }
            _ => false,
        };
        is_own_work_harmless && are_harmless(&[plan.targetlist, plan.qual])
    }
}

/// A leakproof function has no side effect, and raises no error that depends on its arguments.
#[pg_guard]
unsafe extern "C-unwind" fn has_harm(node: *mut Node, statement: *mut c_void) -> bool {
    // SAFETY: the walker passes expressions, and the statement of `is_harmless`.
    unsafe {
        let Some(tag) = node.as_ref().map(|node| node.type_) else {
            return false;
        };
        let is_harmless = match tag {
            NodeTag::T_List | NodeTag::T_TargetEntry | NodeTag::T_Var | NodeTag::T_Const => true,
            NodeTag::T_RelabelType | NodeTag::T_BoolExpr | NodeTag::T_NullTest | NodeTag::T_BooleanTest => true,
            // Any other parameter may run a subquery at its first use.
            NodeTag::T_Param => {
                (*node.cast::<pg_sys::Param>()).paramkind == pg_sys::ParamKind::PARAM_EXTERN
                    || (*statement.cast::<PlannedStmt>()).subplans.is_null()
            }
            NodeTag::T_OpExpr => pg_sys::get_func_leakproof((*node.cast::<pg_sys::OpExpr>()).opfuncid),
            NodeTag::T_FuncExpr => pg_sys::get_func_leakproof((*node.cast::<pg_sys::FuncExpr>()).funcid),
            NodeTag::T_ScalarArrayOpExpr => {
                pg_sys::get_func_leakproof((*node.cast::<pg_sys::ScalarArrayOpExpr>()).opfuncid)
            }
            _ => false,
        };
        !is_harmless || pg_sys::expression_tree_walker(node, Some(has_harm), statement)
    }
}
