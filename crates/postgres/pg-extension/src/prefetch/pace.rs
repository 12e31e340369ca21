//! How far a scan looks ahead. The distance grows with use, unless a `LIMIT` tells how much is left.

use std::ops::Range;

/// Each item that has led to no row so far predicts this many further ones.
const GROWTH: u64 = 4;

/// The items that a consumer has taken from a scan: index entries, or the outer rows of a join.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    consumed: u64,
    /// Those of them since the last [`Pace::note_demand`].
    unexplained: u64,
    expected_total: Option<u64>,
}

impl Pace {
    pub const START: Pace = Pace {
        consumed: 0,
        unexplained: 0,
        expected_total: None,
    };

    pub fn advance(&mut self, items_count: u64) {
        self.consumed += items_count;
        self.unexplained += items_count;
    }

    /// The items so far have given `returned` rows, of at most `wanted`.
    pub fn note_demand(&mut self, returned: u64, wanted: u64) {
        self.expected_total = wanted.saturating_mul(self.consumed).checked_div(returned);
        self.unexplained = 0;
    }

    pub fn consumed(&self) -> u64 {
        self.consumed
    }

    /// The items that the consumer will probably take in all, if it has a limit.
    pub fn expected_total(&self) -> Option<u64> {
        self.expected_total
    }

    /// How many items after the current one are worth prefetching.
    pub fn distance(&self) -> usize {
        let expected = self
            .expected_total
            .map_or(0, |total| total.saturating_sub(self.consumed));
        let distance = expected.max(GROWTH * self.unexplained.saturating_sub(1));
        distance.min(i32::MAX as u64) as usize
    }

    /// Those of the current and the following entries whose blocks are worth prefetching. Without a limit the distance counts blocks,
    /// so that a short range of consecutive rows takes one batch.
    pub fn wanted(&self, entries: Range<usize>, block: impl Fn(usize) -> u32) -> Range<usize> {
        let mut following = entries.start + 1..entries.end;
        let first_unwanted = match self.expected_total {
            Some(_) => following.nth(self.distance()),
            None => following.filter(|at| block(*at) != block(at - 1)).nth(self.distance()),
        };
        entries.start..first_unwanted.unwrap_or(entries.end)
    }
}
