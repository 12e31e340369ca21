//! Compares the recent samples of one metric with its target.

use std::collections::VecDeque;
use std::time::Duration;

use control_api::scaling::{AutoscalingPolicy, TargetTracking};

use super::observation::{Metric, Observation};

/// The number of samples that are kept.
const SAMPLES_COUNT: usize = 5;
/// The load is high if this many of them are,
const HIGH_SAMPLES_MIN: usize = 4;
/// and low if this many are.
const LOW_SAMPLES_MIN: usize = 3;
/// A reader is removed only if the others would stay within this share of the target, so that noise does not add it again.
const SCALE_IN_SHARE: f64 = 0.8;
/// The same for the last reader, whose load goes to the writer.
const LAST_READER_SHARE: f64 = 0.5;

/// The samples of one metric, since the policy or the readers last changed.
pub(super) struct Tracker {
    metric: Metric,
    tracking: TargetTracking,
    samples: VecDeque<Sample>,
    low_since: Option<Duration>,
}

struct Sample {
    total: f64,
    /// The other readers could take the load of one.
    is_low: bool,
    /// They would exceed the target.
    needs_all_readers: bool,
}

impl Tracker {
    pub(super) fn all_of(policy: &AutoscalingPolicy) -> Vec<Tracker> {
        let new = |(metric, tracking): (Metric, Option<TargetTracking>)| {
            Some(Tracker {
                metric,
                tracking: tracking?,
                samples: VecDeque::new(),
                low_since: None,
            })
        };
        let metrics = [(Metric::Cpu, policy.cpu), (Metric::Connections, policy.connections)];
        metrics.into_iter().filter_map(new).collect()
    }

    pub(super) fn record(&mut self, now: Duration, seen: &Observation) {
        let share = if seen.readers.len() == 1 {
            LAST_READER_SHARE
        } else {
            SCALE_IN_SHARE
        };
        let after_removal = seen.average_after_removal(self.metric);
        self.samples.push_front(Sample {
            total: seen.total(self.metric),
            is_low: after_removal.is_some_and(|average| average <= share * self.tracking.target),
            needs_all_readers: after_removal.is_some_and(|average| self.tracking.target < average),
        });
        self.samples.truncate(SAMPLES_COUNT);
        let is_low = LOW_SAMPLES_MIN <= self.samples.iter().filter(|sample| sample.is_low).count();
        self.low_since = is_low.then(|| self.low_since.unwrap_or(now));
    }

    /// The number of readers that brings a load above the target down to it. It is 0 if one instance suffices.
    pub(super) fn readers_needed(&self, seen: &Observation) -> usize {
        match (self.sustained_total() / self.tracking.target).ceil() as usize {
            0 | 1 => 0,
            // The writer's CPU time includes its writes. The first reader shows how much of it the reads take.
            _ if self.metric == Metric::Cpu && seen.available_count() == 0 => 1,
            needed => needed,
        }
    }

    pub(super) fn needs_all_readers(&self) -> bool {
        HIGH_SAMPLES_MIN <= self.samples.iter().filter(|sample| sample.needs_all_readers).count()
    }

    pub(super) fn may_scale_out(&self, last_added_ago: Option<Duration>) -> bool {
        last_added_ago.is_none_or(|age| self.tracking.scale_out_cooldown_seconds <= age.as_secs())
    }

    pub(super) fn may_scale_in(&self) -> bool {
        !self.tracking.is_scale_in_disabled
    }

    /// Whether the load is low now, and has been for the whole cooldown.
    pub(super) fn has_been_low(&self, now: Duration) -> bool {
        let has_lasted = |since| self.tracking.scale_in_cooldown_seconds <= now.saturating_sub(since).as_secs();
        self.samples.front().is_some_and(|sample| sample.is_low) && self.low_since.is_some_and(has_lasted)
    }

    pub(super) fn restart_cooldown(&mut self) {
        self.low_since = None;
    }

    pub(super) fn describe_high(&self, seen: &Observation) -> String {
        self.describe(seen, self.sustained_total(), "above")
    }

    pub(super) fn describe_low(&self, seen: &Observation) -> String {
        self.describe(seen, seen.total(self.metric), "below")
    }

    fn describe(&self, seen: &Observation, total: f64, relation: &str) -> String {
        let (subject, unit) = match (self.metric, seen.available_count()) {
            (Metric::Cpu, 0) => ("the writer served the reader endpoint and its CPU utilization", "%"),
            (Metric::Cpu, _) => ("the readers' average CPU utilization", "%"),
            (Metric::Connections, 0) => ("the number of the reader endpoint's connections to the writer", ""),
            (Metric::Connections, _) => ("the readers' average number of connections", ""),
        };
        let average = (10.0 * total / seen.available_count().max(1) as f64).round() / 10.0;
        let target = self.tracking.target;
        format!("{subject} was {average}{unit}, {relation} the target of {target}{unit}")
    }

    /// The load that enough samples have reached.
    fn sustained_total(&self) -> f64 {
        let mut totals = Vec::from_iter(self.samples.iter().map(|sample| sample.total));
        totals.sort_by(|left, right| right.total_cmp(left));
        totals.get(HIGH_SAMPLES_MIN - 1).copied().unwrap_or(0.0)
    }
}
