//! `AND`, `OR` and `CASE`. A later operand is computed only for the rows that reach it, so its vector is shorter.

use super::batch::retain;
use super::vector::{Scalar, Vector};

/// Which values of a condition take a branch.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Branch {
    /// `THEN`.
    True,
    /// `ELSE`, and the right side of `OR`.
    NotTrue,
    /// The right side of `AND`.
    NotFalse,
}

impl Branch {
    /// Keeps the rows that take the branch.
    pub fn narrow(self, condition: &Vector, rows: &mut Vec<u16>) {
        let values = condition.values().iter().zip(condition.nulls());
        retain(rows, values.map(|(&value, &is_null)| self.is_taken(value, is_null)));
    }

    /// Completes `AND` or `OR`. `right` has a value for each row that `left` sent into this branch.
    pub fn connect(self, left: &Vector, right: &Vector, result: &mut Vector) {
        let mut taken_count = 0;
        result.fill(|position| {
            let (left, right) = (left.get(position), right.get(taken_count));
            let is_taken = self.is_taken(left.bits, left.is_null);
            taken_count += usize::from(is_taken);
            // A NULL on the left prevails unless the right side decides alone.
            let stays_null = left.is_null & self.is_taken(right.bits, right.is_null);
            Scalar {
                scale: 0,
                ..std::hint::select_unpredictable(is_taken & !stays_null, right, left)
            }
        });
    }

    #[inline]
    fn is_taken(self, value: i64, is_null: bool) -> bool {
        match self {
            Branch::True => value != 0,
            Branch::NotTrue => value == 0,
            Branch::NotFalse => (value != 0) | is_null,
        }
    }
}

/// Interleaves the results of `THEN` and `ELSE`.
pub(super) fn choose([condition, then, otherwise]: [&Vector; 3], result: &mut Vector) {
    let condition = condition.values();
    let mut true_count = 0;
    result.fill(|position| {
        let is_true = condition[position] != 0;
        let (source, index) =
            std::hint::select_unpredictable(is_true, (then, true_count), (otherwise, position - true_count));
        true_count += usize::from(is_true);
        source.get(index)
    });
}
