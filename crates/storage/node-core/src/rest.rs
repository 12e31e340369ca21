//! Which segments of a node a tick has to look at. A node has thousands, and most belong to groups that nobody writes.
//!
//! Invariant: a segment is awake or has an alarm, never both.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use units::SegmentId;

/// Segments that one tick wakes by their alarms. Each has a question for a peer, and after a start all alarms are the same.
pub const ALARMS_AT_ONCE_MAX: usize = 64;

/// Who is awake, and until when the others rest.
#[derive(Clone, Default, Debug)]
pub(crate) struct Rest {
    awake: BTreeSet<SegmentId>,
    alarms: BTreeMap<SegmentId, Duration>,
    /// The same, the earliest first.
    by_time: BTreeSet<(Duration, SegmentId)>,
}

impl Rest {
    pub(crate) fn awake(&self) -> &BTreeSet<SegmentId> {
        &self.awake
    }

    pub(crate) fn wake(&mut self, id: SegmentId) {
        if self.awake.insert(id) {
            self.drop_alarm(id);
        }
    }

    pub(crate) fn wake_all(&mut self) {
        self.awake.extend(std::mem::take(&mut self.alarms).into_keys());
        self.by_time.clear();
    }

    /// Those that have waited longest come first.
    pub(crate) fn wake_due(&mut self, now: Duration) {
        let due = self.by_time.iter().take_while(|(at, _)| *at <= now);
        for (_, id) in Vec::from_iter(due.take(ALARMS_AT_ONCE_MAX).copied()) {
            self.wake(id);
        }
    }

    pub(crate) fn first_alarm(&self) -> Option<Duration> {
        self.by_time.first().map(|(at, _)| *at)
    }

    pub(crate) fn put_to_rest(&mut self, id: SegmentId, until: Duration) {
        self.remove(id);
        self.alarms.insert(id, until);
        self.by_time.insert((until, id));
    }

    pub(crate) fn remove(&mut self, id: SegmentId) {
        self.awake.remove(&id);
        self.drop_alarm(id);
    }

    fn drop_alarm(&mut self, id: SegmentId) {
        if let Some(at) = self.alarms.remove(&id) {
            self.by_time.remove(&(at, id));
        }
    }

    /// Panics if an invariant is broken. `segments` are all that there are, each with how long it could rest.
    pub(crate) fn check(&self, segments: impl ExactSizeIterator<Item = (SegmentId, Option<Duration>)>) {
        assert_eq!(self.awake.len() + self.alarms.len(), segments.len());
        assert_eq!(self.alarms.len(), self.by_time.len());
        for (id, rests_until) in segments.filter(|(id, _)| !self.awake.contains(id)) {
            assert_eq!(Some(self.alarms[&id]), rests_until, "{id} has changed, and rests on");
        }
    }
}
