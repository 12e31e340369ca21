//! Tails of a busy volume get its small batches now and then, all together.
//!
//! Log is durable once every full copy has it. While the full copies answer at about the same time, no commit gains anything by the
//! tails, and each of them would pay a message and a sync for it. As soon as a full copy lags or does not count, the tails make up the
//! write quorum, and the writer sends them every batch at once.
//!
//! On a busy host the segments take turns at being late, and tails would be no faster. A segment therefore lags only by what exceeds
//! the *jitter*, which is the lowest mean lag of the group's full segments.
//!
//! Invariant: a tick withholds batches only while flushes go on, no full copy of their groups lags, and [`WITHHELD_MAX`] is not over.

use std::collections::BTreeSet;
use std::time::Duration;

use units::{GroupId, Lsn, SegmentId, SegmentKind};

use super::group::ShippedGroup;
use super::{Shipper, ShipperEffect};

/// Between two sends to the tails of a busy volume.
const WITHHELD_MAX: Duration = Duration::from_millis(50);
/// A volume is no longer busy after this time without a flush. It covers a commit delay, and late ticks that come in a burst.
const PAUSE_MIN: Duration = Duration::from_millis(20);
/// A batch of this size goes to the tails at once.
const WITHHELD_BATCH_BYTES_MAX: usize = 128 << 10;
/// A single acknowledgement may be late by this multiple of the jitter.
const JITTER_MULTIPLE_MAX: u32 = 8;
/// Bounds the jitter, and with it the time for which a frozen full segment delays commits.
const JITTER_MAX: Duration = Duration::from_millis(1);

/// What is withheld, and since when.
#[derive(Default, Debug)]
pub(super) struct Gathering {
    /// Flushes since the last tick.
    flushes_count: usize,
    /// A flush was in flight at the last tick.
    was_in_flight: bool,
    /// The last tick before which a flush was in flight.
    active_at: Duration,
    /// Two flushes were in flight between two ticks, and flushes have not paused since.
    pub(super) is_busy: bool,
    /// Has every group of which batches are withheld.
    pub(super) groups: BTreeSet<GroupId>,
    sent_at: Duration,
}

impl Gathering {
    pub(super) fn note_flush(&mut self) {
        self.flushes_count += 1;
        self.is_busy |= 1 < self.flushes_count || self.was_in_flight;
    }
}

impl Shipper {
    /// Decides whether the tails of a group get its newest batch now or later.
    pub(super) fn gather(&mut self, id: GroupId, end: Lsn, bytes: usize) {
        let (lag_max, is_busy) = (self.limits.full_lag_max, self.gathering.is_busy);
        if let Some(group) = self.group_mut(id) {
            let may_wait = is_busy && bytes < WITHHELD_BATCH_BYTES_MAX && can_spare_tails(group, lag_max);
            group.withheld_from = may_wait.then(|| group.withheld_from.unwrap_or(end));
            if may_wait {
                self.gathering.groups.insert(id);
            }
        }
    }

    /// Sends the tails what was withheld, if it is due. `false`: it is still withheld.
    pub(super) fn send_gathered(&mut self, now: Duration, effects: &mut Vec<ShipperEffect>) -> bool {
        let (gathering, lag_max) = (&mut self.gathering, self.limits.full_lag_max);
        if std::mem::take(&mut gathering.flushes_count) != 0 || gathering.was_in_flight {
            gathering.active_at = now;
        }
        gathering.is_busy &= now < gathering.active_at + PAUSE_MIN;
        gathering.was_in_flight = self.durable < self.last.lsn;
        let groups = std::mem::take(&mut gathering.groups);
        let mut may_wait = gathering.is_busy && now < gathering.sent_at + WITHHELD_MAX && !groups.is_empty();
        for id in &groups {
            if let Some(group) = self.group_mut(*id) {
                group.measure_lag(now);
                may_wait &= !is_overdue(group, lag_max) && can_spare_tails(group, lag_max);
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
    let jitter = jitter(group);
    let mut full = group.copies_of_kind(SegmentKind::Full);
    full.all(|copy| copy.counts() && copy.lag.mean() < lag_max + jitter)
}

/// Whether a full segment is later with its current acknowledgement than jitter explains.
fn is_overdue(group: &ShippedGroup, lag_max: Duration) -> bool {
    let limit = lag_max + JITTER_MULTIPLE_MAX * jitter(group);
    group
        .copies_of_kind(SegmentKind::Full)
        .any(|copy| limit <= copy.lag.so_far())
}

fn jitter(group: &ShippedGroup) -> Duration {
    let means = group.copies_of_kind(SegmentKind::Full).map(|copy| copy.lag.mean());
    means.fold(JITTER_MAX, Duration::min)
}
