//! The estimate of a link's round-trip time.

use std::collections::VecDeque;
use std::time::Duration;

const SAMPLES_MAX: usize = 10;

/// The minimum of the latest samples. Queues and syncs only lengthen a sample, so the minimum is closest to the network's share.
#[derive(Default)]
pub(crate) struct RoundTrip(VecDeque<Duration>);

impl RoundTrip {
    pub(crate) fn record(&mut self, sample: Duration) {
        self.0.push_front(sample);
        self.0.truncate(SAMPLES_MAX);
    }

    pub(crate) fn estimate(&self) -> Option<Duration> {
        self.0.iter().min().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_delay_raises_the_estimate() {
        let (mut round_trip, [short, long]) = (RoundTrip::default(), [1, 20].map(Duration::from_millis));
        round_trip.record(short);
        for _ in 0..SAMPLES_MAX {
            assert_eq!(round_trip.estimate(), Some(short));
            round_trip.record(long);
        }
        assert_eq!(round_trip.estimate(), Some(long));
    }
}
