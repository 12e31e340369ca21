//! Translation of grouping keys and aggregates.

use pg_scan::groups::{Field, Fold, Record, Shape, State};
use pg_scan::program::{Aggregate, Expression, Function, Output, Program};
use pg_scan::value::Type;

use super::datums::{self, StateForm};
use super::target;
use crate::binding::pg_sys::{self, Aggref, Datum, Node, NodeTag, TargetEntry};
use crate::query::translate::{self, Obstacle, Stage, boolean, null, when};
use crate::server::{lists, nodes};

/// The columns of a partial aggregation, and the keys and states from which they are made.
#[derive(Default)]
pub struct Outputs {
    keys: Vec<(*mut Node, Type)>,
    /// An aggregate, or a column of which any value of a group is wanted. `sum` and `avg` of one argument share their state.
    states: Vec<(*mut Node, Fold)>,
    columns: Vec<Source>,
}

#[derive(Clone, Copy)]
enum Source {
    Key(usize),
    State(usize, StateForm),
}

impl Outputs {
    /// See [`target::Partial::coarser_keys`].
    ///
    /// # Safety
    /// The expressions must outlive the result, and a transaction must be open.
    pub unsafe fn new(columns: &[*mut Node], coarser_keys: &[*mut Node]) -> Result<Outputs, Obstacle> {
        let mut outputs = Outputs::default();
        // SAFETY: see above. The tag names a node's type.
        unsafe {
            let represented = target::columns(coarser_keys.iter().copied());
            for &column in columns {
                let source = if nodes::tag(column) == NodeTag::T_Aggref {
                    let (fold, form) = resolve(&*column.cast())?;
                    Source::State(outputs.add_state(column, fold), form)
                } else if target::contains(&represented, column) {
                    let (function, data_type) = (Function::Min, type_of(column)?);
                    Source::State(
                        outputs.add_state(column, Fold { function, data_type }),
                        StateForm::Plain(data_type),
                    )
                } else {
                    outputs.keys.push((column, type_of(column)?));
                    Source::Key(outputs.keys.len() - 1)
                };
                outputs.columns.push(source);
            }
            for &key in coarser_keys {
                outputs.keys.push((key, type_of(key)?));
            }
        }
        Ok(outputs)
    }

    unsafe fn add_state(&mut self, node: *mut Node, fold: Fold) -> usize {
        // SAFETY: only an aggregate has a sum.
        let inputs = |call: *mut Node| unsafe {
            [
                (*call.cast::<Aggref>()).args as _,
                (*call.cast::<Aggref>()).aggfilter as _,
            ]
        };
        let shares = |&(other, known): &(*mut Node, Fold)| {
            // SAFETY: the nodes are valid or null.
            let is_equal = |(one, other): (*const _, *const _)| unsafe { pg_sys::equal(one, other) };
            known == fold && fold.function == Function::Sum && std::iter::zip(inputs(node), inputs(other)).all(is_equal)
        };
        self.states.iter().position(shares).unwrap_or_else(|| {
            self.states.push((node, fold));
            self.states.len() - 1
        })
    }

    /// The shape of the evaluator's groups, if it has these further keys.
    pub fn shape(&self, further_keys: impl IntoIterator<Item = Type>) -> Shape {
        let keys = self.keys.iter().map(|(_, of)| *of).chain(further_keys);
        Shape::new(keys.collect(), self.states.iter().map(|(_, fold)| *fold))
    }

    /// The expressions by which the evaluator groups.
    pub fn keys(&self) -> impl Iterator<Item = *mut Node> {
        self.keys.iter().map(|(key, _)| *key)
    }

    /// The position of a column's state.
    pub fn state_index(&self, column: usize) -> Option<usize> {
        match *self.columns.get(column)? {
            Source::State(index, _) => Some(index),
            Source::Key(_) => None,
        }
    }

    /// Whether a result depends on the order in which the rows are added.
    pub fn sums_floats(&self) -> bool {
        let is_float = |fold: &Fold| matches!(fold.data_type, Type::Float4 | Type::Float8);
        self.states
            .iter()
            .any(|(_, fold)| fold.function == Function::Sum && is_float(fold))
    }

    /// # Safety
    /// The columns and the conditions must be expressions of the scan that is at this stage, and the table must be open.
    pub unsafe fn program(
        &self,
        table: pg_sys::Relation,
        conditions: *mut pg_sys::List,
        stage: Stage,
    ) -> Result<Program, Obstacle> {
        // SAFETY: see above.
        unsafe {
            let aggregate = |&(node, fold): &(*mut Node, Fold)| {
                let argument = match nodes::tag(node) {
                    NodeTag::T_Aggref => argument(&*node.cast(), fold, stage)?,
                    _ => stage.value(node)?,
                };
                let function = fold.function;
                Ok(Aggregate { function, argument })
            };
            let conditions = lists::pointers(conditions).into_iter();
            Ok(Program {
                conditions: conditions
                    .map(|condition| stage.value(condition))
                    .collect::<Result<_, _>>()?,
                columns: translate::columns((*table).rd_att),
                join_keys: Vec::new(),
                bound: None,
                output: Output::Groups {
                    keys: self.keys().map(|key| stage.value(key)).collect::<Result<_, _>>()?,
                    aggregates: self.states.iter().map(aggregate).collect::<Result<_, _>>()?,
                },
            })
        }
    }

    /// Passes a group's datums in the current memory context to `store`. `None` stands for NULL. The record may begin with states that
    /// belong to no column.
    #[inline]
    pub fn datums(&self, record: Record<'_>, skipped_count: usize, mut store: impl FnMut(usize, Option<Datum>)) {
        let (mut fields, mut states) = (record.fields(), record.states().skip(skipped_count));
        let mut read_count = 0;
        for (at, column) in self.columns.iter().enumerate() {
            store(
                at,
                match *column {
                    Source::Key(index) => datums::value(fields.next().unwrap_or(Field::Null), self.keys[index].1),
                    Source::State(index, form) => {
                        let state: Option<State> = match index == read_count {
                            true => states.next().inspect(|_| read_count += 1),
                            false => record.states().nth(skipped_count + index),
                        };
                        datums::state(state.expect("the record has the states of its shape"), form)
                    }
                },
            );
        }
    }
}

/// # Safety
/// The node must be an expression, and a transaction must be open.
pub unsafe fn type_of(node: *mut Node) -> Result<Type, Obstacle> {
    // SAFETY: see above.
    unsafe { translate::type_of(pg_sys::exprType(node)).ok_or_else(|| Obstacle::Type(pg_sys::exprType(node))) }
}

/// An aggregate's first argument.
pub unsafe fn input(call: &Aggref) -> Option<*mut Node> {
    // SAFETY: an aggregate's arguments are target entries.
    unsafe {
        lists::pointers::<TargetEntry>(call.args)
            .first()
            .map(|&entry| (*entry).expr.cast())
    }
}

/// What the evaluator computes for an aggregate.
unsafe fn resolve(call: &Aggref) -> Result<(Fold, StateForm), Obstacle> {
    if !call.aggorder.is_null() {
        return Err(Obstacle::Other("an aggregate has ORDER BY"));
    }
    // SAFETY: the callers vouch for the call.
    unsafe {
        let unknown = Obstacle::Function(call.aggfnoid);
        if matches!(call.aggfnoid.to_u32(), pg_sys::F_COUNT_ | pg_sys::F_COUNT_ANY) {
            return Ok((Fold::COUNT, StateForm::Count));
        }
        let input = input(call).ok_or(unknown)?;
        let of = type_of(input).or(Err(unknown))?;
        let (function, form) = built_in(call.aggfnoid.to_u32(), of, pg_sys::exprTypmod(input)).ok_or(unknown)?;
        if of == Type::Text && !translate::orders_by_bytes(call.inputcollid) {
            return Err(Obstacle::Collation(call.inputcollid));
        }
        let data_type = if matches!(form, StateForm::FloatAverage) {
            Type::Float8
        } else {
            of
        };
        Ok((Fold { function, data_type }, form))
    }
}

/// What the evaluator aggregates in order to produce an aggregate's state.
unsafe fn argument(call: &Aggref, fold: Fold, stage: Stage) -> Result<Expression, Obstacle> {
    // SAFETY: the callers vouch for the call.
    unsafe {
        let argument = match (input(call), call.aggfnoid.to_u32()) {
            (None, _) => boolean(true),
            (Some(input), pg_sys::F_COUNT_ANY) => when(stage.null_test(input)?, null(Type::Bool), boolean(true)),
            (Some(input), pg_sys::F_MIN_BPCHAR | pg_sys::F_MAX_BPCHAR) => {
                Expression::TrimPadding(stage.value(input)?.into())
            }
            (Some(input), pg_sys::F_AVG_FLOAT4) => Expression::Cast(stage.value(input)?.into(), Type::Float8),
            (Some(input), _) => stage.value(input)?,
        };
        Ok(match call.aggfilter.is_null() {
            true => argument,
            false => when(stage.value(call.aggfilter.cast())?, argument, null(fold.data_type)),
        })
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
