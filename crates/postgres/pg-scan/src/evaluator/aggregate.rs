//! Adds the rows that one page has for one group to the state of an aggregate.

use std::cmp::Ordering;

use super::budget::{ProgramError, require};
use super::compare::float_rank;
use super::formula::Operand;
use super::text::Texts;
use super::vector::{Kind, Scalar, Vector, from_float, to_float};
use crate::outcome::{HandBack, State};
use crate::program::Function;
use crate::value::{Decimal, Type, Value};

/// A table has fewer than 2⁴¹ rows. Up to these magnitudes neither their sum can overflow, nor its square, which
/// `float8_accum` computes for `avg`.
const FLOAT4_ADDEND_MAX: f64 = 1e25;
const FLOAT8_ADDEND_MAX: f64 = 1e135;

#[derive(Clone, Copy, PartialEq)]
pub(super) struct Accumulator {
    pub function: Function,
    pub argument: Operand,
}

impl Accumulator {
    pub fn new(function: Function, argument: Operand) -> Result<Accumulator, ProgramError> {
        use Type::{Float4, Float8, Int2, Int4, Int8, Numeric};
        let is_number = matches!(argument.data_type, Int2 | Int4 | Int8 | Float4 | Float8 | Numeric);
        require(function != Function::Sum || is_number, "aggregate")?;
        Ok(Accumulator { function, argument })
    }

    /// Adds these positions of the argument's vector.
    #[inline]
    pub fn advance(
        self,
        state: &mut State,
        input: &Vector,
        positions: &[u16],
        texts: Texts<'_>,
    ) -> Result<(), HandBack> {
        let scalars = positions
            .iter()
            .map(|&position| input.get(usize::from(position)))
            .filter(|scalar| !scalar.is_null);
        let count = if input.has_nulls() {
            scalars.clone().count()
        } else {
            positions.len()
        };
        state.count += count as u64;
        let value = &mut state.value;
        match (self.function, self.argument.data_type) {
            _ if count == 0 => {}
            (Function::Count, _) => {}
            (Function::Sum, Type::Float4) => {
                *value = float_sum(value, scalars, FLOAT4_ADDEND_MAX, |sum| f64::from(sum as f32))?
            }
            (Function::Sum, Type::Float8) => *value = float_sum(value, scalars, FLOAT8_ADDEND_MAX, |sum| sum)?,
            (Function::Sum, _) => {
                let addend = exact_sum(input, positions).ok_or(HandBack::Numeric)?;
                match value {
                    Value::Numeric(sum) => *sum = sum.plus(addend).ok_or(HandBack::Numeric)?,
                    _ => *value = Value::Numeric(addend),
                }
            }
            (Function::Min, _) => keep_extreme(value, scalars, Ordering::Less, self.argument.kind(), texts),
            (Function::Max, _) => keep_extreme(value, scalars, Ordering::Greater, self.argument.kind(), texts),
        }
        Ok(())
    }
}

#[inline]
fn exact_sum(input: &Vector, positions: &[u16]) -> Option<Decimal> {
    let mut positions = positions.iter().map(|&position| usize::from(position));
    let Some(scale) = input.shared_scale() else {
        return positions.try_fold(Scalar::new(0).decimal(), |sum, position| {
            sum.plus(input.get(position).decimal())
        });
    };
    // The 64-bit values of one page cannot overflow 128 bits.
    let values = input.values();
    let unscaled = positions.fold(0_i128, |sum, position| sum.wrapping_add(i128::from(values[position])));
    Some(Decimal { unscaled, scale })
}

/// Adds in the order of the rows, so it rounds as PostgreSQL does.
#[inline(never)]
fn float_sum(
    earlier: &Value,
    scalars: impl Iterator<Item = Scalar>,
    addend_max: f64,
    round: impl Fn(f64) -> f64,
) -> Result<Value, HandBack> {
    let mut sum = match earlier {
        Value::Float(sum) => *sum,
        // Unlike 0, this leaves every first value unchanged.
        _ => -0.0,
    };
    for addend in scalars.map(|scalar| to_float(scalar.bits)) {
        if addend_max < addend.abs() {
            return Err(HandBack::Arithmetic);
        }
        sum = round(sum + addend);
    }
    Ok(Value::Float(sum))
}

/// Of equal values, such as 1.0 and 1.00, the later one wins (`numeric_smaller`, `float8larger`).
#[inline(never)]
fn keep_extreme(
    earlier: &mut Value,
    scalars: impl Iterator<Item = Scalar>,
    wanted: Ordering,
    kind: Kind,
    texts: Texts<'_>,
) {
    let pick = |best, next, ordering: Ordering| if ordering == wanted { best } else { next };
    let best = match kind {
        Kind::Integer => scalars.reduce(|best, next| pick(best, next, best.bits.cmp(&next.bits))),
        Kind::Float => scalars.reduce(|best, next| pick(best, next, float_rank(best.bits).cmp(&float_rank(next.bits)))),
        Kind::Numeric => scalars.reduce(|best, next| pick(best, next, best.decimal().compare(next.decimal()))),
        Kind::Bytes => scalars.reduce(|best, next| pick(best, next, texts.get(best.bits).cmp(texts.get(next.bits)))),
    };
    let replaces_earlier = |best: &Scalar| match &*earlier {
        Value::Null => true,
        Value::Integer(value) => value.cmp(&best.bits) != wanted,
        Value::Float(value) => float_rank(from_float(*value)).cmp(&float_rank(best.bits)) != wanted,
        Value::Numeric(value) => value.compare(best.decimal()) != wanted,
        Value::Bytes(value) => value.as_slice().cmp(texts.get(best.bits)) != wanted,
    };
    if let Some(best) = best.filter(replaces_earlier) {
        *earlier = best.value(kind, texts);
    }
}
