//! Upgrades to another major version of the engine.

use serde::{Deserialize, Serialize};

use crate::engine::EngineVersion;
use crate::time::Time;

/// Upgrades the call's cluster to a later major version, after a rehearsal on a clone.
#[derive(Clone, Serialize, Deserialize)]
pub struct UpgradeEngine {
    /// The new version.
    pub engine_version: EngineVersion,
    /// Only the rehearsal takes place.
    #[serde(default)]
    pub is_check: bool,
}

/// An upgrade, or a rehearsal, that has succeeded.
#[derive(Debug, Serialize, Deserialize)]
pub struct EngineUpgraded {
    /// The cluster.
    pub cluster: String,
    /// Its version before the upgrade.
    pub previous_version: EngineVersion,
    /// The new version.
    pub engine_version: EngineVersion,
    /// Only the rehearsal has taken place, and the clone had no writer for this long.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rehearsal_ms: Option<u64>,
    /// What the operator has to do by hand.
    pub notices: Vec<String>,
}

/// Returns the call's cluster to its version and its state before the last upgrade.
#[derive(Clone, Serialize, Deserialize)]
pub struct RollBackEngineUpgrade;

/// Deletes the volumes from before the upgrades of the call's cluster. The result lists them.
#[derive(Clone, Serialize, Deserialize)]
pub struct DiscardPreviousVolumes;

/// Asks for the versions to which the call's cluster can be upgraded or rolled back.
#[derive(Clone, Serialize, Deserialize)]
pub struct DescribeEngineUpgrades;

/// The versions to which a cluster can be upgraded or rolled back.
#[derive(Debug, Serialize, Deserialize)]
pub struct EngineUpgrades {
    /// The version that it has.
    pub engine_version: EngineVersion,
    /// The later versions that this host can run.
    pub targets: Vec<EngineVersion>,
    /// Oldest first. A rollback returns to the last one.
    pub previous: Vec<PreviousVolume>,
}

/// A cluster's volume from before an upgrade.
#[derive(Debug, Serialize, Deserialize)]
pub struct PreviousVolume {
    /// Its version.
    pub engine_version: EngineVersion,
    /// When the upgrade replaced it.
    pub upgraded_at: Time,
}
