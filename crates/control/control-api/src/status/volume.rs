//! The status of a cluster's volume.

use serde::{Deserialize, Serialize};

use crate::engine::{EngineName, EngineVersion};

/// The volume, as the metadata store and the writer know it.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct Volume {
    /// Its identifier.
    pub id: Option<String>,
    /// The engine whose data it holds.
    pub engine: EngineName,
    /// The engine's major version, such as `17` or `10.11`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub engine_version: Option<EngineVersion>,
    /// The writer epoch.
    pub epoch: Option<u64>,
    /// The log is durable up to this LSN.
    pub durable_lsn: Option<String>,
    /// The time span of asynchronous commits that a crash of the writer may lose. With 0, all commits are synchronous.
    pub async_commit_window_ms: Option<u64>,
    /// The size of its data.
    pub size_bytes: Option<u64>,
    /// The number of its protection groups.
    pub groups: usize,
    /// The kinds of each group's segments.
    pub segments: Option<SegmentKinds>,
    /// The unused space in its protection groups.
    pub free_bytes: Option<u64>,
    /// Which quorums hold.
    pub quorum: Quorums,
    /// The segments that are moving between nodes.
    pub changes: Option<Vec<SegmentMove>>,
    /// The retention period.
    pub retention_seconds: Option<u64>,
    /// Less than the retention period is kept, because a disk is nearly full.
    #[serde(rename = "retention_gives_way")]
    pub is_retention_reduced: Option<bool>,
    /// The storage nodes' disks are down to their reserve, so tables cannot grow.
    pub is_full: Option<bool>,
    /// The GC horizon: no page versions and no log are kept below it.
    #[serde(rename = "floor_lsn")]
    pub gc_horizon_lsn: Option<String>,
    /// The bytes that the writer has sent to all storage nodes since it started.
    pub log_bytes_shipped: Option<u64>,
    /// The bytes of log that the writer has received from its server since it started.
    pub log_bytes_received: Option<u64>,
    /// Its logical replication slots.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replication_slots: Vec<ReplicationSlot>,
}

/// A logical replication slot.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReplicationSlot {
    /// Its name.
    pub name: String,
    /// Its output plugin.
    pub plugin: String,
    /// Whether it is in use, or can be.
    pub state: SlotState,
    /// Its consumer has confirmed the commits below this LSN.
    pub confirmed_lsn: String,
    /// The durable WAL beyond that, unless the slot is invalid.
    pub lag_bytes: Option<u64>,
    /// The WAL that it retains in the volume.
    pub retained_bytes: u64,
    /// It is invalidated if it retains more.
    pub retained_bytes_max: Option<u64>,
    /// Why it is invalid.
    pub invalid_because: Option<String>,
    /// It predates a clone, a restore, a backtrack or a change of the primary region.
    pub is_inherited: bool,
}

/// The state of a replication slot.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SlotState {
    /// A consumer is using it.
    Active,
    /// It waits for its consumer.
    Inactive,
    /// It can only be dropped.
    Invalid,
}

/// One replica of a protection group.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Segment {
    /// Its protection group.
    pub group: u32,
    /// Its storage node.
    pub node: String,
    /// It stores only log.
    pub is_tail: bool,
    /// It is reachable and intact, and therefore counts towards the quorum.
    pub is_voting: bool,
}

/// The kinds of a protection group's six segments.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SegmentKinds {
    /// All six store pages and log.
    Full,
    /// Each zone has one full segment, and one tail segment that stores only log.
    FullAndTail,
}

/// The quorums of all protection groups together.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct Quorums {
    /// Commits need this one.
    pub write: Quorum,
    /// Volume recovery needs this one.
    pub read: Quorum,
    /// The nodes with a segment that is excluded from the quorum.
    pub missing: Vec<String>,
    /// What to do about a lost quorum.
    pub hint: Option<String>,
}

/// Whether enough segments are available.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Quorum {
    /// Every protection group has enough.
    Ok,
    /// At least one has too few.
    #[default]
    Lost,
}

/// A segment that is moving from one storage node to another.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SegmentMove {
    /// Its protection group.
    pub group: u32,
    /// The node that loses the segment.
    pub leaving: String,
    /// The node that receives it.
    pub joining: String,
    /// The current step, in words.
    pub activity: String,
    /// About how much is copied.
    pub copied_bytes: u64,
    /// About how much there is to copy in all.
    pub copied_bytes_expected: u64,
    /// The reason, if rebalancing has started the move.
    pub why: Option<String>,
}
