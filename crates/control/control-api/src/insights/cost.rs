//! What the metered usage would cost under Aurora's two storage configurations.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::time::Time;

/// Prices the usage of the call's cluster, or of all clusters if the call names none.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct GetCost {
    /// The default is 30 days before the end.
    pub start: Option<Time>,
    /// The default is now.
    pub end: Option<Time>,
    /// The number of queries for each cluster. The default is 10.
    pub limit: Option<usize>,
}

/// The cost of clusters over a range of time.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CostReport {
    /// The start of the range, rounded down to the resolution of the history.
    pub start: Time,
    /// Its end, rounded up.
    pub end: Time,
    /// The currency of all amounts.
    pub currency: String,
    /// The editable price file.
    pub prices_file: PathBuf,
    /// The clusters.
    pub clusters: Vec<ClusterCost>,
    /// Hosts that did not answer, and whose instances are therefore missing.
    pub missing_hosts: Vec<String>,
}

/// The cost of one cluster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ClusterCost {
    /// Its name.
    pub cluster: String,
    /// What was metered.
    pub usage: Usage,
    /// The cost with Aurora Standard.
    pub standard: Cost,
    /// The cost with Aurora I/O-Optimized.
    pub io_optimized: Cost,
    /// The configuration with the lower total.
    pub cheaper: StorageType,
    /// The queries with the most I/O, in descending order.
    pub queries: Vec<QueryCost>,
}

/// A storage configuration of Aurora.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StorageType {
    /// Each I/O is charged.
    Standard,
    /// I/O is included in higher prices for instances and storage.
    IoOptimized,
}

/// The metered usage of a cluster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Usage {
    /// For how long the cluster was metered within the range.
    pub hours: f64,
    /// The running time of its instances of a fixed size, by class. `default` stands for instances without one.
    pub instance_hours: BTreeMap<String, f64>,
    /// The capacity that its serverless instances have had over time.
    #[serde(default)]
    pub acu_seconds: f64,
    /// The average size of its volume.
    pub storage_bytes: u64,
    /// Pages read from storage nodes.
    pub read_ios: u64,
    /// Writes of up to 4 KiB of WAL.
    pub write_ios: u64,
}

/// The cost under one configuration.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Cost {
    /// For instance hours.
    pub instances: f64,
    /// For ACU-seconds.
    #[serde(default)]
    pub serverless: f64,
    /// For the volume's size.
    pub storage: f64,
    /// For reads and writes.
    pub io: f64,
    /// The sum of the four.
    pub total: f64,
    /// The total, extrapolated from the metered time to a month of 730 hours.
    pub monthly: f64,
}

/// The I/O of one query, and its cost.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct QueryCost {
    /// The query's ID.
    pub id: String,
    /// The statement, with `?` in place of its literals.
    pub text: String,
    /// Pages read from storage nodes.
    pub read_ios: u64,
    /// Its share of the cluster's writes, by bytes of WAL.
    pub write_ios: u64,
    /// The cost of this I/O with Aurora Standard.
    pub standard: f64,
    /// The same with Aurora I/O-Optimized.
    pub io_optimized: f64,
}
