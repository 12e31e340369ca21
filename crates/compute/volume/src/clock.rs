//! The volume's time on several hosts: the median of the three zones' wall clocks.
//!
//! Flush headers and retention marks use this time, so a writer whose own clock is wrong neither gives up the retention window nor
//! misdates its commits. While a zone is silent, the volume's previous time takes its place in the median. All offsets here are
//! relative to the local wall clock.

use std::collections::BTreeMap;
use std::time::Duration;

use units::Zone;
use wire_format::lease::Grant;

/// Smaller differences are within the error of a measurement, and change nothing.
const TOLERANCE_US: u64 = 1_000_000;
/// An answer that took longer is too inexact.
const ROUND_TRIP_MAX: Duration = Duration::from_micros(TOLERANCE_US);
/// A zone that was not heard for this long is left out.
const SAMPLE_AGE_MAX: Duration = Duration::from_secs(3);

/// See the module.
#[derive(Default, Debug)]
pub struct VolumeClock {
    /// By zone and node: when the node last answered, and its offset.
    samples: BTreeMap<(Zone, String), (Duration, i64)>,
    /// The previous writer's time, as the storage nodes have kept it.
    inherited_us: Option<i64>,
    offset_us: Option<i64>,
}

impl VolumeClock {
    /// A node's grant has arrived at `now`, when the local wall clock showed `wall_us`.
    pub fn note_grant(
        &mut self,
        now: Duration,
        wall_us: i64,
        round_trip: Duration,
        node: (Zone, String),
        grant: &Grant,
    ) {
        if round_trip <= ROUND_TRIP_MAX {
            let granted_us = wall_us - round_trip.as_micros() as i64 / 2;
            let offset_of = |time_us: u64| time_us.cast_signed().saturating_sub(granted_us);
            self.samples.insert(node, (now, offset_of(grant.node_time_us)));
            self.inherited_us = grant.volume_time_us.map(offset_of).or(self.inherited_us);
        }
    }

    /// Decides by how much the volume's time is ahead of the local wall clock. `None`: too few zones have answered so far.
    pub fn adjust(&mut self, now: Duration) -> Option<i64> {
        self.samples.retain(|_, (at, _)| now < *at + SAMPLE_AGE_MAX);
        // The same node stands for its zone for as long as it answers.
        let zones = BTreeMap::from_iter(self.samples.iter().map(|((zone, _), (_, offset))| (*zone, *offset)));
        let mut offsets = Vec::from_iter(zones.into_values());
        match offsets.len() {
            0 | 1 => return self.offset_us,
            // Without a previous time the earlier clock counts, which retains more.
            2 => offsets.push(self.offset_us.or(self.inherited_us).unwrap_or(i64::MIN)),
            _ => {}
        }
        offsets.sort_unstable();
        let preferred = [Some(0), self.offset_us].into_iter().flatten();
        let mut close = preferred.filter(|offset| offsets[1].abs_diff(*offset) <= TOLERANCE_US);
        self.offset_us = close.next().or(Some(offsets[1]));
        self.offset_us
    }

    /// The last result of [`VolumeClock::adjust`].
    pub fn offset_us(&self) -> Option<i64> {
        self.offset_us
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600_000_000;
    const TRUTH: i64 = 1000 * HOUR;

    /// The error of the volume's time, given those of the writer's clock, the zones' clocks and the previous writer's time.
    fn error(own: i64, zones: &[i64], inherited: Option<i64>) -> Option<i64> {
        let mut clock = VolumeClock::default();
        for (zone, error) in [Zone::A, Zone::B, Zone::C].into_iter().zip(zones) {
            let grant = Grant {
                is_exclusive: true,
                node_time_us: (TRUTH + error).cast_unsigned(),
                volume_time_us: inherited.map(|error| (TRUTH + error).cast_unsigned()),
            };
            clock.note_grant(
                Duration::ZERO,
                TRUTH + own,
                Duration::ZERO,
                (zone, String::new()),
                &grant,
            );
        }
        clock.adjust(Duration::ZERO).map(|offset| own + offset)
    }

    #[test]
    fn one_wrong_clock_does_not_change_the_volume_time() {
        for wrong in [HOUR, -HOUR] {
            assert_eq!(error(wrong, &[wrong, 0, 0], None), Some(0));
            assert_eq!(error(0, &[0, 0, 0], Some(wrong)), Some(0));
            assert_eq!(
                error(wrong, &[wrong, 0], Some(0)),
                Some(0),
                "the old writer's zone is lost"
            );
            assert_eq!(error(0, &[wrong, 0], Some(0)), Some(0));
            assert_eq!(error(wrong, &[wrong, 0], None), Some(wrong.min(0)));
        }
        assert_eq!(error(HOUR, &[HOUR], Some(0)), None);
    }

    #[test]
    fn a_clock_that_is_nearly_right_is_used_as_it_is() {
        assert_eq!(error(300, &[0, 100, 300], None), Some(300));
    }
}
