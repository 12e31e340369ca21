//! What the regions observe about each other. None of it is stored.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use units::{Epoch, Lsn};

use crate::record::Record;
use crate::serialization::{epoch, text};

/// What a region is doing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum State {
    /// It recovers its volume, or starts the writer.
    #[default]
    Starting,
    /// Its writer is available.
    Writing,
    /// It has stopped writing for a switchover.
    HandingOver,
    /// It receives the primary's flushes.
    Streaming,
    /// It is a secondary that hears no segment of the primary.
    Disconnected,
    /// It copies the whole volume.
    Seeding,
    /// It copies the page versions that the primary's journals no longer have.
    CatchingUp,
    /// It sets its surplus commits aside.
    Rewinding,
}

/// A copy of page versions that is in progress.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Transfer {
    /// The LSN as of which it copies. The primary's GC horizon should stay at or below it.
    #[serde(with = "text")]
    pub through: Lsn,
    /// What has been copied.
    pub bytes: u64,
    /// An estimate of the total.
    pub bytes_expected: u64,
}

/// An instance with a server.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct InstanceReport {
    /// Such as `instance-2`.
    pub name: String,
    /// Whether it is the writer.
    pub is_writer: bool,
    /// It has received the log up to here.
    #[serde(with = "text")]
    pub received: Lsn,
    /// Its queries see the log up to here.
    #[serde(with = "text")]
    pub replayed: Lsn,
    /// It reads nothing below this LSN.
    #[serde(with = "text")]
    pub oldest_read: Lsn,
    /// The age of the oldest log that it has received and not replayed.
    pub lag_us: u64,
    /// The oldest transaction whose rows it needs, in the engine's own numbers.
    pub feedback: Option<u64>,
}

/// What the holder of a region's epoch reports.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// What it is doing.
    pub state: State,
    /// Its writer runs, but cannot commit. Earlier releases could not decode another state.
    pub is_stalled: bool,
    /// What keeps it from making progress.
    pub problem: Option<String>,
    /// The name of its instance.
    pub instance: String,
    /// The host of that instance.
    pub host: String,
    /// The cluster's key in its region, or `None` for the first cluster.
    pub cluster_key: Option<String>,
    /// The epoch that it holds.
    #[serde(with = "epoch")]
    pub epoch: Epoch,
    /// The current term of its volume's history.
    #[serde(with = "epoch")]
    pub term: Epoch,
    /// Its volume has that history's log up to here, on a write quorum. Zero means that this is unknown.
    #[serde(with = "text")]
    pub durable: Lsn,
    /// When the flush that ends there was written, by its writer's clock.
    pub written_at_us: u64,
    /// The progress of seeding or catching up.
    pub transfer: Option<Transfer>,
    /// The region's instances that have a server.
    pub instances: Vec<InstanceReport>,
}

/// One region as another one, or it itself, sees it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RegionView {
    /// Its latest report.
    pub report: Option<Report>,
    /// Whether its reports arrive.
    pub is_reachable: bool,
    /// The age of the oldest durable flush that a secondary may lack. It is never a difference between two clocks.
    pub lag_ms: Option<u64>,
    /// The log that a secondary is known to lack.
    pub lag_bytes: Option<u64>,
}

/// The global database as one region sees it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct View {
    /// That region's record.
    pub record: Record,
    /// All regions, including that one.
    pub regions: BTreeMap<String, RegionView>,
    /// Commits wait because every secondary is further behind than the RPO.
    pub is_rpo_exceeded: bool,
}
