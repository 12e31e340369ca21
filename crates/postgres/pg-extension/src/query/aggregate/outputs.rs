//! Translation of grouping keys and aggregates.

use pg_scan::config::{GROUPS_BYTES_MAX, GROUPS_MAX};
use pg_scan::outcome::{Group, State};
use pg_scan::program::{Aggregate, Expression, Function, Operator, Output, Program};
use pg_scan::value::{Type, Value};

use super::datums::{self, StateForm};
use crate::binding::pg_sys::{self, Aggref, Datum, Node, NodeTag, TargetEntry};
use crate::query::translate::{self, Stage, boolean, null, when};
use crate::server::lists;

/// The columns of a partial aggregation: first the keys, then the aggregates.
#[derive(Default)]
pub struct Outputs {
    keys: Vec<(Expression, Type)>,
    aggregates: Vec<(Aggregate, StateForm)>,
}

impl Outputs {
    /// # Safety
    /// The columns must be expressions of the scan that is at this stage.
    pub unsafe fn translate(columns: impl IntoIterator<Item = *mut Node>, stage: Stage) -> Option<Outputs> {
        let mut outputs = Outputs::default();
        for column in columns {
            // SAFETY: see above. The tag names the node's type.
            unsafe {
                if (*column).type_ == NodeTag::T_Aggref {
                    outputs.aggregates.push(aggregate(&*column.cast(), stage)?);
                } else {
                    outputs
                        .keys
                        .push((stage.value(column)?, translate::type_of(pg_sys::exprType(column))?));
                }
            }
        }
        Some(outputs)
    }

    /// # Safety
    /// The conditions must be a list of expressions of the scan that is at this stage, and the table must be open.
    pub unsafe fn program(
        &self,
        table: pg_sys::Relation,
        conditions: *mut pg_sys::List,
        stage: Stage,
    ) -> Option<Program> {
        let output = Output::Groups {
            keys: self.keys.iter().map(|(key, _)| key.clone()).collect(),
            aggregates: self.aggregates.iter().map(|(aggregate, _)| aggregate.clone()).collect(),
        };
        // SAFETY: see above.
        unsafe {
            let conditions = lists::pointers(conditions)
                .into_iter()
                .map(|condition| stage.value(condition));
            Some(Program {
                conditions: conditions.collect::<Option<_>>()?,
                columns: translate::columns((*table).rd_att),
                join_keys: Vec::new(),
                output,
            })
        }
    }

    /// A group's datums in the current memory context. `None` stands for NULL.
    pub fn datums(&self, group: &Group) -> impl Iterator<Item = Option<Datum>> {
        assert_eq!(
            (group.keys.len(), group.states.len()),
            (self.keys.len(), self.aggregates.len())
        );
        let keys = group
            .keys
            .iter()
            .zip(&self.keys)
            .map(|(key, (_, of))| datums::value(key, *of));
        keys.chain(
            group
                .states
                .iter()
                .zip(&self.aggregates)
                .map(|(state, (_, form))| datums::state(state, *form)),
        )
    }

    /// Whether a result depends on the order in which the rows are added.
    pub fn sums_floats(&self) -> bool {
        self.aggregates.iter().any(|(aggregate, form)| {
            aggregate.function == Function::Sum && matches!(form, StateForm::Plain(_) | StateForm::FloatAverage)
        })
    }

    /// For each key, the number of values that its form allows. The planner expects as many values of `id % 10` as of `id`.
    pub fn key_values_max(&self) -> impl Iterator<Item = Option<f64>> {
        self.keys.iter().map(|(key, _)| values_max(key))
    }

    /// About how many groups the evaluator holds, if a row of these columns has this width.
    pub fn groups_capacity(&self, width_bytes: usize) -> f64 {
        let group_bytes =
            width_bytes.max(size_of::<Value>() * self.keys.len() + size_of::<State>() * self.aggregates.len());
        GROUPS_MAX.min(GROUPS_BYTES_MAX / group_bytes) as f64
    }
}

fn values_max(key: &Expression) -> Option<f64> {
    match key {
        Expression::Constant(..) => Some(1.0),
        Expression::Arithmetic(Operator::Modulo, _, divisor) => match **divisor {
            Expression::Constant(Value::Integer(divisor), _) => Some((divisor as f64).abs().max(1.0)),
            _ => None,
        },
        Expression::Case(arms, otherwise) => arms
            .iter()
            .map(|(_, result)| result)
            .chain([&**otherwise])
            .map(values_max)
            .sum(),
        _ => None,
    }
}

/// # Safety
/// The call must be an expression of the scan that is at this stage.
unsafe fn aggregate(call: &Aggref, stage: Stage) -> Option<(Aggregate, StateForm)> {
    // SAFETY: see above. An aggregate's arguments are target entries.
    unsafe {
        let input = lists::pointers::<TargetEntry>(call.args)
            .first()
            .map(|&entry| (*entry).expr.cast::<Node>());
        let (function, form, mut argument, of) = match call.aggfnoid.to_u32() {
            pg_sys::F_COUNT_ => (Function::Count, StateForm::Count, boolean(true), Type::Bool),
            pg_sys::F_COUNT_ANY => {
                let presence = when(stage.null_test(input?)?, null(Type::Bool), boolean(true));
                (Function::Count, StateForm::Count, presence, Type::Bool)
            }
            function => {
                let of = translate::type_of(pg_sys::exprType(input?))?;
                if of == Type::Text && !translate::orders_by_bytes(call.inputcollid) {
                    return None;
                }
                let (function, form) = built_in(function, of, pg_sys::exprTypmod(input?))?;
                let (argument, of) = converted_input(stage.value(input?)?, of, form);
                (function, form, argument, of)
            }
        };
        if !call.aggfilter.is_null() {
            argument = when(stage.value(call.aggfilter.cast())?, argument, null(of));
        }
        Some((Aggregate { function, argument }, form))
    }
}

fn built_in(function: u32, input: Type, type_modifier: i32) -> Option<(Function, StateForm)> {
    use pg_sys::*;
    Some(match function {
        F_SUM_INT2 | F_SUM_INT4 => (Function::Sum, StateForm::IntegerSum),
        F_AVG_INT2 | F_AVG_INT4 => (Function::Sum, StateForm::IntegerAverage),
        F_SUM_INT8 | F_AVG_INT8 => (Function::Sum, StateForm::BigintSum),
        F_SUM_NUMERIC | F_AVG_NUMERIC => (Function::Sum, StateForm::NumericSum),
        F_SUM_FLOAT4 | F_SUM_FLOAT8 => (Function::Sum, StateForm::Plain(input)),
        F_AVG_FLOAT4 | F_AVG_FLOAT8 => (Function::Sum, StateForm::FloatAverage),
        F_MIN_INT2 | F_MIN_INT4 | F_MIN_INT8 | F_MIN_FLOAT4 | F_MIN_FLOAT8 | F_MIN_NUMERIC | F_MIN_DATE
        | F_MIN_TIMESTAMP | F_MIN_TIMESTAMPTZ | F_MIN_TEXT | F_BOOL_AND | F_EVERY => {
            (Function::Min, StateForm::Plain(input))
        }
        F_MAX_INT2 | F_MAX_INT4 | F_MAX_INT8 | F_MAX_FLOAT4 | F_MAX_FLOAT8 | F_MAX_NUMERIC | F_MAX_DATE
        | F_MAX_TIMESTAMP | F_MAX_TIMESTAMPTZ | F_MAX_TEXT | F_BOOL_OR => (Function::Max, StateForm::Plain(input)),
        F_MIN_BPCHAR if 0 <= type_modifier => (Function::Min, StateForm::Padded(type_modifier)),
        F_MAX_BPCHAR if 0 <= type_modifier => (Function::Max, StateForm::Padded(type_modifier)),
        _ => return None,
    })
}

/// What the evaluator aggregates in order to produce a state of this form.
fn converted_input(input: Expression, of: Type, form: StateForm) -> (Expression, Type) {
    match (form, of) {
        (StateForm::Padded(_), _) => (Expression::TrimPadding(input.into()), of),
        (StateForm::FloatAverage, Type::Float4) => (Expression::Cast(input.into(), Type::Float8), Type::Float8),
        _ => (input, of),
    }
}
