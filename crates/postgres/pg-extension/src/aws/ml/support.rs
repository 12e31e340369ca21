//! The planner support function of the model functions, which PostgreSQL calls for every call that it plans.
//!
//! It tells the planner hook which statements to examine, so that all others cost nothing. It also keeps the planner from calling a
//! model. The planner evaluates a stable function with constant arguments for its estimates, but it never takes a cast to a domain with
//! a constraint for a constant. So the first argument of a call without columns gets such a cast.
//!
//! Source: clauses.c (`simplify_function`, `eval_const_expressions_mutator`) of PostgreSQL 15.

use std::cell::Cell;

use pgrx::pg_guard;
use pgrx::pg_sys::{self, CoerceToDomain, Datum, FuncExpr, FunctionCallInfo, Node, NodeTag, Oid, Pg_finfo_record};

use super::expressions;
use crate::query::node::allocate;
use crate::server::lists;
use crate::server::process_local::ProcessLocal;
use crate::sql::functions::export;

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
    // SAFETY: the argument is a request, which is cast to the type of its tag. Each model function takes a `varchar` first.
    unsafe {
        let request = (*(*information).args.as_ptr()).value.cast_mut_ptr::<Node>();
        if (*request).type_ != NodeTag::T_SupportRequestSimplify {
            return Datum::null();
        }
        PLANNED_CALLS.set(PLANNED_CALLS.get() + 1);
        let call = *(*request.cast::<pg_sys::SupportRequestSimplify>()).fcall;
        let mut arguments = lists::pointers::<Node>(call.args);
        // A column in a branch does not count, because an estimate may drop the branch.
        let is_variable = |node: *mut Node| matches!((*node).type_, NodeTag::T_Var | NodeTag::T_CoerceToDomain);
        if expressions::always_evaluates(call.args.cast(), &is_variable) {
            return Datum::null();
        }
        let cast = CoerceToDomain {
            xpr: pg_sys::Expr {
                type_: NodeTag::T_CoerceToDomain,
            },
            arg: arguments[0].cast(),
            resulttype: domain_beside((*(*information).flinfo).fn_oid),
            resulttypmod: -1,
            resultcollid: pg_sys::exprCollation(arguments[0]),
            coercionformat: pg_sys::CoercionForm::COERCE_IMPLICIT_CAST,
            location: -1,
        };
        arguments[0] = allocate(cast).cast();
        let args = lists::from_pointers(arguments);
        allocate(FuncExpr { args, ..call }).into()
    }
}

/// The domain of `ml.sql`. Unlike a lookup by name, this needs no privilege on the schema.
fn domain_beside(function: Oid) -> Oid {
    // SAFETY: the planner runs in a transaction, and the keys of this cache are a name and a schema.
    unsafe {
        pg_sys::GetSysCacheOid(
            pg_sys::SysCacheIdentifier::TYPENAMENSP as i32,
            pg_sys::Anum_pg_type_oid as i16,
            c"_at_execution".as_ptr().into(),
            pg_sys::get_func_namespace(function).into(),
            Datum::null(),
            Datum::null(),
        )
    }
}
