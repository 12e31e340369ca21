//! Tails of a busy group get its small batches once a tick, all together.
//!
//! Log is durable once every full copy has it. While the full copies answer at about the same time, no commit gains anything by the
//! tails, and each of them would pay a message and a sync for it. As soon as a full copy lags or does not count, the tails make up the
//! write quorum, and the writer sends them every batch at once.
//!
//! Invariant: no batch is withheld beyond the next tick.

use std::time::Duration;

use units::{GroupId, Lsn, SegmentId, SegmentKind};

use super::group::ShippedGroup;
use super::{SMALL_FLUSH_BYTES, Shipper, ShipperEffect};

impl Shipper {
    /// Decides whether the tails of a group get its newest batch now or with the next tick.
    pub(super) fn gather(&mut self, id: GroupId, end: Lsn, bytes: usize) {
        let lag_max = self.limits.full_lag_max;
        let was_busy = !self.busy.insert(id);
        if let Some(group) = self.group_mut(id) {
            let may_wait = was_busy && bytes < SMALL_FLUSH_BYTES && needs_no_tail(group, lag_max);
            group.withheld_from = may_wait.then(|| group.withheld_from.unwrap_or(end));
        }
    }

    /// Sends the tails what was withheld. A group for which there is nothing is not busy any more.
    pub(super) fn send_gathered(&mut self, now: Duration, effects: &mut Vec<ShipperEffect>) {
        for id in std::mem::take(&mut self.busy) {
            let Some(group) = self.group_mut(id) else {
                continue;
            };
            group.measure_lag(now);
            if group.withheld_from.take().is_none() {
                continue;
            }
            let tails = group.copies_of_kind(SegmentKind::Tail);
            let tails: Vec<SegmentId> = tails.map(|copy| copy.member.segment).collect();
            self.busy.insert(id);
            for tail in tails {
                self.feed(tail, effects);
            }
        }
    }
}

fn needs_no_tail(group: &ShippedGroup, lag_max: Duration) -> bool {
    group.full_lag.mean() < lag_max && group.copies_of_kind(SegmentKind::Full).all(|copy| copy.counts())
}
