//! Comparisons of two vectors, with constant bounds, and with `IN` lists.

use std::cmp::Ordering;

use super::text::{self, PREFIX_BYTES, Texts};
use super::vector::{Kind, Scalar, Vector, from_float};
use crate::config::SCALE_MAX;
use crate::datum::word_at;
use crate::numeric::float_rank;
use crate::program::Comparison;
use crate::value::{Decimal, Value};

pub(super) fn compare(
    comparison: Comparison,
    kind: Kind,
    texts: Texts<'_>,
    [left, right]: [&Vector; 2],
    result: &mut Vector,
) {
    let outcomes =
        [Ordering::Less, Ordering::Equal, Ordering::Greater].map(|ordering| i64::from(comparison.holds(ordering)));
    let outcome = |ordering: Ordering| outcomes[(ordering as isize + 1) as usize];
    match kind {
        Kind::Numeric if left.shared_scale().is_none() || left.shared_scale() != right.shared_scale() => {
            for (position, value) in result.values_mut().iter_mut().enumerate() {
                *value = outcome(left.get(position).decimal().compare(right.get(position).decimal()));
            }
            result.inherit_nulls(left, right);
        }
        Kind::Integer | Kind::Numeric => result.combine(left, right, |left, right| outcome(left.cmp(&right))),
        Kind::Float => result.combine(left, right, |left, right| {
            outcome(float_rank(left).cmp(&float_rank(right)))
        }),
        Kind::Bytes => result.combine(left, right, |left, right| {
            outcome(texts.get(left).cmp(texts.get(right)))
        }),
    }
}

/// Comparisons of integers or `numeric` with constants. The constants are rescaled in advance, so the values never are.
#[derive(PartialEq)]
pub(super) struct Bounds {
    /// For each scale, the smallest and the largest unscaled value that pass.
    by_scale: Vec<(i64, i64)>,
}

impl Bounds {
    /// The values of this kind for which `value comparison constant` holds, if they are one interval.
    pub fn new(comparison: Comparison, constant: &Value, kind: Kind) -> Option<Bounds> {
        let (constant, scale_max) = match (constant, kind) {
            (&Value::Integer(value), Kind::Integer) => (Scalar::new(value).decimal(), 0),
            (&Value::Numeric(decimal), Kind::Numeric) => (decimal, SCALE_MAX),
            _ => return None,
        };
        let at_scale = |scale| {
            let (floor, ceiling) = constant.floor_and_ceiling(scale);
            let (low, high) = match comparison {
                Comparison::Less => (i128::MIN, ceiling.saturating_sub(1)),
                Comparison::LessOrEqual => (i128::MIN, floor),
                Comparison::Equal => (ceiling, floor),
                Comparison::GreaterOrEqual => (ceiling, i128::MAX),
                Comparison::Greater => (floor.saturating_add(1), i128::MAX),
                Comparison::NotEqual => return None,
            };
            let low = i64::try_from(low.max(i64::MIN.into())).ok();
            let high = i64::try_from(high.min(i64::MAX.into())).ok();
            Some(low.zip(high).unwrap_or((i64::MAX, i64::MIN)))
        };
        Some(Bounds {
            by_scale: (0..=scale_max).map(at_scale).collect::<Option<_>>()?,
        })
    }

    pub fn intersect(&mut self, other: &Bounds) {
        for (own, other) in self.by_scale.iter_mut().zip(&other.by_scale) {
            *own = (own.0.max(other.0), own.1.min(other.1));
        }
    }

    pub fn run(&self, input: &Vector, result: &mut Vector) {
        match input.shared_scale().map(|scale| self.by_scale[usize::from(scale)]) {
            Some((low, high)) if high < low => result.map(input, |_| 0),
            Some((low, high)) => {
                let width = high.abs_diff(low);
                result.map(input, |value| {
                    i64::from(value.wrapping_sub(low).cast_unsigned() <= width)
                });
            }
            None => test_scalars(input, result, |scalar| {
                let (low, high) = self.by_scale[usize::from(scalar.scale)];
                (low..=high).contains(&scalar.bits)
            }),
        }
    }
}

/// The elements of an `IN` list other than NULL, sorted for binary search.
#[derive(PartialEq)]
pub(super) enum Set {
    Integers(Vec<i64>),
    FloatRanks(Vec<i64>),
    Numerics(Vec<Decimal>),
    /// The prefixes decide for short texts, and reject most of the long ones.
    Texts {
        prefixes: Vec<u64>,
        texts: Vec<Vec<u8>>,
    },
}

impl Set {
    /// `None` if an element is of another kind.
    pub fn new(elements: &[Value], kind: Kind) -> Option<Set> {
        let mut set = match kind {
            Kind::Integer => Set::Integers(Vec::new()),
            Kind::Float => Set::FloatRanks(Vec::new()),
            Kind::Numeric => Set::Numerics(Vec::new()),
            Kind::Bytes => Set::Texts {
                prefixes: Vec::new(),
                texts: Vec::new(),
            },
        };
        for element in elements {
            match (&mut set, element) {
                (_, Value::Null) => {}
                (Set::Integers(list), &Value::Integer(value)) => list.push(value),
                (Set::FloatRanks(list), &Value::Float(value)) => list.push(float_rank(from_float(value))),
                (Set::Numerics(list), &Value::Numeric(value)) => list.push(value),
                (Set::Texts { prefixes, texts }, Value::Bytes(bytes)) => {
                    prefixes.push(text::prefix(word_at(bytes, 0), bytes.len()));
                    texts.push(bytes.clone());
                }
                _ => return None,
            }
        }
        match &mut set {
            Set::Integers(list) | Set::FloatRanks(list) => list.sort_unstable(),
            Set::Numerics(list) => list.sort_unstable_by(|left, right| left.compare(*right)),
            Set::Texts { prefixes, texts } => {
                prefixes.sort_unstable();
                texts.sort_unstable();
            }
        }
        Some(set)
    }

    pub fn run(&self, texts: Texts<'_>, input: &Vector, result: &mut Vector) {
        match self {
            Set::Integers(list) => result.map(input, |value| i64::from(list.binary_search(&value).is_ok())),
            Set::FloatRanks(list) => result.map(input, |bits| i64::from(list.binary_search(&float_rank(bits)).is_ok())),
            Set::Numerics(list) => test_scalars(input, result, |scalar| {
                list.binary_search_by(|element| element.compare(scalar.decimal()))
                    .is_ok()
            }),
            Set::Texts { prefixes, texts: list } => result.map(input, |value| {
                let has_prefix = prefixes.binary_search(&texts.prefix(value)).is_ok();
                if text::length(value) <= PREFIX_BYTES {
                    return i64::from(has_prefix);
                }
                i64::from(has_prefix && list.binary_search_by_key(&texts.get(value), Vec::as_slice).is_ok())
            }),
        }
    }
}

fn test_scalars(input: &Vector, result: &mut Vector, test: impl Fn(Scalar) -> bool) {
    for (position, value) in result.values_mut().iter_mut().enumerate() {
        *value = i64::from(test(input.get(position)));
    }
    result.inherit_nulls(input, input);
}
