//! When each part of the log became durable, by one monotonic clock.
//!
//! Invariant: an age is never understated, and is overstated by at most 1/32.

use std::time::Duration;

use units::Lsn;

/// Samples are merged when there are this many, which leaves far fewer even after years.
const SAMPLES_MAX: usize = 4096;
/// A merged sample spans at most this fraction of its age.
const RESOLUTION: u32 = 32;

/// The log between the previous sample and `end` became durable between `first_at` and `last_at`.
#[derive(Debug)]
struct Sample {
    end: Lsn,
    first_at: Duration,
    last_at: Duration,
}

#[derive(Debug)]
pub(crate) struct LogAges {
    /// The log up to here was durable before the first observation, so it may have any age.
    origin: Lsn,
    samples: Vec<Sample>,
}

impl LogAges {
    pub(crate) fn new(now: Duration, durable: Lsn) -> LogAges {
        LogAges {
            origin: durable,
            samples: vec![Sample {
                end: durable,
                first_at: now,
                last_at: now,
            }],
        }
    }

    pub(crate) fn durable(&self) -> Lsn {
        self.samples.last().map_or(self.origin, |last| last.end)
    }

    pub(crate) fn note_durable(&mut self, now: Duration, end: Lsn) {
        if end <= self.durable() {
            return;
        }
        if SAMPLES_MAX <= self.samples.len() {
            self.samples.dedup_by(|later, earlier| {
                let is_close = later.last_at - earlier.first_at <= (now - later.last_at) / RESOLUTION;
                if is_close {
                    (earlier.end, earlier.last_at) = (later.end, later.last_at);
                }
                is_close
            });
        }
        self.samples.push(Sample {
            end,
            first_at: now,
            last_at: now,
        });
    }

    /// The age of the oldest log above `position`. It is a lower bound unless [`LogAges::covers`] that position.
    pub(crate) fn age_above(&self, now: Duration, position: Lsn) -> Duration {
        let next = self
            .samples
            .get(self.samples.partition_point(|sample| sample.end <= position));
        next.map_or(Duration::ZERO, |sample| now - sample.first_at)
    }

    pub(crate) fn covers(&self, position: Lsn) -> bool {
        self.origin <= position
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hours_of_samples_stay_bounded_and_accurate() {
        let (time, count) = (|step: u64| Duration::from_millis(10 * step), 1_000_000);
        let mut ages = LogAges::new(time(0), Lsn::ZERO);
        (1..=count).for_each(|step| ages.note_durable(time(step), Lsn::from_raw(step)));
        assert!(ages.samples.len() <= SAMPLES_MAX);
        for position in (0..count).step_by(97) {
            let (exact, age) = (
                time(count - position - 1),
                ages.age_above(time(count), Lsn::from_raw(position)),
            );
            assert!(
                exact <= age && age <= exact + exact / RESOLUTION,
                "{age:?} instead of {exact:?}"
            );
        }
        assert_eq!(ages.age_above(time(2 * count), Lsn::from_raw(count)), Duration::ZERO);
    }
}
