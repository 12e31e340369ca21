//! The entries of a cluster's durable queue.
//!
//! An action appends one [`Work`], and the worker runs its tasks in order. If a task fails, the rest of that work is dropped.
//!
//! Invariant: every task can be repeated, because the process may die before it records the task's end.

use serde::{Deserialize, Serialize};

use crate::tag_sets::TagChange;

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
    IncompatibleParameters,
    Modifying,
    Rebooting,
    ResettingMasterCredentials,
    Starting,
    Stopped,
    Stopping,
    StorageFailure,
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
}

/// One repeatable step on the cluster or the instance of its [`Work`]. `steps.rs` runs it.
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
    /// Creates the master user and the initial database, or sets the password that is staged under this name.
    SetMasterUser {
        staged_password: Option<String>,
    },
    ChangeTags(TagChange),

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

    // Backups.

    // Networks.
}

impl std::fmt::Display for Status {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.serialize(formatter)
    }
}
