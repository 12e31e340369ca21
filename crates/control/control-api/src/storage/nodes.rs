//! The storage nodes of a host, and the relocation of segments between them.

use serde::{Deserialize, Serialize};

use crate::instances::State;

/// The names of the availability zones.
pub const ZONES: [&str; 3] = ["a", "b", "c"];

/// Lists the storage nodes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ListStorageNodes;

/// All storage nodes, and the conditions under which segments leave one automatically.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StorageList {
    /// The nodes.
    pub storage: Vec<ListedNode>,
    /// The segments of a node that is unreachable this long are rebuilt; null for never.
    pub replace_after_ms: Option<u64>,
    /// Null if rebalancing is off.
    #[serde(rename = "heat")]
    pub rebalancing: Option<Rebalancing>,
}

/// A storage node. What it reports itself is null until the control process has received a heartbeat from it.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct ListedNode {
    /// Its name.
    pub name: String,
    /// Its host, if there are several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// The directory that `--disk` has named.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk: Option<String>,
    /// Its zone.
    pub zone: String,
    /// Where it listens.
    pub address: String,
    /// The state of its daemon.
    pub state: State,
    /// Its last heartbeat is recent.
    pub alive: bool,
    /// The age of that heartbeat.
    pub silent_ms: Option<u64>,
    /// How many segments are assigned to it.
    #[serde(rename = "copies")]
    pub segments: usize,
    /// What the operator has requested for it.
    #[serde(rename = "wish")]
    pub desired_state: Option<DesiredState>,
    /// The used space of its file system.
    pub disk_used_bytes: Option<u64>,
    /// The size of its file system.
    pub disk_total_bytes: Option<u64>,
    /// The size of its segments.
    pub held_bytes: Option<u64>,
    /// How long a sync of its disk takes.
    pub sync_us: Option<u64>,
}

/// What the operator has requested for a storage node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DesiredState {
    /// It keeps its segments, and may receive more.
    Keep,
    /// Its segments are being rebuilt.
    Replace,
    /// Its segments are being moved away, and it receives no others.
    Drain,
}

/// When segments move away from full and slow disks.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Rebalancing {
    /// A disk with less free space than this is full.
    pub free_percent_min: u8,
    /// A disk whose syncs take this many times the median of the others is slow.
    pub slow_factor: u32,
    /// How long it must stay slow.
    pub slow_seconds: u64,
    /// The time between the starts of two moves.
    pub pause_seconds: u64,
}

/// The storage node that an operation has changed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StorageNode {
    /// Its name.
    pub name: String,
    /// Its zone.
    pub zone: String,
    /// Its address.
    pub address: String,
}

/// Starts another storage node, which is a spare until it receives a segment.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AddStorageNode {
    /// Its zone; by default the one with the fewest nodes.
    pub zone: Option<String>,
    /// Its host; by default this one, or one in the zone.
    pub host: Option<String>,
    /// The absolute path of a directory on that host, in which the node keeps its files.
    pub disk: Option<String>,
}

/// Rebuilds the segments that a node has or has lost. The work continues if the caller ends.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReplaceStorageNode {
    /// The node.
    pub name: String,
    /// Waits until the segments are rebuilt.
    pub waits: bool,
}

/// Moves all segments away from a node, and assigns it no others. The work continues if the caller ends.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DrainStorageNode {
    /// The node.
    pub name: String,
    /// Waits until the node is empty.
    pub waits: bool,
}

/// The result of [`ReplaceStorageNode`] and [`DrainStorageNode`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Relocation {
    /// The node.
    pub name: String,
    /// How far the relocation of its segments is.
    pub state: RelocationState,
}

/// How far the relocation of a node's segments is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RelocationState {
    /// It continues in the background.
    InProgress,
    /// All segments are relocated.
    Completed,
    /// The node had no segment to replace.
    NotNeeded,
    /// The node came back in time, or the replacement was cancelled, so the node keeps its segments.
    Cancelled,
}

/// Cancels the replacement or the draining of a node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct KeepStorageNode {
    /// The node.
    pub name: String,
}

/// Stops a node that has no segments, and deletes its files.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RemoveStorageNode {
    /// The node.
    pub name: String,
}
