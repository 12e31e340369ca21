//! The request that replaces a cluster's volume with a fork, and the record of the volume that it replaces.

use serde::{Deserialize, Serialize};

/// An order to go on from another place of the cluster's histories.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Backtrack {
    /// The store gives each order one of its own.
    pub number: u64,
    /// The identity of the cluster's volume, or of one that it has left.
    pub volume: String,
    /// The writer epoch that wrote the last flush which is to stay,
    pub epoch: u64,
    /// and its end.
    pub lsn: u64,
    /// Makes it a request for an upgrade to this major version, which has no position. A writer carries that out only when it starts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upgrade_to: Option<u32>,
}

/// When and where a backtrack left a volume.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Abandonment {
    /// The writer's wall clock, in microseconds since 1970.
    pub at_us: u64,
    /// The recovered end of its log.
    pub end: u64,
    /// Where the next volume went on.
    pub to: u64,
    /// A global database has replaced it, so only the backup may still need it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_superseded: bool,
    /// If an upgrade has replaced it: the first epoch of the upgraded volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upgrade_epoch: Option<u64>,
}
