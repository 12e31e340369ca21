//! The values of one expression for the rows of a selection, without gaps. Every value is 64 bits wide.
//!
//! Invariant: the bits of a NULL are zero, so it reads as false, adds nothing to a sum, and is an empty text.

use super::text::Texts;
use crate::config::SCALE_MAX;
use crate::groups::Field;
use crate::page::ITEMS_MAX;
use crate::value::{Decimal, Type};

/// What the bits of a value mean.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    Integer,
    /// An `f64`, also for `real`.
    Float,
    /// The unscaled digits.
    Numeric,
    /// A span of [`Texts`].
    Bytes,
}

impl Kind {
    pub fn of(data_type: Type) -> Kind {
        match data_type {
            Type::Bool | Type::Int2 | Type::Int4 | Type::Int8 | Type::Date | Type::Timestamp => Kind::Integer,
            Type::Float4 | Type::Float8 => Kind::Float,
            Type::Numeric => Kind::Numeric,
            Type::Uuid | Type::Text => Kind::Bytes,
        }
    }
}

/// One element of a vector.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Scalar {
    pub bits: i64,
    /// Zero unless it is a `numeric`.
    pub scale: u8,
    pub is_null: bool,
}

impl Scalar {
    pub const NULL: Scalar = Scalar {
        bits: 0,
        scale: 0,
        is_null: true,
    };

    #[inline]
    pub fn new(bits: i64) -> Scalar {
        Scalar {
            bits,
            scale: 0,
            is_null: false,
        }
    }

    #[inline]
    pub fn from_decimal(decimal: Decimal) -> Option<Scalar> {
        let bits = i64::try_from(decimal.unscaled).ok()?;
        (decimal.scale <= SCALE_MAX).then_some(Scalar {
            bits,
            scale: decimal.scale,
            is_null: false,
        })
    }

    #[inline]
    pub fn decimal(self) -> Decimal {
        Decimal {
            unscaled: i128::from(self.bits),
            scale: self.scale,
        }
    }

    #[inline]
    pub fn field(self, kind: Kind, texts: Texts<'_>) -> Field<'_> {
        match self {
            Scalar { is_null: true, .. } => Field::Null,
            Scalar { bits, .. } if kind == Kind::Bytes => Field::Bytes(texts.get(bits)),
            Scalar { bits, scale, .. } => Field::Number { bits, scale },
        }
    }
}

pub(super) struct Vector {
    len: usize,
    /// If this is false, all of `nulls` are.
    has_nulls: bool,
    /// The scale that all values share. Only without one is `scales` valid.
    scale: Option<u8>,
    values: [i64; ITEMS_MAX],
    nulls: [bool; ITEMS_MAX],
    scales: [u8; ITEMS_MAX],
}

impl Vector {
    /// The same value for any number of rows.
    pub fn repeat(scalar: Scalar) -> Vector {
        Vector {
            len: ITEMS_MAX,
            has_nulls: scalar.is_null,
            scale: Some(scalar.scale),
            values: [scalar.bits; _],
            nulls: [scalar.is_null; _],
            scales: [0; _],
        }
    }

    /// Prepares for `len` values of scale zero, none of which is NULL.
    #[inline]
    pub fn reset(&mut self, len: usize) {
        if self.has_nulls {
            self.nulls[..self.len].fill(false);
        }
        (self.len, self.has_nulls, self.scale) = (len, false, Some(0));
    }

    #[inline]
    pub fn values(&self) -> &[i64] {
        &self.values[..self.len]
    }

    #[inline]
    pub fn values_mut(&mut self) -> &mut [i64] {
        &mut self.values[..self.len]
    }

    #[inline]
    pub fn nulls(&self) -> &[bool] {
        &self.nulls[..self.len]
    }

    #[inline]
    pub fn has_nulls(&self) -> bool {
        self.has_nulls
    }

    #[inline]
    pub fn shared_scale(&self) -> Option<u8> {
        self.scale
    }

    #[inline]
    pub fn set_shared_scale(&mut self, scale: u8) {
        self.scale = Some(scale);
    }

    #[inline]
    pub fn get(&self, position: usize) -> Scalar {
        let is_null = self.nulls[position];
        let scale = if is_null {
            0
        } else {
            self.scale.unwrap_or(self.scales[position])
        };
        Scalar {
            bits: self.values[position],
            scale,
            is_null,
        }
    }

    /// Applies a strict function that cannot fail. The compiler vectorises the loop if the function allows it.
    #[inline]
    pub fn map(&mut self, input: &Vector, function: impl Fn(i64) -> i64) {
        self.combine(input, input, |value, _| function(value));
    }

    /// Applies a strict function of two arguments that cannot fail.
    #[inline]
    pub fn combine(&mut self, left: &Vector, right: &Vector, function: impl Fn(i64, i64) -> i64) {
        for ((result, &left), &right) in self.values_mut().iter_mut().zip(&left.values).zip(&right.values) {
            *result = function(left, right);
        }
        self.inherit_nulls(left, right);
    }

    /// Applies a strict function, and fails if that fails for arguments that are not NULL.
    #[inline]
    pub fn try_combine(
        &mut self,
        left: &Vector,
        right: &Vector,
        mut function: impl FnMut(i64, i64) -> Option<i64>,
    ) -> Option<()> {
        for (position, result) in self.values_mut().iter_mut().enumerate() {
            match function(left.values[position], right.values[position]) {
                Some(value) => *result = value,
                None if left.nulls[position] || right.nulls[position] => {}
                None => return None,
            }
        }
        self.inherit_nulls(left, right);
        Some(())
    }

    /// Sets each position in turn. This is the general way, for NULLs and scales that vary.
    #[inline]
    pub fn try_fill<Error>(&mut self, mut scalar_at: impl FnMut(usize) -> Result<Scalar, Error>) -> Result<(), Error> {
        let (mut scale_min, mut scale_max) = (u8::MAX, 0);
        for position in 0..self.values().len() {
            let Scalar { bits, scale, is_null } = scalar_at(position)?;
            (self.values[position], self.scales[position], self.nulls[position]) = (bits, scale, is_null);
            self.has_nulls |= is_null;
            scale_min = scale_min.min(if is_null { u8::MAX } else { scale });
            scale_max = scale_max.max(scale);
        }
        self.scale = (scale_max <= scale_min).then_some(scale_max);
        Ok(())
    }

    #[inline]
    pub fn fill(&mut self, mut scalar_at: impl FnMut(usize) -> Scalar) {
        let Ok(()) = self.try_fill(|position| Ok::<_, !>(scalar_at(position)));
    }

    /// Makes each value NULL for which an argument is.
    pub fn inherit_nulls(&mut self, left: &Vector, right: &Vector) {
        if left.has_nulls || right.has_nulls {
            self.has_nulls = true;
            for position in 0..self.values().len() {
                self.nulls[position] = left.nulls[position] | right.nulls[position];
                self.values[position] &= i64::from(self.nulls[position]) - 1;
            }
        }
    }
}

#[inline]
pub(super) fn to_float(bits: i64) -> f64 {
    f64::from_bits(bits.cast_unsigned())
}

#[inline]
pub(super) fn from_float(value: f64) -> i64 {
    value.to_bits().cast_signed()
}
