//! Tails of a busy volume get its small batches now and then, all together.
//!
//! Log is durable once every full copy has it. While the full copies answer at about the same time, no commit gains anything by the
//! tails, and each of them would pay a message and a sync for it. As soon as a full copy lags or does not count, the tails make up the
//! write quorum, and the writer sends them every batch at once.
//!
//! Invariant: a tick withholds batches only while flushes go on, no full copy of their groups lags, and [`WITHHELD_MAX`] is not over.

use std::collections::BTreeSet;
use std::time::Duration;

use units::{GroupId, Lsn, SegmentId, SegmentKind};

use super::group::ShippedGroup;
use super::{SMALL_FLUSH_BYTES, Shipper, ShipperEffect};

/// Between two sends to the tails of a busy volume.
const WITHHELD_MAX: Duration = Duration::from_millis(50);

/// What is withheld, and since when.
#[derive(Default, Debug)]
pub(super) struct Gathering {
    /// Flushes since the last tick.
    flushes_count: usize,
    /// Two flushes came between two ticks, and at least one between any two since.
    pub(super) is_busy: bool,
    /// Has every group of which batches are withheld.
    pub(super) groups: BTreeSet<GroupId>,
    sent_at: Duration,
}

impl Gathering {
    pub(super) fn note_flush(&mut self) {
        self.flushes_count += 1;
        self.is_busy |= 1 < self.flushes_count;
    }
}

impl Shipper {
    /// Decides whether the tails of a group get its newest batch now or later.
    pub(super) fn gather(&mut self, id: GroupId, end: Lsn, bytes: usize) {
        let (lag_max, is_busy) = (self.limits.full_lag_max, self.gathering.is_busy);
        if let Some(group) = self.group_mut(id) {
            let may_wait = is_busy && bytes < SMALL_FLUSH_BYTES && can_spare_tails(group, lag_max);
            group.withheld_from = may_wait.then(|| group.withheld_from.unwrap_or(end));
            if may_wait {
                self.gathering.groups.insert(id);
            }
        }
    }

    /// Sends the tails what was withheld, if it is due. `false`: it is still withheld.
    pub(super) fn send_gathered(&mut self, now: Duration, effects: &mut Vec<ShipperEffect>) -> bool {
        let (gathering, lag_max) = (&mut self.gathering, self.limits.full_lag_max);
        gathering.is_busy &= std::mem::take(&mut gathering.flushes_count) != 0;
        let groups = std::mem::take(&mut gathering.groups);
        let mut may_wait = gathering.is_busy && now < gathering.sent_at + WITHHELD_MAX && !groups.is_empty();
        for id in &groups {
            if let Some(group) = self.group_mut(*id) {
                group.measure_lag(now);
                may_wait &= group.full_lag.so_far() < lag_max && can_spare_tails(group, lag_max);
            }
        }
        if may_wait {
            self.gathering.groups = groups;
            return false;
        }
        self.gathering.sent_at = now;
        for id in groups {
            let Some(group) = self.group_mut(id) else {
                continue;
            };
            group.withheld_from = None;
            let tails = group.copies_of_kind(SegmentKind::Tail);
            let tails: Vec<SegmentId> = tails.map(|copy| copy.member.segment).collect();
            tails.into_iter().for_each(|tail| self.feed(tail, effects));
        }
        true
    }
}

fn can_spare_tails(group: &ShippedGroup, lag_max: Duration) -> bool {
    group.full_lag.mean() < lag_max && group.copies_of_kind(SegmentKind::Full).all(|copy| copy.counts())
}
