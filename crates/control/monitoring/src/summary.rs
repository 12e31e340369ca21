//! What is kept of the samples of one period.

use control_api::monitoring::{Metric, Statistic};
use serde::{Deserialize, Serialize};

/// A summary of at least one sample.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct Summary {
    pub(crate) count: u32,
    pub(crate) sum: f64,
    pub(crate) min: f32,
    pub(crate) max: f32,
}

impl Summary {
    pub(crate) fn of(value: f32) -> Summary {
        Summary {
            count: 1,
            sum: value.into(),
            min: value,
            max: value,
        }
    }

    /// The summary of the samples of both.
    pub(crate) fn merge(self, other: Summary) -> Summary {
        Summary {
            count: self.count + other.count,
            sum: self.sum + other.sum,
            min: self.min.min(other.min),
            max: self.max.max(other.max),
        }
    }

    /// Combines the summaries of two instances for the same period.
    pub(crate) fn combine(self, other: Summary, metric: Metric) -> Summary {
        let (lower, higher) = if self.mean() <= other.mean() {
            (self, other)
        } else {
            (other, self)
        };
        let merged = self.merge(other);
        match metric {
            Metric::AuroraReplicaLagMaximum => Summary {
                max: merged.max,
                ..higher
            },
            Metric::AuroraReplicaLagMinimum => Summary {
                min: merged.min,
                ..lower
            },
            _ => merged,
        }
    }

    pub(crate) fn value(self, statistic: Statistic) -> f64 {
        match statistic {
            Statistic::Average => self.mean(),
            Statistic::Minimum => self.min.into(),
            Statistic::Maximum => self.max.into(),
            Statistic::Sum => self.sum,
            Statistic::SampleCount => self.count.into(),
        }
    }

    /// A stored sum is rounded, which must not move the mean beyond the extremes.
    fn mean(self) -> f64 {
        (self.sum / f64::from(self.count))
            .max(self.min.into())
            .min(self.max.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instances_are_pooled_except_for_the_extremes_of_replica_lag() {
        let (steady, spiking) = (Summary::of(7.0), Summary::of(0.0).merge(Summary::of(8.0)));
        let combined = |metric| {
            [Statistic::Average, Statistic::Maximum].map(|statistic| steady.combine(spiking, metric).value(statistic))
        };
        assert_eq!(combined(Metric::AuroraReplicaLag), [5.0, 8.0]);
        assert_eq!(combined(Metric::AuroraReplicaLagMaximum), [7.0, 8.0]);
        assert_eq!(combined(Metric::AuroraReplicaLagMinimum)[0], 4.0);
    }
}
