//! How long a full segment takes to have what the fastest one of its group has.

use std::time::Duration;

use units::Lsn;

/// The mean is of about so many measurements.
const WEIGHT: u32 = 16;

/// One measurement at a time, and the moving mean of those before.
#[derive(Default, Debug)]
pub(super) struct Lag {
    mean: Duration,
    /// What the fastest copy had when the measurement began, and when that was.
    lead: Option<(Lsn, Duration)>,
    /// How long the measurement has lasted so far.
    so_far: Duration,
    /// What the fastest segment had when the last measurement began or ended.
    measured_through: Lsn,
}

impl Lag {
    /// This segment is complete up to `own` now, and the fastest one up to `fastest`.
    pub(super) fn measure(&mut self, now: Duration, own: Lsn, fastest: Lsn) {
        if let Some((lead, since)) = self.lead {
            self.so_far = now.saturating_sub(since);
            if own < lead {
                return;
            }
            self.mean = self.mean_with(self.so_far);
        } else if self.measured_through < own {
            self.mean = self.mean_with(Duration::ZERO);
        }
        self.measured_through = fastest;
        self.so_far = Duration::ZERO;
        self.lead = (own < fastest).then_some((fastest, now));
    }

    /// The measurement under way counts as soon as it is longer than the others: a copy that stands still never ends it.
    pub(super) fn mean(&self) -> Duration {
        self.mean.max(self.mean_with(self.so_far))
    }

    /// How long the segment has been behind.
    pub(super) fn so_far(&self) -> Duration {
        self.so_far
    }

    fn mean_with(&self, measured: Duration) -> Duration {
        (self.mean * (WEIGHT - 1) + measured) / WEIGHT
    }
}
