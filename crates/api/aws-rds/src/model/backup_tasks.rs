//! What a cluster's record and queue hold for backups, restores and backtracks.

use cluster_records::layout::Layout;
use control_api::time::{RecoveryTarget, Time};
use object_store::Location;
use serde::{Deserialize, Serialize};

/// The URL of a store. One in `DIR/backups` is only the path below that folder, so that it follows a moved or copied directory.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct StoredUrl(pub(crate) String);

/// The data from which a cluster is created. It is not `Debug`, because it may hold a password.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Restore {
    /// The original cluster, if it still exists.
    pub(crate) original: Option<String>,
    /// The backup repository. Without one, the original is cloned.
    pub(crate) url: Option<StoredUrl>,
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

impl StoredUrl {
    pub(crate) fn of(layout: &Layout, url: &str) -> StoredUrl {
        StoredUrl(url.strip_prefix(&local_prefix(layout)).unwrap_or(url).to_owned())
    }

    pub(crate) fn is_local(&self) -> bool {
        !self.0.contains("://")
    }

    pub(crate) fn absolute(&self, layout: &Layout) -> String {
        match self.is_local() {
            true => local_prefix(layout) + &self.0,
            false => self.0.clone(),
        }
    }
}

fn local_prefix(layout: &Layout) -> String {
    format!("{}/", Location::Folder(layout.backups_folder().components().collect()))
}
