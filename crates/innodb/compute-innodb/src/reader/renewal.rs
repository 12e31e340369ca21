//! Decides when a reader's server is replaced by one at the writer's position.
//!
//! Invariants:
//! - Without a writer nothing is renewed, because the next server might not start.
//! - A server serves for at least as long as its start took. Each renewal doubles that time and the lag that is tolerated, up to
//!   [`RENEWAL_BACKOFF_MAX`], so a host that is too slow for the writer does not spend its time on starts.

use std::time::Duration;

use crate::config::{CHANGED_BYTES_MAX, POSITION_AGE_MAX, RENEWAL_BACKOFF_MAX, RENEWAL_LAG_MIN};

/// A lag that has shrunk within this time is tolerated.
const TREND_INTERVAL: Duration = Duration::from_millis(500);
/// Serving for this long undoes one doubling.
const RECOVERY_TIME: Duration = Duration::from_secs(60);
const DOUBLINGS_MAX: u32 = 5;

/// In the order of the labels of `instance_reader_renewals_total`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Cause {
    Lag,
    Replication,
    Size,
    Age,
}

/// A server that follows the writer.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Observation {
    /// How long it took to start, and how long it has run since.
    pub(super) start_time: Duration,
    pub(super) uptime: Duration,
    pub(super) hears_writer: bool,
    pub(super) lag: Duration,
    /// Replication cannot continue.
    pub(super) is_stuck: bool,
    pub(super) changed_bytes: u64,
    /// The volume's log since the server's position.
    pub(super) held_bytes: u64,
}

/// Outlives the servers of one reader.
pub struct Renewals {
    /// From 50 to 75: the part of each limit that this reader uses, so that readers are not all renewed at once.
    percent: u32,
    hold_bytes_max: u64,
    doublings: u32,
    /// The uptime and the lag when the lag was last found too high.
    lagging: Option<(Duration, Duration)>,
}

impl Renewals {
    /// The volume keeps so much log for a reader.
    pub fn new(instance_number: u32, hold_bytes_max: u64) -> Renewals {
        Renewals {
            percent: 50 + instance_number % 26 * 7 % 26,
            hold_bytes_max,
            doublings: 0,
            lagging: None,
        }
    }

    /// After a cause, the next observation is of another server.
    pub(super) fn step(&mut self, seen: Observation) -> Option<Cause> {
        let doublings = self
            .doublings
            .saturating_sub(seen.uptime.div_duration_f32(RECOVERY_TIME) as u32);
        let backed_off = |time: Duration| (time * (1 << doublings)).min(RENEWAL_BACKOFF_MAX).max(time);
        let share = |limit: u64| limit / 100 * u64::from(self.percent);
        let is_large = share(CHANGED_BYTES_MAX) < seen.changed_bytes || share(self.hold_bytes_max) < seen.held_bytes;
        let is_old = 0 < seen.held_bytes && share(POSITION_AGE_MAX.as_secs()) < seen.uptime.as_secs();
        let lags = self.keeps_lagging(seen, backed_off(RENEWAL_LAG_MIN.max(2 * seen.start_time)));
        if !seen.hears_writer || seen.uptime < backed_off(seen.start_time) {
            return None;
        }
        let causes = [
            (seen.is_stuck, Cause::Replication),
            (lags, Cause::Lag),
            (is_large, Cause::Size),
            (is_old, Cause::Age),
        ];
        let (_, cause) = causes.into_iter().find(|(applies, _)| *applies)?;
        (self.doublings, self.lagging) = (DOUBLINGS_MAX.min(doublings + 1), None);
        Some(cause)
    }

    fn keeps_lagging(&mut self, seen: Observation, tolerated: Duration) -> bool {
        // A server that crashed has left its observation behind.
        let earlier = self.lagging.take().filter(|(uptime, _)| *uptime <= seen.uptime);
        if !seen.hears_writer || seen.lag <= tolerated {
            return false;
        }
        let (uptime, lag) = earlier.unwrap_or((seen.uptime, seen.lag));
        let is_due = TREND_INTERVAL <= seen.uptime - uptime;
        self.lagging = Some(if is_due { (seen.uptime, seen.lag) } else { (uptime, lag) });
        is_due && lag <= seen.lag
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TICK: Duration = Duration::from_millis(50);

    /// The uptime at which a server is renewed, if that is within ten minutes.
    fn run(renewals: &mut Renewals, observe: impl Fn(Duration) -> Observation) -> Option<(Duration, Cause)> {
        (0..12_000).map(|ticks| TICK * ticks).find_map(|uptime| {
            Some((
                uptime,
                renewals.step(Observation {
                    uptime,
                    ..observe(uptime)
                })?,
            ))
        })
    }

    fn healthy() -> Observation {
        Observation {
            start_time: 8 * TICK,
            hears_writer: true,
            ..Observation::default()
        }
    }

    #[test]
    fn a_reader_that_never_keeps_up_spends_most_of_its_time_serving() {
        for seed in 1..200 {
            let (mut renewals, start_time) = (Renewals::new(seed, 4 << 30), TICK * (4 + seed % 80));
            let observe = |uptime| Observation {
                start_time,
                lag: start_time + uptime / (1 + seed % 2),
                is_stuck: seed % 3 == 0,
                ..healthy()
            };
            for round in 0..10 {
                let (uptime, _) = run(&mut renewals, observe).expect("it is renewed");
                let factor = if round < 2 { 1 } else { 4 };
                assert!(
                    start_time * factor <= uptime && uptime < 3 * RENEWAL_BACKOFF_MAX,
                    "seed {seed}, round {round}"
                );
            }
        }
    }

    #[test]
    fn a_reader_that_catches_up_or_has_no_writer_is_kept() {
        let mut renewals = Renewals::new(1, 4 << 30);
        assert_eq!(
            run(&mut renewals, |uptime| Observation {
                lag: (100 * TICK).saturating_sub(uptime),
                ..healthy()
            }),
            None
        );
        assert_eq!(
            run(&mut renewals, |lag| Observation {
                lag,
                is_stuck: true,
                hears_writer: false,
                ..healthy()
            }),
            None
        );
    }

    #[test]
    fn readers_are_renewed_at_different_times_before_their_holds_lapse() {
        let observe = |uptime: Duration| Observation {
            held_bytes: uptime.as_secs(),
            ..healthy()
        };
        let ends = (1..=15).map(|number| run(&mut Renewals::new(number, 100), observe).unwrap());
        let ends = std::collections::BTreeMap::from_iter(ends);
        assert!(
            ends.len() == 15
                && ends
                    .iter()
                    .all(|(uptime, cause)| uptime.as_secs() < 80 && *cause == Cause::Size)
        );
        let aged = |held_bytes| {
            Renewals::new(1, 100).step(Observation {
                uptime: POSITION_AGE_MAX,
                held_bytes,
                ..healthy()
            })
        };
        assert_eq!([aged(0), aged(1)], [None, Some(Cause::Age)]);
    }
}
