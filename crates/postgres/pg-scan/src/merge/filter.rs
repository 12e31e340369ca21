//! Drops merged groups whose counts and exact sums show that the query does not return them.

use crate::bound::Leaders;
use crate::groups::{Record, State};
use crate::program::{Bound, Comparison};
use crate::value::Decimal;

/// What a query does with its groups. Each state is named by its position. The default keeps all groups.
#[derive(Default)]
pub struct Filter {
    conditions: Vec<(usize, Comparison, Decimal)>,
    leaders: Option<(usize, Leaders)>,
    has_further_keys: bool,
    pub(super) removed_count: u64,
}

impl Filter {
    /// The conditions are those of `HAVING`. With a bound, there must be no others. The sort may have further keys.
    pub fn new(
        conditions: Vec<(usize, Comparison, Decimal)>,
        bound: Option<(usize, Bound)>,
        has_further_keys: bool,
    ) -> Filter {
        Filter {
            conditions,
            leaders: bound.map(|(index, bound)| (index, Leaders::new(bound))),
            has_further_keys,
            removed_count: 0,
        }
    }

    /// The record must be the only one of its group.
    #[inline]
    pub(super) fn keeps(&mut self, group: Record<'_>) -> bool {
        let state = |index: usize| group.states().nth(index).expect("the group has this state");
        let passes = |&(index, comparison, constant): &(usize, Comparison, Decimal)| match state(index) {
            State::Count(count) => {
                let unscaled = count.into();
                comparison.holds(Decimal { unscaled, scale: 0 }.compare(constant))
            }
            State::Sum(count, sum) => count != 0 && comparison.holds(sum.compare(constant)),
            State::FloatSum(..) | State::Extreme(_) => unreachable!("a condition is on a count or an exact sum"),
        };
        let keeps = self.conditions.iter().all(passes)
            && (self.leaders.as_mut())
                .is_none_or(|(index, leaders)| leaders.admits_group(state(*index), self.has_further_keys));
        self.removed_count += u64::from(!keeps);
        keeps
    }
}
