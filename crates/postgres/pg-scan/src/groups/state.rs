//! The state of one aggregate for one group. Without inputs, all its words are zero.

use std::cmp::Ordering;

use super::key::{self, Field};
use super::{Word, ZERO};
use crate::config::SCALE_MAX;
use crate::numeric::float_rank;
use crate::program::Function;
use crate::value::{Decimal, Type};

/// An exact sum keeps its scale in the highest byte of its count.
const SCALE_SHIFT: u32 = 56;

/// An aggregate function with the type of its argument.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Fold {
    /// The function.
    pub function: Function,
    /// The type.
    pub data_type: Type,
}

/// The partial result of one aggregate. Each count is that of the inputs that were not NULL.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum State<'a> {
    /// `count`.
    Count(u64),
    /// A sum of integers or `numeric`, which has the largest scale of its inputs.
    Sum(u64, Decimal),
    /// A sum of floats.
    FloatSum(u64, f64),
    /// A minimum or a maximum.
    Extreme(Field<'a>),
}

/// The texts of minima and maxima in a table, where they change their lengths.
#[derive(Default)]
pub(super) struct Texts {
    pub all: Vec<Vec<u8>>,
    pub bytes_count: usize,
}

impl Fold {
    /// `count` of anything.
    pub const COUNT: Fold = Fold {
        function: Function::Count,
        data_type: Type::Bool,
    };

    #[inline]
    pub(crate) fn words_count(self) -> usize {
        match (self.function, self.data_type) {
            (Function::Count, _) => 1,
            (Function::Sum, Type::Float4 | Type::Float8) | (Function::Min | Function::Max, _) => 2,
            (Function::Sum, _) => 3,
        }
    }

    pub(crate) fn keeps_text(self) -> bool {
        matches!(self.function, Function::Min | Function::Max) && matches!(self.data_type, Type::Text | Type::Uuid)
    }

    /// The state in these words. `text` finds a text from the word that stands for it.
    #[inline]
    pub(super) fn read<'a>(self, words: &[Word], text: impl FnOnce(Word) -> Option<&'a [u8]>) -> Option<State<'a>> {
        let first = u64::from_le_bytes(*words.first()?);
        Some(match (self.function, words) {
            (Function::Count, _) => State::Count(first),
            (Function::Sum, &[_, sum]) => State::FloatSum(first, f64::from_le_bytes(sum)),
            (Function::Sum, _) => {
                let sum = Decimal {
                    unscaled: i128::from_le_bytes(*words.as_flattened().last_chunk()?),
                    scale: (first >> SCALE_SHIFT) as u8,
                };
                State::Sum(first & !(u64::MAX << SCALE_SHIFT), sum)
            }
            (_, _) => State::Extreme(match first as u8 {
                key::NULL => Field::Null,
                key::LONG_BYTES => Field::Bytes(text(words[1])?),
                tag => Field::Number {
                    bits: i64::from_le_bytes(words[1]),
                    scale: tag - key::NUMBER,
                },
            }),
        })
    }

    /// Whether the evaluator can have made the state from this many rows.
    pub(super) fn accepts(self, state: State<'_>, rows_count: u64) -> bool {
        match state {
            State::Count(count) | State::FloatSum(count, _) => count <= rows_count,
            State::Sum(count, sum) => {
                count <= rows_count && sum.scale <= if self.data_type == Type::Numeric { SCALE_MAX } else { 0 }
            }
            State::Extreme(field) => field.has_type(self.data_type),
        }
    }

    /// Adds a state of later rows to the one in these words. Returns false, and changes nothing, if a sum has too many digits.
    #[inline(always)]
    pub(super) fn add(self, words: &mut [Word], later: State<'_>, texts: &mut Texts) -> bool {
        let first = u64::from_le_bytes(words[0]);
        match later {
            State::Count(count) => words[0] = first.wrapping_add(count).to_le_bytes(),
            State::Sum(0, _) | State::FloatSum(0, _) | State::Extreme(Field::Null) => {}
            State::Sum(count, addend) => {
                let [_, low, high, ..] = *words else {
                    unreachable!("an exact sum has three words")
                };
                let earlier = Decimal {
                    unscaled: i128::from(i64::from_le_bytes(high)) << 64 | i128::from(u64::from_le_bytes(low)),
                    scale: (first >> SCALE_SHIFT) as u8,
                };
                let Some(sum) = earlier.plus(addend) else { return false };
                write_sum(words, (first & !(u64::MAX << SCALE_SHIFT)).wrapping_add(count), sum);
            }
            State::FloatSum(count, addend) => {
                // Unlike 0, -0 leaves every first value unchanged.
                let sum = addend + if first == 0 { -0.0 } else { f64::from_le_bytes(words[1]) };
                let sum = if self.data_type == Type::Float4 {
                    f64::from(sum as f32)
                } else {
                    sum
                };
                (words[0], words[1]) = (first.wrapping_add(count).to_le_bytes(), sum.to_le_bytes());
            }
            State::Extreme(Field::Number { bits, scale }) => {
                let earlier = i64::from_le_bytes(words[1]);
                let decimal = |bits: i64, scale| Decimal {
                    unscaled: bits.into(),
                    scale,
                };
                let ordering = || match self.data_type {
                    Type::Float4 | Type::Float8 => float_rank(earlier).cmp(&float_rank(bits)),
                    Type::Numeric => decimal(earlier, first as u8 - key::NUMBER).compare(decimal(bits, scale)),
                    _ => earlier.cmp(&bits),
                };
                if first == 0 || self.yields(ordering()) {
                    (words[0], words[1]) = (u64::from(key::NUMBER + scale).to_le_bytes(), bits.to_le_bytes());
                }
            }
            State::Extreme(Field::Bytes(text)) => self.add_text(words, text, texts),
        }
        true
    }

    /// Whether an earlier extreme gives way. Of equal values, such as 1.0 and 1.00, the later one wins (`numeric_smaller`).
    #[inline]
    fn yields(self, earlier: Ordering) -> bool {
        match self.function {
            Function::Min => earlier.is_ge(),
            _ => earlier.is_le(),
        }
    }

    fn add_text(self, words: &mut [Word], text: &[u8], texts: &mut Texts) {
        if words[0] == ZERO {
            words[..2].copy_from_slice(&[key::LONG_BYTES.into(), texts.all.len() as u64].map(u64::to_le_bytes));
            texts.bytes_count += size_of::<Vec<u8>>() + text.len();
            return texts.all.push(text.to_vec());
        }
        let earlier = &mut texts.all[u64::from_le_bytes(words[1]) as usize];
        if self.yields(earlier.as_slice().cmp(text)) {
            texts.bytes_count -= earlier.capacity();
            text.clone_into(earlier);
            texts.bytes_count += earlier.capacity();
        }
    }
}

#[inline]
pub(super) fn write_sum(words: &mut [Word], count: u64, sum: Decimal) {
    let first = count | u64::from(sum.scale) << SCALE_SHIFT;
    words[..3].copy_from_slice(&[first, sum.unscaled as u64, (sum.unscaled >> 64) as u64].map(u64::to_le_bytes));
}
