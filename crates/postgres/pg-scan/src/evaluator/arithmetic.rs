//! Arithmetic and conversions. Each fails wherever PostgreSQL 15 raises an error (`int.c`, `int8.c`, `float.h`, `date.c`).

use std::ops::{Range, RangeInclusive};

use super::vector::{Scalar, Vector, from_float, to_float};
use crate::config::SCALE_MAX;
use crate::numeric::power_of_ten;
use crate::outcome::HandBack;
use crate::program::Operator;
use crate::time::DAY;
use crate::value::{Decimal, Type};

const EPOCH_JULIAN_DAY: i64 = 2_451_545;
/// `IS_VALID_DATE`.
const DATES: Range<i64> = -EPOCH_JULIAN_DAY..2_147_483_494 - EPOCH_JULIAN_DAY;
/// The dates that a timestamp can have (`TIMESTAMP_END_JULIAN`).
const TIMESTAMP_DATES: Range<i64> = -EPOCH_JULIAN_DAY..109_203_528 - EPOCH_JULIAN_DAY;
const DATE_MINUS_INFINITY: i64 = i32::MIN as i64;
const DATE_INFINITY: i64 = i32::MAX as i64;

/// An operator, resolved for the types of its operands.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Binary {
    Integer(Operator, Type),
    Float(Operator, Type),
    /// The sign is that of the right operand.
    NumericSum {
        sign: i64,
    },
    NumericProduct,
    DateSum {
        sign: i64,
    },
    DateDifference,
}

impl Binary {
    /// The operation and the type of its result.
    pub fn resolve(operator: Operator, left: Type, right: Type) -> Option<(Binary, Type)> {
        use Operator::{Add, Divide, Multiply, Subtract};
        let sign = if operator == Subtract { -1 } else { 1 };
        Some(match (left, operator) {
            (Type::Date, Add | Subtract) if right == Type::Int4 => (Binary::DateSum { sign }, left),
            _ if left != right => return None,
            (Type::Date, Subtract) => (Binary::DateDifference, Type::Int4),
            (Type::Int2 | Type::Int4 | Type::Int8, _) => (Binary::Integer(operator, left), left),
            (Type::Float4 | Type::Float8, Add | Subtract | Multiply | Divide) => (Binary::Float(operator, left), left),
            (Type::Numeric, Add | Subtract) => (Binary::NumericSum { sign }, left),
            (Type::Numeric, Multiply) => (Binary::NumericProduct, left),
            _ => return None,
        })
    }

    pub fn run(self, left: &Vector, right: &Vector, result: &mut Vector) -> Result<(), HandBack> {
        match self {
            Binary::NumericSum { sign } => return numeric_sum(left, sign, right, result).ok_or(HandBack::Numeric),
            Binary::NumericProduct => return numeric_product(left, right, result).ok_or(HandBack::Numeric),
            Binary::Integer(operator, data_type) => integers(operator, data_type, left, right, result),
            // An `f64` has more than twice the precision, so rounding twice gives the result of `f32` arithmetic.
            Binary::Float(operator, Type::Float4) => {
                floats(operator, |value| f64::from(value as f32), left, right, result)
            }
            Binary::Float(operator, _) => floats(operator, |value| value, left, right, result),
            Binary::DateSum { sign } => result.try_combine(left, right, |date, days| {
                if is_infinite(date) {
                    Some(date)
                } else {
                    Some(date + sign * days).filter(|sum| DATES.contains(sum))
                }
            }),
            Binary::DateDifference => result.try_combine(left, right, |left, right| {
                (DATES.contains(&left) && DATES.contains(&right)).then(|| left - right)
            }),
        }
        .ok_or(HandBack::Arithmetic)
    }
}

/// A function of one argument that changes or checks its bits.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Unary {
    NarrowInteger(Type),
    RoundNumeric(Type),
    IntegerToFloat4,
    IntegerToFloat8,
    DateToTimestamp,
    TimestampToDate,
    NegateFloat,
    Not,
}

impl Unary {
    pub fn run(self, input: &Vector, result: &mut Vector) -> Result<(), HandBack> {
        match self {
            Unary::NarrowInteger(data_type) => {
                let range = integer_range(data_type);
                convert(input, result, |value| range.contains(&value).then_some(value))?;
            }
            Unary::RoundNumeric(data_type) => result.try_fill(|position| match input.get(position) {
                null @ Scalar { is_null: true, .. } => Ok(null),
                scalar => (i64::try_from(scalar.decimal().rounded()).ok())
                    .filter(|value| integer_range(data_type).contains(value))
                    .map(Scalar::new)
                    .ok_or(HandBack::Arithmetic),
            })?,
            Unary::IntegerToFloat4 => result.map(input, |value| from_float(f64::from(value as f32))),
            Unary::IntegerToFloat8 => result.map(input, |value| from_float(value as f64)),
            Unary::DateToTimestamp => convert(input, result, |date| match date {
                _ if TIMESTAMP_DATES.contains(&date) => Some(date * DAY),
                DATE_MINUS_INFINITY => Some(i64::MIN),
                DATE_INFINITY => Some(i64::MAX),
                _ => None,
            })?,
            Unary::TimestampToDate => convert(input, result, |timestamp| match timestamp {
                i64::MIN => Some(DATE_MINUS_INFINITY),
                i64::MAX => Some(DATE_INFINITY),
                _ => Some(timestamp.div_euclid(DAY)).filter(|date| TIMESTAMP_DATES.contains(date)),
            })?,
            Unary::NegateFloat => result.map(input, |bits| from_float(-to_float(bits))),
            Unary::Not => result.map(input, |value| value ^ 1),
        }
        Ok(())
    }
}

/// The values of a type that is represented as an integer.
pub(super) fn integer_range(data_type: Type) -> RangeInclusive<i64> {
    match data_type {
        Type::Bool => 0..=1,
        Type::Int2 => i16::MIN.into()..=i16::MAX.into(),
        Type::Int4 | Type::Date => i32::MIN.into()..=i32::MAX.into(),
        _ => i64::MIN..=i64::MAX,
    }
}

fn convert(input: &Vector, result: &mut Vector, function: impl Fn(i64) -> Option<i64>) -> Result<(), HandBack> {
    result
        .try_combine(input, input, |value, _| function(value))
        .ok_or(HandBack::Arithmetic)
}

fn is_infinite(date: i64) -> bool {
    matches!(date, DATE_MINUS_INFINITY | DATE_INFINITY)
}

fn integers(operator: Operator, data_type: Type, left: &Vector, right: &Vector, result: &mut Vector) -> Option<()> {
    let range = integer_range(data_type);
    let fits = |value: &i64| range.contains(value);
    match operator {
        Operator::Add => result.try_combine(left, right, |left, right| left.checked_add(right).filter(fits)),
        Operator::Subtract => result.try_combine(left, right, |left, right| left.checked_sub(right).filter(fits)),
        Operator::Multiply => result.try_combine(left, right, |left, right| left.checked_mul(right).filter(fits)),
        Operator::Divide => result.try_combine(left, right, |left, right| left.checked_div(right).filter(fits)),
        // The smallest integer modulo -1 is zero, although the quotient overflows (`int8mod`).
        Operator::Modulo => result.try_combine(left, right, |left, right| {
            (right != 0).then(|| left.wrapping_rem(right))
        }),
    }
}

fn floats(
    operator: Operator,
    round: impl Fn(f64) -> f64,
    left: &Vector,
    right: &Vector,
    result: &mut Vector,
) -> Option<()> {
    result.try_combine(left, right, |left, right| {
        let (left, right) = (to_float(left), to_float(right));
        let (value, may_be_zero) = match operator {
            Operator::Add => (left + right, true),
            Operator::Subtract => (left - right, true),
            Operator::Multiply => (left * right, left == 0.0 || right == 0.0),
            Operator::Divide if right != 0.0 || left.is_nan() => (left / right, left == 0.0 || right.is_infinite()),
            Operator::Divide | Operator::Modulo => return None,
        };
        let value = round(value);
        let overflows = value.is_infinite() && !left.is_infinite() && !right.is_infinite();
        let underflows = value == 0.0 && !may_be_zero;
        (!overflows && !underflows).then_some(from_float(value))
    })
}

fn numeric_sum(left: &Vector, sign: i64, right: &Vector, result: &mut Vector) -> Option<()> {
    let Some((left_scale, right_scale)) = left.shared_scale().zip(right.shared_scale()) else {
        return mixed_scales(left, right, result, |left, right| {
            left.plus(Decimal {
                unscaled: right.unscaled * i128::from(sign),
                ..right
            })
        });
    };
    let scale = left_scale.max(right_scale);
    let factor = |from: u8| i64::try_from(power_of_ten(scale - from)?).ok();
    let (left_factor, right_factor) = (factor(left_scale)?, sign * factor(right_scale)?);
    result.set_shared_scale(scale);
    result.try_combine(left, right, |left, right| {
        left.checked_mul(left_factor)?
            .checked_add(right.checked_mul(right_factor)?)
    })
}

/// A product has the sum of the scales (`numeric_mul`).
fn numeric_product(left: &Vector, right: &Vector, result: &mut Vector) -> Option<()> {
    match left.shared_scale().zip(right.shared_scale()) {
        Some((left_scale, right_scale)) if left_scale + right_scale <= SCALE_MAX => {
            result.set_shared_scale(left_scale + right_scale);
            result.try_combine(left, right, i64::checked_mul)
        }
        _ => mixed_scales(left, right, result, |left, right| {
            Some(Decimal {
                unscaled: left.unscaled * right.unscaled,
                scale: left.scale + right.scale,
            })
        }),
    }
}

fn mixed_scales(
    left: &Vector,
    right: &Vector,
    result: &mut Vector,
    function: impl Fn(Decimal, Decimal) -> Option<Decimal>,
) -> Option<()> {
    let scalar_at = |position| match (left.get(position), right.get(position)) {
        (left, right) if left.is_null || right.is_null => Some(Scalar::NULL),
        (left, right) => Scalar::from_decimal(function(left.decimal(), right.decimal())?),
    };
    result.try_fill(|position| scalar_at(position).ok_or(())).ok()
}
