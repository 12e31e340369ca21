//! The schedule of the journal thread's ticks: frequent while segments have work, and rare on an idle node.
//!
//! All times are durations since the start of the node.

use std::time::Duration;

/// The shortest time between two ticks.
const INTERVAL_MIN: Duration = Duration::from_millis(25);
/// The time between two ticks at which segments discard the state that they no longer need.
const FORGETTING_INTERVAL: Duration = Duration::from_millis(500);

/// A node is quiet if it journals less than [`QUIET_BYTES_MAX`] in this time.
const QUIET_PERIOD: Duration = Duration::from_secs(10);
const QUIET_BYTES_MAX: u64 = 1 << 20;

pub(crate) struct Ticks {
    /// The start of the current [`QUIET_PERIOD`], and the journal's offset at that time.
    period: (Duration, u64),
    last: Duration,
    next: Duration,
    next_forgetting: Duration,
}

impl Ticks {
    /// The first tick is due immediately.
    pub(crate) fn new(now: Duration) -> Ticks {
        Ticks {
            period: (now, 0),
            last: now,
            next: now,
            next_forgetting: now + FORGETTING_INTERVAL,
        }
    }

    /// The time of the next tick.
    pub(crate) fn next(&self) -> Duration {
        self.next
    }

    /// An input may have given a segment work, so the next tick comes as early as it may.
    pub(crate) fn note_input(&mut self) {
        self.next = self.next.min(self.last + INTERVAL_MIN);
    }

    /// Returns whether the tick at `now` is one at which segments forget, and if so schedules the next of them.
    pub(crate) fn take_forgetting(&mut self, now: Duration) -> bool {
        let is_due = self.next_forgetting <= now;
        if is_due {
            self.next_forgetting = now + FORGETTING_INTERVAL;
        }
        is_due
    }

    /// Returns `true` once at the end of each quiet period.
    pub(crate) fn take_quiet(&mut self, now: Duration, journal_offset: u64) -> bool {
        let (began, offset) = self.period;
        if now < began + QUIET_PERIOD {
            return false;
        }
        self.period = (now, journal_offset);
        journal_offset < offset + QUIET_BYTES_MAX
    }

    /// Schedules the tick after the one at `now`. `deadline` is the earliest time at which a segment needs one.
    pub(crate) fn note_tick(&mut self, now: Duration, deadline: Option<Duration>) {
        self.last = now;
        let needed = deadline.unwrap_or(Duration::MAX).min(self.next_forgetting);
        self.next = needed.max(now + INTERVAL_MIN);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    #[test]
    fn an_idle_node_ticks_only_to_forget() {
        let mut ticks = Ticks::new(ms(0));
        assert!(!ticks.take_forgetting(ms(0)));
        ticks.note_tick(ms(0), None);
        assert_eq!(ticks.next(), ms(500));
        assert!(ticks.take_forgetting(ms(500)));
        ticks.note_tick(ms(500), Some(ms(5000)));
        assert_eq!(ticks.next(), ms(1000));
    }

    #[test]
    fn work_and_input_bring_the_next_tick_forward_but_not_below_the_minimum() {
        let mut ticks = Ticks::new(ms(0));
        ticks.note_tick(ms(0), Some(Duration::ZERO));
        assert_eq!(ticks.next(), ms(25));
        ticks.note_tick(ms(25), Some(ms(200)));
        assert_eq!(ticks.next(), ms(200));
        ticks.note_input();
        assert_eq!(ticks.next(), ms(50));
    }
}
