//! PostgreSQL's semantics, one row at a time. `None` means that the page must be handed back.

use std::cmp::Ordering;

use super::table::{COMPRESSED, EXTERNAL, Row};
use crate::evaluator::Evaluator;
use crate::groups;
use crate::program::{
    Call, ColumnIndex, Comparison, Encoding, Expression, Function, Operator, Output, Program, TextFunction,
};
use crate::value::Value::{Bytes, Float, Integer, Null, Numeric};
use crate::value::{Decimal, Type, Value};

pub const DAY: i64 = 86_400_000_000;

#[derive(Clone, Debug)]
pub struct Group {
    pub keys: Row,
    /// The number of each aggregate's inputs, except for a minimum or a maximum, and its value.
    pub states: Vec<(u64, Value)>,
}

/// Takes the evaluator's groups. A sum that has too many digits for one record is in several.
pub fn take_groups(evaluator: &mut Evaluator) -> Vec<Group> {
    let (records, shape) = (evaluator.take_groups(), evaluator.shape().cloned().unwrap_or_default());
    let state = |(state, (fold, _)): (groups::State, &(groups::Fold, _))| match state {
        groups::State::Count(count) | groups::State::Sum(count @ 0, _) | groups::State::FloatSum(count @ 0, _) => {
            (count, Null)
        }
        groups::State::Sum(count, sum) => (count, Numeric(sum)),
        groups::State::FloatSum(count, sum) => (count, Float(sum)),
        groups::State::Extreme(field) => (0, field.to_value(fold.data_type)),
    };
    Vec::from_iter(records.iter(&shape).map(|record| Group {
        keys: Vec::from_iter(record.fields().zip(shape.keys()).map(|(field, of)| field.to_value(*of))),
        states: Vec::from_iter(record.states().zip(shape.folds()).map(state)),
    }))
}

/// Adds a row to the groups, and returns whether it passes.
pub fn scan(program: &Program, row: &Row, groups: &mut Vec<Group>) -> Option<bool> {
    let model = Model { program, row };
    for condition in &program.conditions {
        if model.value(condition)? != Integer(1) {
            return Some(false);
        }
    }
    let Output::Groups { keys, aggregates } = &program.output else {
        return Some(true);
    };
    let keys = model.values(keys)?;
    let found = groups.iter().position(|group| {
        group
            .keys
            .iter()
            .zip(&keys)
            .all(|(left, right)| is_identical(left, right))
    });
    let index = found.unwrap_or_else(|| {
        groups.push(Group {
            keys,
            states: vec![(0, Null); aggregates.len()],
        });
        groups.len() - 1
    });
    for ((count, value), aggregate) in groups[index].states.iter_mut().zip(aggregates) {
        let input = model.value(&aggregate.argument)?;
        if input != Null {
            *count += u64::from(matches!(aggregate.function, Function::Count | Function::Sum));
            *value = advance(aggregate.function, value.clone(), input, type_of(&aggregate.argument))?;
        }
    }
    Some(true)
}

struct Model<'a> {
    program: &'a Program,
    row: &'a Row,
}

impl Model<'_> {
    fn column(&self, index: ColumnIndex) -> Option<&Value> {
        self.row
            .get(usize::from(index.0))
            .or(self.program.columns[usize::from(index.0)].missing.as_ref())
    }

    fn values<'a>(&self, expressions: impl IntoIterator<Item = &'a Expression>) -> Option<Vec<Value>> {
        expressions
            .into_iter()
            .map(|expression| self.value(expression))
            .collect()
    }

    fn value(&self, expression: &Expression) -> Option<Value> {
        let arguments = match expression {
            Expression::Column(index, _) => {
                let is_toast =
                    |value: &Value| matches!(value, Bytes(bytes) if bytes == EXTERNAL || bytes == COMPRESSED);
                return self.column(*index).cloned().filter(|value| !is_toast(value));
            }
            Expression::ColumnIsNull(index) => return Some(truth(self.column(*index) == Some(&Null))),
            Expression::Constant(value, _) => return Some(value.clone()),
            Expression::IsNull(operand) => return Some(truth(self.value(operand)? == Null)),
            Expression::And(operands) => return self.connect(operands, false),
            Expression::Or(operands) => return self.connect(operands, true),
            Expression::In(operand, list) if list.is_empty() => return self.value(operand).and(Some(truth(false))),
            Expression::Case(arms, otherwise) => {
                for (condition, then) in arms {
                    if self.value(condition)? == truth(true) {
                        return self.value(then);
                    }
                }
                return self.value(otherwise);
            }
            Expression::Arithmetic(_, left, right) | Expression::Compare(_, left, right) => {
                self.values([&**left, right])?
            }
            Expression::Cast(operand, _)
            | Expression::Negate(operand)
            | Expression::In(operand, _)
            | Expression::Like(operand, ..)
            | Expression::Call(_, operand)
            | Expression::Lookup(operand, ..)
            | Expression::TrimPadding(operand)
            | Expression::Not(operand) => vec![self.value(operand)?],
        };
        if arguments.contains(&Null) {
            Some(Null)
        } else {
            strict(expression, &arguments)
        }
    }

    fn connect(&self, operands: &[Expression], decisive: bool) -> Option<Value> {
        let mut result = truth(!decisive);
        for operand in operands {
            match self.value(operand)? {
                Null => result = Null,
                value if value == truth(decisive) => return Some(value),
                _ => {}
            }
        }
        Some(result)
    }
}

fn strict(expression: &Expression, arguments: &[Value]) -> Option<Value> {
    let data_type = type_of(expression);
    let is_infinite = |date: &i64| [i32::MIN.into(), i32::MAX.into()].contains(date);
    Some(match (expression, arguments) {
        (Expression::Arithmetic(..), [Integer(date), _]) if data_type == Type::Date && is_infinite(date) => {
            Integer(*date)
        }
        (Expression::Arithmetic(_, _, second), [Integer(left), Integer(right)])
            if type_of(second) == Type::Date && (is_infinite(left) || is_infinite(right)) =>
        {
            return None;
        }
        (Expression::Arithmetic(operator, ..), [left, right]) => calculate(left, *operator, right, data_type)?,
        (Expression::Cast(..), [Integer(value)]) => cast(*value, data_type)?,
        (Expression::Cast(..), [value]) => value.clone(),
        (Expression::Negate(_), [Integer(value)]) => integer(-i128::from(*value), data_type)?,
        (Expression::Negate(_), [Float(value)]) => Float(-value),
        (Expression::Negate(_), [Numeric(value)]) => Numeric(Decimal {
            unscaled: -value.unscaled,
            ..*value
        }),
        (Expression::Compare(comparison, ..), [left, right]) => truth(match comparison {
            Comparison::Equal => order(left, right).is_eq(),
            Comparison::NotEqual => order(left, right).is_ne(),
            Comparison::Less => order(left, right).is_lt(),
            Comparison::LessOrEqual => order(left, right).is_le(),
            Comparison::Greater => order(left, right).is_gt(),
            Comparison::GreaterOrEqual => order(left, right).is_ge(),
        }),
        (Expression::In(_, list), [value]) => {
            let is_found = list
                .iter()
                .any(|element| *element != Null && order(element, value).is_eq());
            if !is_found && list.contains(&Null) {
                Null
            } else {
                truth(is_found)
            }
        }
        (Expression::Like(_, pattern, encoding), [Bytes(text)]) => truth(like(text, pattern, *encoding)),
        (Expression::TrimPadding(_), [Bytes(text)]) => {
            Bytes(str::from_utf8(text).unwrap().trim_end_matches(' ').into())
        }
        (Expression::Call(Call::Text { function, .. }, _), [Bytes(text)]) => {
            text_function(function, str::from_utf8(text).unwrap())?
        }
        (Expression::Lookup(_, pairs, _), [Integer(value)]) => {
            pairs.iter().find(|(known, _)| known == value)?.1.clone()
        }
        (Expression::Not(_), [Integer(value)]) => truth(*value == 0),
        _ => unreachable!("{expression:?} has the wrong types"),
    })
}

fn text_function(function: &TextFunction, text: &str) -> Option<Value> {
    let utf8 = |bytes| str::from_utf8(bytes).unwrap();
    let length = |text: &str| text.chars().count();
    Some(Bytes(Vec::from(match function {
        TextFunction::Length => return Some(Integer(length(text) as i64)),
        TextFunction::Position(part) => {
            return Some(Integer(
                text.find(utf8(part)).map_or(0, |at| length(&text[..at]) as i64 + 1),
            ));
        }
        TextFunction::Slice { skipped, taken } => {
            String::from_iter(text.chars().skip(*skipped as usize).take(*taken as usize))
        }
        TextFunction::Suffix(count) => {
            String::from_iter(text.chars().skip(length(text).saturating_sub(*count as usize)))
        }
        TextFunction::TrimStart => text.trim_start_matches(' ').into(),
        TextFunction::Part { delimiter, skipped } if delimiter.is_empty() => text.repeat((*skipped == 0).into()),
        TextFunction::Part { delimiter, skipped } => {
            text.split(utf8(delimiter)).nth(*skipped as usize).unwrap_or("").into()
        }
        TextFunction::Lower => text.is_ascii().then(|| text.to_lowercase())?,
        TextFunction::Upper => text.is_ascii().then(|| text.to_uppercase())?,
    })))
}

pub fn like(text: &[u8], pattern: &[u8], encoding: Encoding) -> bool {
    let next = text.first().map(|first| match encoding {
        Encoding::SingleByte => &text[1..],
        Encoding::Utf8 => &text[first.leading_ones().max(1) as usize..],
    });
    match pattern {
        [] => text.is_empty(),
        [b'%', rest @ ..] => like(text, rest, encoding) || next.is_some_and(|next| like(next, pattern, encoding)),
        [b'_', rest @ ..] => next.is_some_and(|next| like(next, rest, encoding)),
        [b'\\', byte, rest @ ..] | [byte, rest @ ..] => text.first() == Some(byte) && like(&text[1..], rest, encoding),
    }
}

fn advance(function: Function, state: Value, input: Value, data_type: Type) -> Option<Value> {
    let float_max = if data_type == Type::Float4 { 1e25 } else { 1e135 };
    match (function, &input) {
        (Function::Count, _) => Some(Null),
        (Function::Sum, Float(value)) if float_max < value.abs() => None,
        (Function::Sum, Integer(value)) => advance(function, state, cast(*value, Type::Numeric)?, Type::Numeric),
        _ if state == Null => Some(input),
        (Function::Sum, _) => calculate(&state, Operator::Add, &input, data_type),
        (Function::Min, _) => Some(if order(&state, &input).is_lt() { state } else { input }),
        (Function::Max, _) => Some(if order(&state, &input).is_gt() { state } else { input }),
    }
}

fn calculate(left: &Value, operator: Operator, right: &Value, data_type: Type) -> Option<Value> {
    let exact = |left: i128, right: i128| match operator {
        Operator::Add => left.checked_add(right),
        Operator::Subtract => left.checked_sub(right),
        Operator::Multiply => left.checked_mul(right),
        Operator::Divide => left.checked_div(right),
        Operator::Modulo => left.checked_rem(right),
    };
    match (left, right) {
        (&Integer(left), &Integer(right)) => integer(exact(left.into(), right.into())?, data_type),
        (Numeric(left), Numeric(right)) if operator == Operator::Multiply => Some(Numeric(Decimal {
            unscaled: exact(left.unscaled, right.unscaled)?,
            scale: left.scale + right.scale,
        })),
        (Numeric(left), Numeric(right)) => {
            let scale = left.scale.max(right.scale);
            let widen =
                |value: &Decimal| (value.scale..scale).try_fold(value.unscaled, |digits, _| digits.checked_mul(10));
            Some(Numeric(Decimal {
                unscaled: exact(widen(left)?, widen(right)?)?,
                scale,
            }))
        }
        (&Float(left), &Float(right)) => {
            let (wide, narrow, cannot_be_zero) = match operator {
                Operator::Add => (left + right, left as f32 + right as f32, false),
                Operator::Subtract => (left - right, left as f32 - right as f32, false),
                Operator::Multiply => (left * right, left as f32 * right as f32, left != 0.0 && right != 0.0),
                _ if right == 0.0 && !left.is_nan() => return None,
                _ => (
                    left / right,
                    left as f32 / right as f32,
                    left != 0.0 && right.is_finite(),
                ),
            };
            let result = if data_type == Type::Float4 { narrow.into() } else { wide };
            let fails =
                result.is_infinite() && left.is_finite() && right.is_finite() || result == 0.0 && cannot_be_zero;
            (!fails).then_some(Float(result))
        }
        _ => unreachable!("{left:?} and {right:?} have different types"),
    }
}

fn cast(value: i64, target: Type) -> Option<Value> {
    Some(match (target, value) {
        (Type::Float4, _) => Float((value as f32).into()),
        (Type::Float8, _) => Float(value as f64),
        (Type::Numeric, _) => Numeric(Decimal {
            unscaled: value.into(),
            scale: 0,
        }),
        (Type::Date, i64::MIN | i64::MAX) => Integer(value >> 32),
        (Type::Date, _) => Integer(value / DAY - i64::from(value % DAY < 0)),
        (Type::Timestamp, -0x8000_0000 | 0x7FFF_FFFF) => Integer(value.saturating_mul(DAY)),
        (Type::Timestamp, _) => Integer(
            value
                .checked_mul(DAY)
                .filter(|&time| time < 9_223_371_331_200_000_000)?,
        ),
        _ => integer(value.into(), target)?,
    })
}

fn integer(value: i128, data_type: Type) -> Option<Value> {
    let fits = match data_type {
        Type::Int2 => i16::try_from(value).is_ok(),
        Type::Int4 => i32::try_from(value).is_ok(),
        Type::Date => (-2_451_545..2_145_031_949).contains(&value),
        _ => i64::try_from(value).is_ok(),
    };
    fits.then_some(Integer(value as i64))
}

fn order(left: &Value, right: &Value) -> Ordering {
    match (left, right) {
        (Integer(left), Integer(right)) => left.cmp(right),
        (Float(left), Float(right)) => left.partial_cmp(right).unwrap_or(left.is_nan().cmp(&right.is_nan())),
        (Bytes(left), Bytes(right)) => left.cmp(right),
        (Numeric(left), Numeric(right)) => {
            let widen = |value: &Decimal, scale| {
                (value.scale..scale).fold(value.unscaled, |digits, _| digits.saturating_mul(10))
            };
            widen(left, right.scale).cmp(&widen(right, left.scale))
        }
        _ => unreachable!("{left:?} and {right:?} have different types"),
    }
}

fn type_of(expression: &Expression) -> Type {
    match expression {
        Expression::Column(_, data_type) | Expression::Constant(_, data_type) | Expression::Cast(_, data_type) => {
            *data_type
        }
        Expression::Lookup(_, _, data_type) => *data_type,
        Expression::Call(call, _) => crate::evaluator::calls::signature(call).unwrap().1,
        Expression::Arithmetic(_, _, right) if type_of(right) == Type::Date => Type::Int4,
        Expression::Arithmetic(_, operand, _)
        | Expression::Negate(operand)
        | Expression::TrimPadding(operand)
        | Expression::Case(_, operand) => type_of(operand),
        _ => Type::Bool,
    }
}

fn is_identical(left: &Value, right: &Value) -> bool {
    match (left, right) {
        (Float(left), Float(right)) => left.to_bits() == right.to_bits(),
        _ => left == right,
    }
}

fn truth(is_true: bool) -> Value {
    Integer(is_true.into())
}
