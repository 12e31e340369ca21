//! What a cluster's record and queue hold for backups, restores and backtracks.

use control_api::time::{RecoveryTarget, Time};
use serde::{Deserialize, Serialize};

/// The data from which a cluster is created. It is not `Debug`, because it may hold a password.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Restore {
    /// The original cluster, if it still exists.
    pub(crate) original: Option<String>,
    /// The backup repository. Without one, the original is cloned.
    pub(crate) url: Option<String>,
    pub(crate) snapshot: Option<String>,
    pub(crate) at: Option<Time>,
    /// The password to put back, because a restore renews the administrator's.
    pub(crate) administrator_password: Option<String>,
}

/// A backtrack that was requested through the API.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct BacktrackRecord {
    pub(crate) id: String,
    pub(crate) target: RecoveryTarget,
    /// The time of the target.
    pub(crate) to: Time,
    pub(crate) requested_at: Time,
    pub(crate) is_completed: bool,
}
