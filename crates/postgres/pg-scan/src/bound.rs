//! The bound of `ORDER BY … LIMIT`: a row is dropped once enough rows have passed whose first sort key is better.
//!
//! Keys are compared by a rank of fixed size, which may be equal for different keys but never contradicts their order.

use std::collections::BinaryHeap;

use crate::groups::{Field, State};
use crate::numeric::float_rank;
use crate::program::Bound;
use crate::value::{Decimal, Type};

/// The decimal places by which numbers are ranked.
const RANK_SCALE: u8 = 12;

type Rank = (u128, u128);

/// The ranks of the best rows so far. A lower one sorts earlier.
pub(crate) struct Leaders {
    bound: Bound,
    ranks: BinaryHeap<Rank>,
}

impl Leaders {
    pub fn new(bound: Bound) -> Leaders {
        Leaders {
            bound,
            ranks: BinaryHeap::new(),
        }
    }

    /// Whether a row with this key may be among the first ones.
    #[inline]
    pub fn admits(&mut self, key: Field<'_>, of: Type) -> bool {
        let rank = match (key, of) {
            (Field::Null, _) => None,
            (Field::Bytes(text), _) => Some(text_rank(text)),
            (Field::Number { bits, .. }, Type::Float4 | Type::Float8) => Some(integer_rank(float_rank(bits).into())),
            (Field::Number { bits, scale }, Type::Numeric) => Some(decimal_rank(Decimal {
                unscaled: bits.into(),
                scale,
            })),
            (Field::Number { bits, .. }, _) => Some(integer_rank(bits.into())),
        };
        self.enter(rank, true)
    }

    /// The same for a group that is sorted by this count or sum. Unless there are further sort keys, a count has to beat its equals.
    #[inline]
    pub fn admits_group(&mut self, state: State<'_>, has_further_keys: bool) -> bool {
        match state {
            State::Count(count) => self.enter(Some(integer_rank(count.into())), has_further_keys),
            State::Sum(count, sum) => self.enter((count != 0).then(|| decimal_rank(sum)), true),
            State::FloatSum(..) | State::Extreme(_) => true,
        }
    }

    #[inline]
    fn enter(&mut self, rank: Option<Rank>, admits_equals: bool) -> bool {
        let rank = match rank {
            None if self.bound.has_nulls_first => (0, 0),
            None => (u128::MAX, u128::MAX),
            Some((high, low)) if self.bound.is_descending => (!high, !low),
            Some(rank) => rank,
        };
        match self.ranks.peek() {
            Some(&last) if self.ranks.len() == self.bound.rows_count as usize => {
                if last <= rank {
                    return admits_equals && last == rank;
                }
                self.ranks.pop();
            }
            _ => {}
        }
        self.ranks.push(rank);
        true
    }
}

#[inline]
fn integer_rank(value: i128) -> Rank {
    ((value ^ i128::MIN).cast_unsigned(), 0)
}

#[inline]
fn decimal_rank(value: Decimal) -> Rank {
    integer_rank(value.floor_and_ceiling(RANK_SCALE).0)
}

#[inline]
fn text_rank(text: &[u8]) -> Rank {
    let half = |offset| u128::from_be_bytes(crate::datum::bytes_at(text, offset));
    (half(0), half(16))
}
