//! Which events occur, in which order, and how far apart.

use std::ops::Range;
use std::time::Duration;

use chaos::random::Random;

/// The share of the run in which the writer may fail.
const FAILOVERS_SHARE: f64 = 0.6;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Event {
    KillWriter,
    KillDaemon,
    KillStorageNode,
    KillHost,
    Partition,
    PlannedFailover,
    BucketOutage,
    /// Applies the migrations, or reverts them if they are applied.
    Migration,
    /// Creates the clone, or removes it if it exists.
    Clone,
    RotateDataKey,
    RotateMasterKey,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Phase {
    /// Every kind of event occurs.
    Failovers,
    /// Only events that clients must not notice occur, so one writer serves until the end.
    OneWriter,
}

/// The times of a run, which are in proportion to its length.
pub struct Plan {
    pub length: Duration,
}

impl Phase {
    /// All its events once, in random order. Other events occur while the clone exists and while the migrations are applied.
    pub fn round(self, random: &mut Random) -> Vec<Event> {
        use Event::*;
        let mut events = vec![
            KillStorageNode,
            BucketOutage,
            Migration,
            Migration,
            Clone,
            Clone,
            RotateDataKey,
            RotateMasterKey,
        ];
        if self == Phase::Failovers {
            events.extend([KillWriter, KillDaemon, KillDaemon, KillHost, Partition, PlannedFailover]);
        }
        random.shuffle(&mut events);
        events
    }
}

impl Plan {
    pub fn length_of(&self, phase: Phase) -> Duration {
        match phase {
            Phase::Failovers => self.length.mul_f64(FAILOVERS_SHARE),
            Phase::OneWriter => self.length.mul_f64(1.0 - FAILOVERS_SHARE),
        }
    }

    /// The retention period of the volume and of the backup: 6 minutes in a run of two hours.
    pub fn retention(&self) -> Duration {
        (self.length / 20).max(Duration::from_secs(30))
    }

    /// The pause between two events: 20 to 60 s in a run of two hours.
    pub fn pauses(&self) -> Range<Duration> {
        self.length / 360..self.length / 120
    }

    /// How long a host, a link or the bucket stays down: 3 to 63 s in a run of two hours.
    pub fn outages(&self) -> Range<Duration> {
        let shortest = Duration::from_secs(3);
        shortest..shortest + self.length / 120
    }
}
