//! Whether log arrives in a burst, as from a load or an index build. All times are durations since the start of the node.

use std::time::Duration;

/// Log that comes faster is a burst.
const BYTES_PER_SECOND_MIN: f64 = 8e6;
/// The shortest time over which the rate is measured.
const INTERVAL_MIN: Duration = Duration::from_millis(200);
/// A load pauses between its statements and while it sorts, so a burst is expected to resume for this long.
const PAUSE_MAX: Duration = Duration::from_secs(3);

pub(crate) struct Bursts {
    measured_at: Duration,
    journal_offset: u64,
    /// The latest measurement that found a burst.
    seen_at: Option<Duration>,
}

impl Bursts {
    pub(crate) fn new(now: Duration, journal_offset: u64) -> Bursts {
        Bursts {
            measured_at: now,
            journal_offset,
            seen_at: None,
        }
    }

    /// Measures the rate if that is due, and returns whether it was.
    pub(crate) fn measure(&mut self, now: Duration, journal_offset: u64) -> bool {
        let interval = now.saturating_sub(self.measured_at);
        if interval < INTERVAL_MIN {
            return false;
        }
        let bytes = journal_offset.saturating_sub(self.journal_offset);
        if BYTES_PER_SECOND_MIN * interval.as_secs_f64() < bytes as f64 {
            self.seen_at = Some(now);
        }
        (self.measured_at, self.journal_offset) = (now, journal_offset);
        true
    }

    pub(crate) fn is_running(&self) -> bool {
        self.seen_at == Some(self.measured_at)
    }

    pub(crate) fn is_running_or_paused(&self) -> bool {
        self.seen_at.is_some_and(|at| self.measured_at < at + PAUSE_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_outlasts_a_short_pause() {
        let mut bursts = Bursts::new(Duration::ZERO, 0);
        for (ms, mebibytes, expected) in [
            (10, 1, (false, false)),
            (1000, 2, (false, false)),
            (2000, 50, (true, true)),
            (3000, 51, (false, true)),
            (5000, 52, (false, false)),
        ] {
            bursts.measure(Duration::from_millis(ms), mebibytes << 20);
            assert_eq!(
                (bursts.is_running(), bursts.is_running_or_paused()),
                expected,
                "at {ms} ms"
            );
        }
    }
}
