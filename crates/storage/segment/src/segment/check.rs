//! The segment's invariants: every public step ends here.

use units::{Position, SegmentKind};

use super::Segment;

impl Segment {
    pub(super) fn check(&self) {
        let (state, path) = (&self.state, &self.state.path);
        assert!(
            path.epoch() <= state.promised,
            "a segment has promised the writer epoch that it follows"
        );
        if !cfg!(test) && !units::checks::are_thorough() {
            return;
        }
        assert!(
            state.kind == SegmentKind::Tail || state.discarded == Position::ZERO,
            "only a tail discards log"
        );
        assert!(
            self.complete == Position::ZERO || path.sees(self.complete),
            "it is complete along its own path"
        );
        assert!(
            path.reach(state.complete).lsn <= self.complete.lsn,
            "its state claims no more than it holds"
        );
        if self.vouches {
            let reachable = self.chain.forward_from(self.complete, path);
            assert_eq!(
                self.complete, reachable,
                "it is complete as far as its batches follow each other"
            );
        }
        self.chain.check();
    }

    /// A planted mistake: the complete position does not follow the batches.
    #[cfg(test)]
    pub(crate) fn fall_back_to(&mut self, complete: Position) {
        self.complete = complete;
    }
}
