//! The writer's clock as a reader on another host estimates it, so that lag is never the difference of two wall clocks.

use std::collections::VecDeque;

/// Ten seconds of heartbeats.
const SAMPLES_MAX: usize = 40;

/// The offsets that the latest heartbeats of one connection have shown.
#[derive(Default)]
pub(super) struct WriterClock(VecDeque<i64>);

impl WriterClock {
    /// Returns by how much the writer's clock is ahead. A delay only lowers a sample, so the highest is the most exact.
    pub(super) fn offset_us(&mut self, sent_at_us: u64, received_at_us: i64) -> i64 {
        let sample = sent_at_us.cast_signed().saturating_sub(received_at_us);
        self.0.push_front(sample);
        self.0.truncate(SAMPLES_MAX);
        self.0.iter().copied().fold(sample, i64::max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delayed_heartbeat_is_ignored_and_a_corrected_clock_is_followed() {
        let mut clock = WriterClock::default();
        assert_eq!(clock.offset_us(600_000, 0), 600_000);
        assert_eq!(clock.offset_us(600_250, 900), 600_000);
        let later = [(); SAMPLES_MAX].map(|()| clock.offset_us(1000, 1000));
        assert_eq!(later.last(), Some(&0));
    }
}
