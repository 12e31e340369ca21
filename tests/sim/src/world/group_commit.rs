//! The commit delay of a simulated writer, whose CPUs are never idle.

use std::time::Duration;

use units::Lsn;
use volume::commit_delay::{CommitDelay, Pressure};

const DELAY_MAX: Duration = Duration::from_millis(8);

#[derive(Debug)]
pub(crate) struct GroupCommit {
    delay: CommitDelay,
    has_overlapped: bool,
    delayed_until: Duration,
}

impl GroupCommit {
    pub(crate) fn new() -> GroupCommit {
        GroupCommit {
            delay: CommitDelay::new(DELAY_MAX),
            has_overlapped: false,
            delayed_until: Duration::ZERO,
        }
    }

    /// Records that the server has log, and returns whether it may be flushed now.
    pub(crate) fn admit(&mut self, now: Duration, has_room: bool) -> bool {
        self.has_overlapped |= !has_room;
        has_room && self.delayed_until <= now
    }

    /// A flush has made room for the next.
    pub(crate) fn after_flush(&mut self, now: Duration, durable: Lsn) {
        let has_overlapped = std::mem::take(&mut self.has_overlapped);
        self.delayed_until = now + self.delay.after_flush(now, durable, has_overlapped, Pressure::default);
    }
}
