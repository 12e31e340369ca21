//! The requests and answers of the control process: one line of JSON each.

mod forks;
mod progress;
mod request;

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::kv::{Outcome, Snapshot, Transaction};
pub use crate::parts::Patch;
use crate::report::{Report, StoreStatus};
use crate::secrets::key_cache::MetadataKey;
pub use forks::{Abandonment, Backtrack};
pub use progress::{NodesEncryption, VolumeEncryption};
pub use request::HostRequest;

/// The longest that one [`ControlRequest::Wait`] occupies a connection.
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(5);
/// The longest request. The largest has two descriptors, which take about 20 MB each for a volume of 128 TiB, and twice
/// that if every group is changing its members.
pub(crate) const LINE_BYTES_MAX: u64 = 128 << 20;

/// A request to the control process.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ControlRequest {
    /// The volume as it stands.
    Read,
    /// The same without the texts of the descriptor and the plan.
    Summary,
    /// Keep the plan of a volume that is to be made, unless there is a plan, or the volume. The instance that makes it, in however many
    /// attempts, goes by the one plan, so that no attempt leaves anything behind that the next one does not find.
    Plan {
        /// The volume's descriptor as it is to be.
        plan: String,
    },
    /// Make the volume, unless there is one: its first content is there. Only the holder of the taken epoch may.
    Create {
        /// The writer epoch that made it.
        epoch: u64,
        /// Its record.
        #[serde(rename = "record")]
        descriptor: String,
    },
    /// Take the next epoch for a cluster that has no writer yet: from now on only its holder changes the descriptor.
    TakeEpoch,
    /// Take the next epoch, unless another instance is the writer or another epoch was taken meanwhile.
    TakeEpochAs {
        /// The instance that asks.
        writer: String,
        /// The taken epoch as it has read it. A restarted instance keeps its name, so this stops its predecessor's late request.
        after: u64,
    },
    /// Replace the descriptor, if it is still at this revision and this epoch is the taken one.
    CompareAndSwap {
        /// Whose change it is.
        epoch: u64,
        /// What the change is based on.
        revision: u64,
        /// The new record.
        #[serde(rename = "record")]
        descriptor: String,
    },
    /// The same, with only the parts of the descriptor that differ from those at this revision.
    CompareAndPatch {
        /// Whose change it is.
        epoch: u64,
        /// What the change is based on.
        revision: u64,
        /// The difference.
        patch: Patch,
    },
    /// Name the instance that is to be the writer, unless a third one is named.
    SetWriter {
        /// Its name.
        name: String,
        /// Where its PostgreSQL listens.
        address: String,
        /// The writer that it takes over from.
        replaces: Option<String>,
    },
    /// Who is the writer?
    Writer,
    /// A storage node says that it is there, about every second.
    Heartbeat(Heartbeat),
    /// How are the storage nodes?
    Storage,
    /// How far have the living storage nodes encrypted their volumes?
    EncryptionProgress,
    /// For how long old versions are to be kept from now on. The instance that holds the epoch puts it into the descriptor.
    SetRetention {
        /// The window.
        seconds: u64,
    },
    /// Set the desired state of a storage node. The holder of each cluster's epoch carries it out, because no other
    /// process may move segments.
    #[serde(rename = "wish")]
    SetDesiredNodeState {
        /// The node.
        name: String,
        /// Its desired state.
        #[serde(rename = "wish")]
        state: DesiredNodeState,
    },
    /// A storage node is no more.
    ForgetStorage {
        /// Its name.
        name: String,
    },
    /// A request for the cluster with this key. All other requests are for the main cluster.
    Of {
        /// The cluster's key: letters and digits, never used again.
        cluster: String,
        /// What it asks.
        request: Box<ControlRequest>,
    },
    /// The cluster exists from now on, without a volume.
    AddCluster,
    /// The cluster is no more, and its volumes are discarded.
    RemoveCluster,
    /// Give no epoch up to this one any more: a volume that is restored has them in its history.
    SkipEpochs {
        /// The last of them.
        through: u64,
    },
    /// Keep the plan of a fork, before any of its segments is made. Only the holder of the taken epoch may.
    PlanFork {
        /// The fork's first epoch.
        epoch: u64,
        /// Its descriptor as it is to be.
        plan: String,
    },
    /// Assign an epoch for a timeline of a fork, without making it the taken one.
    ReserveEpoch,
    /// Keep how far the planned fork is filled. Only the holder of the taken epoch may.
    SetForkProgress {
        /// The taken epoch.
        epoch: u64,
        /// The holder's own description of it.
        progress: String,
    },
    /// Which fork is being filled?
    UnfinishedFork,
    /// The planned fork is the cluster's volume from now on. That fulfils an order for a backtrack.
    AdoptFork {
        /// The fork's first epoch, which is the taken one.
        epoch: u64,
        /// Its descriptor.
        descriptor: String,
        /// Of the volume before it, if there is one.
        leaving: Option<Abandonment>,
    },
    /// Discard the planned fork, if there is one. That refuses an order for a backtrack.
    AbandonFork {
        /// The taken epoch.
        epoch: u64,
        /// For the operator.
        why: String,
    },
    /// Keep this order until the holder of an epoch has carried it out or refused it.
    OrderBacktrack(Backtrack),
    /// Which volumes has the cluster?
    Histories,
    /// Replace the descriptor of an abandoned volume, if it is still as it was read.
    #[serde(rename = "change_left")]
    ChangeAbandoned {
        /// [`AbandonedVolume::number`].
        number: u64,
        /// What the change is based on.
        before: String,
        /// The new one.
        descriptor: String,
    },
    /// Discard an abandoned volume.
    #[serde(rename = "discard_left")]
    DiscardAbandoned {
        /// [`AbandonedVolume::number`].
        number: u64,
    },
    /// Which volumes are discarded?
    Discarded,
    /// No storage node has anything of a discarded volume any more.
    ForgetDiscarded {
        /// [`Discarded::number`].
        number: u64,
    },
    /// Where the writer's GC horizon is to wait for the cluster's backup; `None`: nowhere.
    SetBackupHold(Option<BackupHold>),
    /// [`crate::Store::read`].
    ReadPrefix {
        /// The beginning of the keys.
        prefix: String,
    },
    /// [`crate::Store::commit`].
    Commit(Transaction),
    /// [`crate::Store::wait`].
    Wait {
        /// The beginning of the keys.
        prefix: String,
        /// The revision that the caller has read.
        after: u64,
        /// How long to wait; the control process answers after a few seconds at the latest.
        timeout: Duration,
    },
    /// A request of a polling loop. If it only reads, its answer may be slightly stale.
    Recent(Box<ControlRequest>),
    /// A request about this host's part in the store.
    Host(HostRequest),
}

/// What a backup still has to fetch.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BackupHold {
    /// The epoch of the position above which it needs every version.
    pub epoch: u64,
    /// Its LSN.
    pub lsn: u64,
    /// No more log than this is kept for it.
    pub backlog_bytes: u64,
}

/// A volume that was the cluster's until a backtrack. Nobody writes to it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AbandonedVolume {
    /// Later ones have higher numbers.
    pub number: u64,
    /// Its last descriptor.
    pub descriptor: String,
    /// When and where.
    pub leaving: Abandonment,
}

/// All volumes of a cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Histories {
    /// The one that it has now.
    pub present: StoredVolume,
    /// Those that it has left, oldest first.
    pub left: Vec<AbandonedVolume>,
    /// Why the last order for a backtrack was not carried out.
    pub refusal: Option<String>,
}

/// A volume whose segments are to be removed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Discarded {
    /// Its own.
    pub number: u64,
    /// Its last descriptor, or its plan.
    pub descriptor: String,
}

/// What a storage node says of itself.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Heartbeat {
    /// Its name, such as `storage-1`.
    pub name: String,
    /// Its failure domain: `a`, `b` or `c`.
    pub zone: String,
    /// Where it listens.
    pub address: String,
    /// Used bytes of its disk.
    pub disk_used_bytes: u64,
    /// All bytes of its disk.
    pub disk_total_bytes: u64,
    /// Bytes of its journal and its layers.
    #[serde(default)]
    pub held_bytes: u64,
    /// How long its journal's syncs took lately, in microseconds; `None`: there were none.
    #[serde(default)]
    pub sync_us: Option<u64>,
    /// Where it runs; `None` on a single host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub location: Option<NodeLocation>,
    /// Its progress with each encrypted volume of the directory.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub encryption: Vec<VolumeEncryption>,
}

/// The failure domains of a storage node in a cluster of several hosts.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NodeLocation {
    /// Its host.
    pub host: String,
    /// The zone of that host, which on the first host may differ from the node's nominal zone.
    pub zone: String,
    /// Its disk, unless that is the one of the host's directory.
    pub disk: Option<String>,
}

/// What an operator wants of a storage node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DesiredNodeState {
    /// It keeps what it has, and may get more.
    Keep,
    /// These of its copies, by their segments' identities, are replaced by new ones; then it is as good as any other again.
    Replace(Vec<String>),
    /// Its copies leave it, and it gets no others.
    Drain,
}

/// A storage node, as the control process knows it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StorageNode {
    /// Its name.
    pub name: String,
    /// Its failure domain.
    pub zone: String,
    /// Where it listens.
    pub address: String,
    /// What an operator wants of it.
    pub wish: DesiredNodeState,
    /// It was heard of just now.
    pub is_alive: bool,
    /// It was silent for so long that its copies are replaced without anybody's asking.
    pub is_overdue: bool,
    /// For how long it has been silent; since the start of the control process, if it was not heard of since.
    pub silent_ms: u64,
    /// Used bytes of its disk.
    pub disk_used_bytes: u64,
    /// All bytes of its disk; 0: not known.
    pub disk_total_bytes: u64,
    /// Bytes of its journal and its layers.
    #[serde(default)]
    pub held_bytes: u64,
    /// How long its journal's syncs took lately, in microseconds; `None`: there were none, or it is not known.
    #[serde(default)]
    pub sync_us: Option<u64>,
    /// Where it runs; `None` on a single host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub location: Option<NodeLocation>,
}

/// All storage nodes, and what operators want of one cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Roster {
    /// The nodes, by name.
    pub nodes: Vec<StorageNode>,
    /// After how long a silence copies are replaced by themselves; `None`: never.
    pub replace_after_ms: Option<u64>,
    /// When copies move away from full and slow disks by themselves; `None`: never.
    #[serde(default)]
    pub heat: Option<RebalancingSettings>,
    /// For how long old versions are to be kept; `None`: nobody has asked for anything else than what the descriptor says.
    #[serde(default)]
    pub retention_seconds: Option<u64>,
    /// The number of the order for a backtrack, if one waits.
    #[serde(default)]
    pub backtrack: Option<u64>,
    /// What the cluster's backup still has to fetch, if it has one.
    #[serde(default)]
    pub backup_hold: Option<BackupHold>,
    /// The revision of the cluster's record as a member of a global database, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub global_revision: Option<u64>,
}

/// When copies move away from full and slow disks by themselves: one at a time, and only where another disk is clearly better.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct RebalancingSettings {
    /// A disk with less free, in percent of its size, is full. Low enough that merging layers, which needs room for a while,
    /// is no reason to move; so is one with less than 2 GiB.
    pub free_percent_min: u8,
    /// A disk whose syncs take so many times the median of the others', and at least 10 ms, is slow…
    pub slow_factor: u32,
    /// … if it is for so many seconds. Disks in clouds pause for a while now and then.
    pub slow_seconds: u64,
    /// Seconds from the beginning of one move to that of the next.
    pub pause_seconds: u64,
}

impl Default for RebalancingSettings {
    fn default() -> RebalancingSettings {
        RebalancingSettings {
            free_percent_min: 10,
            slow_factor: 5,
            slow_seconds: 180,
            pause_seconds: 60,
        }
    }
}

/// The volume in the store.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StoredVolume {
    /// Raised by every change.
    pub revision: u64,
    /// The taken epoch.
    pub epoch: u64,
    /// The descriptor; `None` before the volume is made.
    #[serde(rename = "record")]
    pub descriptor: Option<String>,
    /// What the volume is to be, while it is being made.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<String>,
    /// The order for a backtrack, if one waits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backtrack: Option<Backtrack>,
}

/// An instance, and where its clients go.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Instance {
    /// Its name.
    pub name: String,
    /// Where its PostgreSQL listens.
    pub address: String,
}

/// An answer.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ControlAnswer {
    /// The volume, after the change if one was asked for.
    Volume(StoredVolume),
    /// The same without the texts of the descriptor and the plan.
    Summary(StoredVolume),
    /// The descriptor was changed meanwhile, or another epoch was taken: nothing was done.
    Refused(StoredVolume),
    /// Another instance, the one of this name, is the writer: nothing was done.
    OtherWriter(String),
    /// The writer, if one was named.
    Writer(Option<Instance>),
    /// The storage nodes.
    Storage(Roster),
    /// The encrypted volumes of each living storage node.
    EncryptionProgress(NodesEncryption),
    /// The cluster's volumes.
    Histories(Box<Histories>),
    /// The reserved epoch.
    Epoch(u64),
    /// The plan and the progress of the fork that is being filled.
    UnfinishedFork(Option<(String, String)>),
    /// The discarded volumes of all clusters.
    Discarded(Vec<Discarded>),
    /// The entries under a prefix.
    Snapshot(Snapshot),
    /// The outcome of a commit.
    Outcome(Outcome),
    /// Whether a key under the prefix has changed.
    Changed(bool),
    /// The process's state, and the last heartbeat of each storage node on its host, with its age.
    Report(Report, Vec<(Heartbeat, Duration)>),
    /// The place and the health of the store.
    Status(StoreStatus),
    /// The latest content of the store that the host has.
    Exported(Option<Snapshot>),
    /// The metadata key that was requested.
    Key(MetadataKey),
    /// No reachable host has that key.
    MissingKey {
        /// The reason.
        why: String,
        /// The control process has just started, so the agent may provide the key in a moment.
        is_starting: bool,
    },
    /// The place where overwritten values remain, if there is one.
    Purged(Option<String>),
    /// The store is out of reach. The outcome of a change is unknown.
    Unavailable(String),
    /// Done.
    Done,
    /// It could not be done.
    Failed(String),
}
