//! Subexpressions that have one value during a scan, such as `$1` or `now() - interval '1 day'`.
//!
//! PostgreSQL evaluates one only when a row reaches it, so evaluating it in advance must have no visible effect. Only harmless
//! built-in functions are called. If one fails, PostgreSQL's executor does the scan, and raises the error if and when it is due.
//! A subquery is never run here: the scan hands pages back until PostgreSQL's executor has run it.

use super::tree::{Kind, Tree};
use super::{functions, values};
use crate::binding::pg_sys::{self, Datum, EState, ParamKind};
use crate::binding::{self, ErrorReport, PgSqlErrorCode, pg_guard_ffi_boundary};

const DEPTH_MAX: usize = 16;

/// An expression that may be evaluated in advance.
pub struct Constant<'a> {
    tree: Tree<'a>,
    executor_parameters: Vec<usize>,
}

impl<'a> Constant<'a> {
    pub fn of(tree: Tree<'a>) -> Option<Self> {
        let mut constant = Constant {
            tree,
            executor_parameters: Vec::new(),
        };
        constant.accept(tree, 0).then_some(constant)
    }

    fn accept(&mut self, tree: Tree, depth: usize) -> bool {
        let has_harmless_text_form = |tree: Tree| match tree.base_type() {
            pg_sys::INTERVALOID => true,
            of => values::of_base_type(of).is_some() && !values::is_enum(of),
        };
        let operands = match tree.kind() {
            Kind::Const(_) | Kind::CurrentTime => return true,
            Kind::Param(parameter) if parameter.paramkind == ParamKind::PARAM_EXEC => {
                self.executor_parameters.push(parameter.paramid as usize);
                return true;
            }
            Kind::Param(parameter) => return parameter.paramkind == ParamKind::PARAM_EXTERN,
            Kind::Call(call) | Kind::NullIf(call) if functions::is_harmless(call.function) => call.arguments,
            Kind::ViaText(operand) if has_harmless_text_form(operand) && has_harmless_text_form(tree) => vec![operand],
            Kind::Relabel(operand) | Kind::NullTest(_, operand) => vec![operand],
            Kind::Array(operands) | Kind::Coalesce(operands) => operands,
            _ => return false,
        };
        depth < DEPTH_MAX && operands.into_iter().all(|operand| self.accept(operand, depth + 1))
    }

    /// Passes the expression's datum, or `None` for NULL, to `copy`. The datum is freed afterwards.
    ///
    /// # Safety
    /// The expression must belong to a plan node of this execution that is running.
    pub unsafe fn evaluate<T>(
        &self,
        execution: *mut EState,
        copy: impl FnOnce(Option<Datum>) -> Option<T>,
    ) -> Option<T> {
        // SAFETY: see above. The errors that are caught leave nothing behind but memory in the context, so they need no rollback.
        unsafe {
            let awaits_subquery = |&number| !(*(*execution).es_param_exec_vals.add(number)).execPlan.is_null();
            if self.executor_parameters.iter().any(awaits_subquery) {
                return None;
            }
            let context = pg_sys::CreateExprContext(execution);
            let previous = pg_sys::MemoryContextSwitchTo((*context).ecxt_per_tuple_memory);
            let state = pg_sys::ExecInitExprWithParams(self.tree.as_ptr(), (*execution).es_param_list_info);
            let evaluate = (*state).evalfunc.expect("an initialized expression has a function");
            let mut is_null = false;
            let datum = match binding::catch(|| pg_guard_ffi_boundary(|| evaluate(state, context, &mut is_null))) {
                Ok(datum) => Some((!is_null).then_some(datum)),
                Err(error) if rejects_arguments(&error) => None,
                Err(error) => error.raise(),
            };
            let copied = datum.and_then(copy);
            pg_sys::MemoryContextSwitchTo(previous);
            pg_sys::FreeExprContext(context, true);
            copied
        }
    }
}

/// Whether an error is about the expression, unlike a cancellation or a lack of memory.
fn rejects_arguments(error: &ErrorReport) -> bool {
    use PgSqlErrorCode::*;

    let classes = [
        ERRCODE_DATA_EXCEPTION,
        ERRCODE_FEATURE_NOT_SUPPORTED,
        ERRCODE_SYNTAX_ERROR_OR_ACCESS_RULE_VIOLATION,
        ERRCODE_PROGRAM_LIMIT_EXCEEDED,
    ];
    // PL/pgSQL reports a field of an unassigned record with this code.
    error.has_code(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE)
        || classes.into_iter().any(|class| error.is_in_class(class))
}
