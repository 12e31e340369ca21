//! Operations on a global database. Each of them works on any host of any region.

use serde::{Deserialize, Serialize};

use crate::time::Time;

/// The longest RPO, as in Aurora.
pub const RPO_SECONDS_MAX: u64 = 2_147_483_647;

operations! {
    /// An operation on a global database.
    GlobalRequest {
        Query DescribeGlobalDatabase -> Option<GlobalDatabase>;
        Change SwitchOverToRegion -> NewPrimary;
        Change CancelSwitchover -> GlobalDatabase;
        Change FailOverToRegion -> NewPrimary;
        Change RemoveRegion -> RemovedRegion;
        Change SetRpo -> GlobalDatabase;
        Change RenameGlobalDatabase -> GlobalDatabase;
        Change ProtectGlobalDatabase -> GlobalDatabase;
    }
}

/// Describes the cluster's global database. The result is null for a standalone cluster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DescribeGlobalDatabase;

/// Makes a secondary region the primary without loss, and returns when its writer is available.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SwitchOverToRegion {
    /// The next primary.
    pub region: String,
}

/// Cancels a switchover that has not reached its commit point.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CancelSwitchover;

/// Makes a secondary region the primary with the log that it has, and returns when its writer is available.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FailOverToRegion {
    /// The next primary.
    pub region: String,
    /// The request is refused without it.
    pub allow_data_loss: bool,
}

/// Turns a region's cluster into a standalone one. Removing the last region deletes the global database.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RemoveRegion {
    /// The region.
    pub region: String,
}

/// Makes commits wait while every secondary is further behind than the recovery point objective (RPO).
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SetRpo {
    /// With null, commits never wait for another region.
    pub seconds: Option<u64>,
}

/// Renames the global database. Its clusters keep their names.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RenameGlobalDatabase {
    /// The new name.
    pub name: String,
}

/// Turns the global database's deletion protection on or off.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ProtectGlobalDatabase {
    /// Whether the removal of the last region is to be refused.
    pub is_enabled: bool,
}

/// A global database as one region sees it.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct GlobalDatabase {
    /// Its permanent identifier.
    pub id: String,
    /// Its name.
    pub name: String,
    /// The region that has answered.
    pub region: String,
    /// The region that writes.
    pub primary: String,
    /// Identifies the period in which that region is the primary.
    pub term: u64,
    /// The recovery point objective, if one is set.
    pub rpo_seconds: Option<u64>,
    /// Commits wait, because every secondary is further behind than that.
    pub is_rpo_exceeded: bool,
    /// Its last region cannot be removed.
    pub has_deletion_protection: bool,
    /// The switchover or failover that this region is carrying out.
    pub pending: Option<PendingChange>,
    /// This region's commits that the latest failover has left out, while their clone exists.
    pub surplus: Option<Surplus>,
    /// Why this region's writer or receiver did not answer. Everything else is then from the stored record.
    pub probe_error: Option<String>,
    /// The regions, the primary first.
    pub regions: Vec<Region>,
}

/// One region of a global database. If it is unreachable, its position is the last one that it has reported.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct Region {
    /// Its name.
    pub name: String,
    /// The name of its cluster.
    pub cluster: String,
    /// Its role.
    pub role: RegionRole,
    /// What it is doing.
    pub state: RegionState,
    /// What keeps it from making progress.
    pub problem: Option<String>,
    /// The age of the oldest commit that a secondary may lack.
    pub lag_ms: Option<u64>,
    /// The log that a secondary is known to lack.
    pub lag_bytes: Option<u64>,
    /// Its volume has the log up to here.
    pub durable_lsn: Option<String>,
    /// When that log was written, by its writer's clock.
    pub durable_time: Option<Time>,
    /// The progress of seeding or catching up.
    pub transfer: Option<Transfer>,
    /// The names of its running readers.
    pub readers: Vec<String>,
}

/// The role of a region.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RegionRole {
    /// It writes.
    Primary,
    /// It receives the primary's log.
    #[default]
    Secondary,
}

/// What a region is doing.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RegionState {
    /// It recovers its volume, or starts the writer.
    Starting,
    /// Its writer is available.
    Writing,
    /// Its writer runs, but cannot commit.
    Stalled,
    /// It has stopped writing for a switchover.
    HandingOver,
    /// It receives the primary's log.
    Streaming,
    /// It is a secondary that reaches no segment of the primary.
    Disconnected,
    /// It copies the whole volume.
    Seeding,
    /// It copies the page versions that the primary's journals no longer have.
    CatchingUp,
    /// It sets its surplus commits aside.
    Rewinding,
    /// Its reports do not arrive.
    Unreachable,
    /// The instance that would know does not answer.
    #[default]
    Unknown,
}

/// A copy of page versions that is in progress.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Transfer {
    /// What has been copied.
    pub bytes: u64,
    /// An estimate of the total.
    pub bytes_expected: u64,
}

/// A requested change of the primary that has not reached its commit point.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PendingChange {
    /// The next primary.
    pub to: String,
    /// Whether it is a failover, and not a switchover.
    pub is_failover: bool,
}

/// Commits that a failover has left out.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Surplus {
    /// The clone that has them.
    pub cluster: String,
    /// The global database has the same log up to here.
    pub after_lsn: String,
    /// The end of the surplus log.
    pub through_lsn: String,
}

/// The result of a switchover or a failover.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct NewPrimary {
    /// The region that writes.
    pub primary: String,
    /// The region that wrote before; null if the request found the change complete.
    pub previous: Option<String>,
    /// The primary has its predecessor's commits up to here; null if it never had a predecessor.
    pub lsn: Option<String>,
    /// When the last of them was written, by its writer's clock.
    pub time: Option<Time>,
    /// The time from the request until the writer was available.
    pub duration_ms: u64,
}

/// The result of [`RemoveRegion`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RemovedRegion {
    /// The region.
    pub region: String,
    /// Its cluster.
    pub cluster: String,
    /// It was the last region, so the global database no longer exists.
    pub was_last: bool,
}

/// A cluster's part in a global database.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct GlobalMembership {
    /// The name of the global database.
    pub name: String,
    /// The role of the cluster's region.
    pub role: RegionRole,
}

impl GlobalDatabase {
    /// The region of this name.
    pub fn region(&self, name: &str) -> Option<&Region> {
        self.regions.iter().find(|region| region.name == name)
    }

    /// Whether the region that has answered is a secondary.
    pub fn is_secondary(&self) -> bool {
        self.region != self.primary
    }
}

impl RegionState {
    /// Whether the region's reports arrive.
    pub fn is_reachable(self) -> bool {
        !matches!(self, RegionState::Unreachable | RegionState::Unknown)
    }
}
