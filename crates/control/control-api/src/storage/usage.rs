//! What the space on the storage nodes is used for.

use serde::{Deserialize, Serialize};

/// Measures the selected cluster, or else all of them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MeasureStorageUsage;

/// The space on the disks of all storage nodes that have answered, so each page counts once for each of its segments.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StorageUsage {
    /// The clusters, oldest first. Data that several of them share counts for the oldest.
    pub clusters: Vec<ClusterUsage>,
    /// The journals, which all clusters share. They have the latest changes, before those are in layer files.
    pub journal_bytes: u64,
    /// The nodes that are not included.
    pub missing_nodes: Vec<String>,
}

/// Estimates of one cluster's layer files. Each byte counts in the first field that applies to it.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct ClusterUsage {
    /// The cluster.
    pub name: String,
    /// The uncompressed size of one copy of its tables and indexes, if its writer answers. This is no part of the sum.
    pub size_bytes: Option<u64>,
    /// The current data.
    pub live_bytes: u64,
    /// Older versions within the retention period, abandoned timelines, and the volumes from before a major version upgrade.
    pub history_bytes: u64,
    /// Older versions that the backup has not uploaded yet.
    pub backup_bytes: u64,
    /// Older versions that a reader, a replication slot or another region holds.
    pub replication_bytes: u64,
    /// Data that only its clones still need.
    pub clone_bytes: u64,
    /// Data that nothing needs, and that compaction frees.
    pub reclaimable_bytes: u64,
}
