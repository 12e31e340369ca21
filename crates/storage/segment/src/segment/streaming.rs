//! Which batches a segment may send to another region.
//!
//! Invariants:
//! - A batch leaves only if it is synced here, visible on the subscriber's path, and durable.
//! - The batches continue the subscriber's chain without a hole.

use timeline::Path;
use units::{GroupId, Lsn, Position};
use wire_format::message::Refusal;
use wire_format::stream::Window;

use crate::segment::Segment;

impl Segment {
    /// How far this segment knows a recorded path to be durable. The path may be older or newer than the installed one.
    pub fn durable_along(&self, path: &Path) -> Lsn {
        let known = match self.state.path.visible_end(path.epoch()) {
            Some(Lsn::MAX) => self.durable_here().lsn,
            Some(seal) => seal,
            None => Lsn::ZERO,
        };
        // A timeline is recorded only once the log below its branch is durable.
        known.max(path.start().lsn)
    }

    /// The next batches for a subscriber that has the group's log up to `after`, oldest first.
    pub fn streamable(
        &self,
        path: &Path,
        after: Lsn,
        window: Window,
        count_max: usize,
    ) -> Result<Vec<Position>, Refusal> {
        if self.is_tail() {
            return Err(Refusal::LogOnly);
        }
        self.require_vouching()?;
        let due = match self.state.group {
            GroupId::LEAD => self.durable_along(path),
            // A sleeping group may never hear that its last batch is durable.
            _ => self.durable_along(path).max(window.durable).min(window.limit),
        };
        if due.min(window.limit) <= after {
            return Ok(Vec::new());
        }
        let through = path.position_of(due.min(self.complete_and_synced().lsn));
        let held = self
            .chain
            .visible_between(path, path.position_of(after), through, count_max);
        let mut last = after;
        let follows = |end: &Position| {
            let before = std::mem::replace(&mut last, end.lsn);
            let is_linked = self.chain.get(*end).is_some_and(|link| link.previous.lsn <= before);
            is_linked && before < window.limit && self.state.path.sees(*end)
        };
        let batches = Vec::from_iter(held.into_iter().take_while(follows));
        let oldest = self.state.path.reach(self.chain.forgotten());
        if batches.is_empty() && after < oldest.lsn {
            return Err(Refusal::LogCollected { oldest });
        }
        Ok(batches)
    }

    /// Keeps the batches above `taken` although the journal is crowded, because a subscriber is about to take them. Returns whether
    /// that concerns any batch.
    pub fn spare_above(&mut self, taken: Option<Lsn>) -> bool {
        let taken = taken.map(|taken| taken.max(self.state.path.reach(self.state.all_complete).lsn));
        self.spared_above = taken.filter(|taken| *taken < self.durable_here().lsn);
        self.spared_above.is_some()
    }

    /// How far a crowded journal makes the segment forget its batches.
    pub(crate) fn expendable(&self) -> Position {
        let spared = self.spared_above.map(|lsn| self.state.path.position_of(lsn));
        spared.unwrap_or_else(|| self.durable_here())
    }
}
