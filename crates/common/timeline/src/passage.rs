//! Which state a time means that the writer's clock has passed twice, since it was set back in between.
//!
//! The later passage counts. But a clock that was set back by mistake is put right again, and jumps over times that it never showed a
//! second time. In the log that looks like a pause of the writer, at least as long as the way back was.

use units::Lsn;

/// A shorter pause is taken for one, and nobody searches the log for an earlier passage.
const PAUSE_US_MIN: u64 = 1_000_000;

/// Two flushes in a row, of which the first was written by a certain time, and the second after it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Passage {
    /// Where the first ends.
    pub end: Lsn,
    /// How much later the second was written. At the end of the log: how much later it is now.
    pub pause_us: u64,
}

/// The later of two passages may be a jump of the clock.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Doubt {
    /// It is taken for one, so the earlier passage counts.
    pub is_jump: bool,
    /// The end of the passage that does not count.
    pub other: Lsn,
}

impl Passage {
    /// Whether an earlier passage could count in its place.
    pub fn may_be_jump(self) -> bool {
        PAUSE_US_MIN <= self.pause_us
    }

    /// The clock was set back so far between the `earlier` passage and this one. `None`: this one counts, beyond doubt.
    pub fn doubt(self, earlier: Passage, set_back_us: u64) -> Option<Doubt> {
        // Else the earlier one may be the jump, of a clock that was ahead and was put right.
        let is_jump = earlier.pause_us < set_back_us;
        let other = if is_jump { self.end } else { earlier.end };
        (self.may_be_jump() && set_back_us <= self.pause_us).then_some(Doubt { is_jump, other })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_earlier_passage_counts_only_if_the_later_alone_can_have_undone_the_way_back() {
        const MINUTE_US: u64 = 60_000_000;
        let passage = |end, minutes| Passage {
            end: Lsn::from_raw(end),
            pause_us: minutes * MINUTE_US,
        };
        let doubt = |earlier, later| {
            let doubt = passage(2, later).doubt(passage(1, earlier), 60 * MINUTE_US);
            doubt.map(|doubt| (doubt.is_jump, doubt.other.raw()))
        };
        assert_eq!(doubt(0, 0), None, "set back for good");
        assert_eq!(doubt(0, 50), None, "and then idle for a while");
        assert_eq!(doubt(60, 0), None, "ahead, and put right");
        assert_eq!(doubt(60, 90), Some((false, 1)), "and then idle for long");
        assert_eq!(doubt(0, 60), Some((true, 2)), "behind, and put right");
    }
}
