//! How long the slowest full copy of a group takes to have what the fastest one has.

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
}

impl Lag {
    /// The copies are complete up to somewhere between `slowest` and `fastest` now.
    pub(super) fn measure(&mut self, now: Duration, slowest: Lsn, fastest: Lsn) {
        if let Some((lead, since)) = self.lead {
            self.so_far = now.saturating_sub(since);
            if slowest < lead {
                return;
            }
            self.mean = self.mean_with(self.so_far);
        }
        self.so_far = Duration::ZERO;
        self.lead = (slowest < fastest).then_some((fastest, now));
    }

    /// The measurement under way counts as soon as it is longer than the others: a copy that stands still never ends it.
    pub(super) fn mean(&self) -> Duration {
        self.mean.max(self.mean_with(self.so_far))
    }

    /// How long the slowest copy has been behind.
    pub(super) fn so_far(&self) -> Duration {
        self.so_far
    }

    fn mean_with(&self, measured: Duration) -> Duration {
        (self.mean * (WEIGHT - 1) + measured) / WEIGHT
    }
}
