//! The entries of a cluster's durable queue.
//!
//! An action appends one [`Work`], and the worker runs its tasks in order. If a task fails, only the independent settings of a
//! modification are still applied.
//!
//! Invariant: every task can be repeated, because the process may die before it records the task's end.

use control_api::scaling::{AutoscalingPolicy, CapacityRange};
use serde::{Deserialize, Serialize};

use crate::model::backup_tasks::Restore;
use crate::model::tag_sets::TagChange;

/// The status of a cluster or an instance, as RDS spells it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Status {
    Available,
    BackingUp,
    Backtracking,
    Creating,
    Deleting,
    Failed,
    FailingOver,
    InaccessibleEncryptionCredentialsRecoverable,
    IncompatibleParameters,
    Modifying,
    Rebooting,
    ResettingMasterCredentials,
    Starting,
    Stopped,
    Stopping,
    StorageFailure,
    StorageFull,
    Upgrading,
}

/// What remains to be done for one action.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Work {
    pub(crate) id: String,
    /// The status of its cluster or instance until it ends. `Available` leaves the status as it is.
    pub(crate) status: Status,
    /// The resource ID of the instance that it concerns, unless it concerns the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) instance: Option<String>,
    /// Never empty.
    pub(crate) tasks: Vec<Task>,
    /// One of its tasks has failed, so the success of the others does not clear the failure.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_failed: bool,
}

/// One repeatable step on the cluster or the instance of its [`Work`]. `steps.rs` runs it.
///
/// It is not `Debug`, because it may hold a password.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Task {
    // Clusters.
    CreateCluster,
    StartCluster,
    StopCluster,
    RemoveCluster,
    /// `from` is the ID of the writer, and `to` the resource ID of a reader.
    FailOver {
        from: String,
        to: Option<String>,
    },
    SetDeletionProtection(bool),
    SetIamAuthentication(bool),
    /// Creates the master user or sets its password, which by default is the one in its secret.
    SetMasterUser {
        password: Option<String>,
    },
    CreateMasterSecret,
    /// Adds a pending version to the secret.
    RotateMasterSecret,
    CompleteSecretRotation,
    DeleteMasterSecret,
    ChangeTags(TagChange),
    /// Records an event with this message.
    Announce(String),

    // Instances.
    AddInstance {
        host: Option<String>,
    },
    StartInstance,
    RebootInstance,
    RenameInstance(String),
    SetPromotionTier(u8),
    RemoveInstance,
    // Parameters and maintenance.
    /// Gives the cluster and all its instances the parameters of their groups.
    ApplyParameters,
    /// Removes the managed parameters that a restored cluster has inherited.
    ResetParameters,
    /// Adds Aurora's default to `shared_preload_libraries`.
    PreloadStatistics,
    SetInstanceClass(String),
    /// Restarts the outdated instances, and records this version or else the installed one.
    UpgradeEngine(Option<String>),
    UpgradeMajorVersion(MajorUpgrade),
    // Backups.
    Restore(Box<Restore>),
    /// In days.
    SetBackupRetention(u64),
    CreateSnapshot {
        identifier: String,
        id: String,
    },
    /// It precedes the removal, and has the parameter `DeleteAutomatedBackups`.
    RetireBackup {
        deletes_history: Option<bool>,
    },
    /// In seconds.
    SetBacktrackWindow(u64),
    OpenBacktrackWindow,
    /// The ID of one of the record's backtracks.
    Backtrack(String),

    // Networks.
    SetSecurityGroups(Vec<String>),
    AddInstanceEndpoint,
    /// Gives the Borealis instance the identifier of its record, and an endpoint.
    NameInstance,
    SetEndpointPort(u16),
    /// Makes the cluster private exactly if one of its instances is.
    ApplyPublicAccess,

    // Scaling.
    SetCapacity(CapacityRange),
    SetAutoscaling(Option<AutoscalingPolicy>),

    // Global clusters.
    /// Makes the cluster the first member of the empty global cluster of this name.
    FoundGlobalCluster(String),
    /// Creates the cluster as a secondary of the global database of this name.
    AttachCluster(String),
}

/// A later major version, with the parameter groups of its family. `None` is the default group.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct MajorUpgrade {
    pub(crate) version: String,
    pub(crate) cluster_group: Option<String>,
    pub(crate) instance_group: Option<String>,
}

impl Task {
    /// Whether it brings one setting to its wanted value, whatever became of the tasks before it.
    pub(crate) fn is_independent(&self) -> bool {
        matches!(
            self,
            Task::Announce(_)
                | Task::ApplyParameters
                | Task::ApplyPublicAccess
                | Task::ChangeTags(_)
                | Task::SetBacktrackWindow(_)
                | Task::SetBackupRetention(_)
                | Task::SetCapacity(_)
                | Task::SetDeletionProtection(_)
                | Task::SetIamAuthentication(_)
                | Task::SetPromotionTier(_)
                | Task::SetSecurityGroups(_)
        )
    }

    /// Whether it gives the master user the password of its secret.
    pub(crate) fn applies_secret(&self) -> bool {
        matches!(
            self,
            Task::SetMasterUser { password: None } | Task::CompleteSecretRotation
        )
    }

    /// The `EngineVersion` that a modification has asked for.
    pub(crate) fn engine_version(&self) -> Option<&str> {
        match self {
            Task::UpgradeEngine(version) => version.as_deref(),
            Task::UpgradeMajorVersion(upgrade) => Some(&upgrade.version),
            _ => None,
        }
    }
}

impl Work {
    pub(crate) fn deletes_cluster(&self) -> bool {
        self.instance.is_none() && self.status == Status::Deleting
    }
}

impl Status {
    pub(crate) fn of_modification(tasks: &[Task]) -> Status {
        match tasks.iter().any(|task| matches!(task, Task::UpgradeMajorVersion(_))) {
            true => Status::Upgrading,
            false => Status::Modifying,
        }
    }

    /// Whether further work can wait in the queue of a resource with this status.
    pub(crate) fn accepts_work(self) -> bool {
        !matches!(
            self,
            Status::Deleting | Status::Failed | Status::Stopped | Status::Stopping
        )
    }
}

impl std::fmt::Display for Status {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.serialize(formatter)
    }
}
