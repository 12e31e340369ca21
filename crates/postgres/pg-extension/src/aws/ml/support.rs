//! The planner support function of the model functions, which PostgreSQL calls for every call that it plans.
//!
//! It tells the planner hook which statements to examine, so that all others cost nothing. It also keeps the planner from calling a
//! model. The planner evaluates a stable function with constant arguments for its estimates, but it never evaluates a comparison of rows.
//! So the first argument of a call without columns is made to depend on such a comparison.
//!
//! Source: clauses.c (`simplify_function`, `eval_const_expressions_mutator`) of PostgreSQL 15.

use std::cell::Cell;
use std::ptr::null_mut;

use super::expressions;
use crate::binding::pg_guard;
use crate::binding::pg_sys::{self, Datum, FuncExpr, FunctionCallInfo, Node, NodeTag, Oid, Pg_finfo_record};
use crate::query::node::allocate;
use crate::server::lists;
use crate::server::process_local::ProcessLocal;
use crate::sql::functions::export;
use crate::version::planner;

static PLANNED_CALLS: ProcessLocal<Cell<u64>> = ProcessLocal(Cell::new(0));

/// A number that grows whenever this process plans the call of a model.
#[inline]
pub fn planned_calls() -> u64 {
    PLANNED_CALLS.get()
}

export!(pg_finfo_borealis_aws_ml_support);

#[unsafe(no_mangle)]
#[pg_guard]
unsafe extern "C-unwind" fn borealis_aws_ml_support(information: FunctionCallInfo) -> Datum {
    // SAFETY: the argument is a request, which is cast to the type of its tag. Each model function has arguments.
    unsafe {
        let request = (*(*information).args.as_ptr()).value.cast_mut_ptr::<Node>();
        if (*request).type_ != NodeTag::T_SupportRequestSimplify {
            return Datum::null();
        }
        PLANNED_CALLS.set(PLANNED_CALLS.get() + 1);
        let call = *(*request.cast::<pg_sys::SupportRequestSimplify>()).fcall;
        let mut arguments = lists::pointers::<Node>(call.args);
        // A column in a branch does not count, because an estimate may drop the branch. A record is never estimated.
        let is_variable = |node: *mut Node| matches!((*node).type_, NodeTag::T_Var | NodeTag::T_RowCompareExpr);
        if call.funcresulttype == pg_sys::RECORDOID || expressions::always_evaluates(call.args.cast(), &is_variable) {
            return Datum::null();
        }
        arguments[0] = unfoldable(arguments[0]);
        let args = lists::from_pointers(arguments);
        allocate(FuncExpr { args, ..call }).into()
    }
}

/// `CASE WHEN ROW(0) < ROW(1) THEN value END`.
///
/// # Safety
/// `value` must be an expression.
unsafe fn unfoldable(value: *mut Node) -> *mut Node {
    // SAFETY: see above. The operator belongs to the family, and compares values of the constants' type.
    unsafe {
        let oid_list = |oid| pg_sys::lappend_oid(null_mut(), oid);
        let row = |number: i32| {
            lists::from_pointers([pg_sys::makeConst(
                pg_sys::INT4OID,
                -1,
                Oid::INVALID,
                4,
                number.into(),
                false,
                true,
            )])
        };
        let tagged = |type_| pg_sys::Expr { type_ };
        let comparison = allocate(pg_sys::RowCompareExpr {
            opnos: oid_list(Oid::from_u32(pg_sys::Int4LessOperator)),
            opfamilies: oid_list(pg_sys::INTEGER_BTREE_FAM_OID),
            inputcollids: oid_list(Oid::INVALID),
            largs: row(0),
            rargs: row(1),
            ..planner::row_is_less()
        });
        let branch = allocate(pg_sys::CaseWhen {
            xpr: tagged(NodeTag::T_CaseWhen),
            expr: comparison.cast(),
            result: value.cast(),
            location: -1,
        });
        let (casetype, casecollid) = (pg_sys::exprType(value), pg_sys::exprCollation(value));
        let case = pg_sys::CaseExpr {
            xpr: tagged(NodeTag::T_CaseExpr),
            casetype,
            casecollid,
            arg: null_mut(),
            args: lists::from_pointers([branch]),
            defresult: pg_sys::makeNullConst(casetype, -1, casecollid).cast(),
            location: -1,
        };
        allocate(case).cast()
    }
}
