//! The range of time of a report, divided into periods.

use std::ops::Range;

use anyhow::Result;
use control_api::require;
use control_api::time::Time;
use serde::{Deserialize, Serialize};

use crate::config::{DAY, HOUR, MINUTE, TIERS};

const DEFAULT_PERIODS: [u64; 8] = [1, 5, 10, MINUTE, 5 * MINUTE, 15 * MINUTE, HOUR, 6 * HOUR];
const DEFAULT_POINTS_MAX: u64 = 360;
/// A range may begin so long before a tier's retention, so that "the last hour" is still available when the request arrives.
pub(crate) const GRACE_SECONDS: u64 = MINUTE;

/// Unix times and seconds. The start is a multiple of the period, and so is the end, unless it is the present.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Window {
    pub start: u64,
    pub end: u64,
    pub period: u64,
}

pub(crate) fn now() -> u64 {
    seconds(Time::now())
}

/// A requested range. By default it ends now, and has this length.
pub(crate) fn range(start: Option<Time>, end: Option<Time>, length: u64) -> Range<u64> {
    let end = end.map_or_else(now, seconds);
    start.map_or(end.saturating_sub(length), seconds)..end
}

fn seconds(time: Time) -> u64 {
    time.0.as_second().max(0).unsigned_abs()
}

impl Window {
    pub fn new(Range { start, end }: Range<u64>, period: Option<u64>, now: u64) -> Result<Window> {
        require!(
            start < end,
            InvalidArgument,
            "the start must be at least a second before the end"
        );
        let tier = TIERS.iter().find(|tier| now <= start + tier.retention + GRACE_SECONDS);
        let resolution = tier.map_or(HOUR, |tier| tier.resolution);
        let is_fit = |period: &u64| resolution <= *period && (end - start) / period <= DEFAULT_POINTS_MAX;
        let period = period.or(DEFAULT_PERIODS.into_iter().find(is_fit)).unwrap_or(DAY);
        require!(
            (1..=DAY).contains(&period),
            InvalidArgument,
            "the period must be between a second and a day"
        );
        require!(
            period.is_multiple_of(resolution),
            InvalidArgument,
            "the period must be a multiple of {resolution} seconds, which is the resolution of history of this age"
        );
        let start = start - start % period;
        Ok(Window {
            start,
            end: end.next_multiple_of(period).min(now).max(start),
            period,
        })
    }

    pub fn points_count(self) -> u64 {
        (self.end - self.start).div_ceil(self.period)
    }

    pub fn times(self) -> [Time; 2] {
        [self.start, self.end].map(|at| Time::of_micros(at * 1_000_000))
    }

    /// The load of so many seconds of activity.
    pub fn average(self, active_seconds: u64) -> f64 {
        active_seconds as f64 / (self.end - self.start).max(1) as f64
    }

    /// The load in each period. The last period may be shorter than the others.
    pub fn averages(self, active_seconds: &[u64]) -> Vec<f64> {
        let starts = (self.start..self.end).step_by(self.period as usize);
        let padded = active_seconds.iter().chain(std::iter::repeat(&0));
        starts
            .zip(padded)
            .map(|(start, active)| *active as f64 / self.period.min(self.end - start) as f64)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 1000 * DAY + 30;

    #[test]
    fn the_period_follows_the_length_and_the_age_of_the_range() {
        let period = |age, length, period| {
            Window::new(NOW - age..NOW - age + length, period, NOW)
                .ok()
                .map(|window| window.period)
        };
        assert_eq!(period(HOUR, HOUR, None), Some(10));
        assert_eq!(period(DAY, 10, None), Some(MINUTE));
        assert_eq!(period(DAY, 10, Some(1)), None);
        assert_eq!(period(10, 10, Some(0)), None);
    }

    #[test]
    fn the_future_does_not_dilute_the_load() -> Result<()> {
        assert_eq!(
            Window::new(NOW - 40..NOW + HOUR, Some(MINUTE), NOW)?.averages(&[60, 30]),
            [1.0, 1.0]
        );
        assert_eq!(Window::new(NOW + HOUR..NOW + DAY, None, NOW)?.points_count(), 0);
        Ok(())
    }
}
