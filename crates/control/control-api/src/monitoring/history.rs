//! Queries of the metric history.

use serde::{Deserialize, Serialize};

use super::catalog::{Metric, Unit};
use crate::time::Time;

/// The queries of one request.
pub const QUERIES_MAX: usize = 500;
/// The periods of all queries of one request together.
pub const POINTS_MAX: usize = 25_000;

/// Reads the history of a cluster's metrics.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct GetMetrics {
    /// The beginning of the first period. It is rounded down to a second, or to a minute for periods of whole minutes.
    pub start: Time,
    /// The exclusive end.
    pub end: Time,
    /// What is read.
    pub queries: Vec<MetricQuery>,
}

/// One statistic of one metric.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MetricQuery {
    /// The metric.
    pub metric: Metric,
    /// The instances whose samples are included.
    #[serde(default)]
    pub subject: Subject,
    /// How the samples of a period are combined.
    #[serde(default)]
    pub statistic: Statistic,
    /// The length of a period. Only multiples of 60 reach back further than an hour.
    pub period_seconds: u32,
}

/// Some instances of a cluster.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Subject {
    /// All of them.
    #[default]
    Cluster,
    /// The instance that was the writer at the time of each sample.
    Writer,
    /// Those that were readers at that time.
    Readers,
    /// The instance of this name, and the writers that it has replaced.
    Instance(String),
}

/// A function of the samples of a period. There is one sample for each second and instance.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[expect(missing_docs, reason = "the names are those of the functions")]
pub enum Statistic {
    #[default]
    Average,
    Minimum,
    Maximum,
    Sum,
    SampleCount,
}

/// The result of [`GetMetrics`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MetricHistory {
    /// One series for each query, in their order.
    pub series: Vec<Series>,
    /// The hosts that did not answer. Their samples are missing.
    pub missing_hosts: Vec<String>,
}

/// The periods that have samples, oldest first.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Series {
    /// The metric.
    pub metric: Metric,
    /// The unit of the values.
    pub unit: Unit,
    /// The beginning of each period, in Unix seconds.
    pub times: Vec<i64>,
    /// The statistic of each period.
    pub values: Vec<f64>,
}
