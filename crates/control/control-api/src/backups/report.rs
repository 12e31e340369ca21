//! The state of a cluster's continuous backup.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::time::Time;

/// A cluster's continuous backup.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Backup {
    /// The URL of the backup repository.
    pub url: String,
    /// It is a folder on the file system of the directory, so one failure can destroy both.
    #[serde(default)]
    pub shares_disk: bool,
    /// The retention period for point-in-time restores.
    pub keep_seconds: u64,
    /// The interval between incremental backups.
    pub every_seconds: u64,
    /// The most WAL that storage nodes keep while the repository lacks it.
    pub backlog_bytes: u64,
    /// The backup process, if it runs.
    pub pid: Option<u32>,
    /// The address of its metrics.
    pub metrics: Option<String>,
    /// Its report; `None` while it does not answer.
    pub archive: Option<Report>,
}

/// What the backup process knows.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct Report {
    /// It has read the repository.
    pub is_read: bool,
    /// The times that can be restored, oldest first. What lies between two is a gap.
    pub spans: Vec<Span>,
    /// The size of the objects that those times need.
    pub bytes: u64,
    /// The uploaded part of a base backup that is in progress.
    pub base_bytes: Option<u64>,
    /// Durable WAL that the repository lacks.
    pub lag_bytes: Option<u64>,
    /// The number of snapshots.
    pub snapshots: usize,
    /// The tasks that are failing.
    pub troubles: Vec<Failure>,
    /// Why expired objects are not deleted at present.
    #[serde(default)]
    pub sparing: Option<DeferredCleanup>,
    /// When the last integrity check of this process ended.
    #[serde(default)]
    pub checked_at: Option<Time>,
    /// The known damage.
    #[serde(default)]
    pub damage: Option<Damage>,
    /// A loss of the newest manifests within the retention period.
    #[serde(default)]
    pub went_back: Option<Rollback>,
    /// The settings' files that are not backed up.
    #[serde(default)]
    pub omitted_files: Vec<OmittedFile>,
    /// The progress of encryption; `None` until the process has a data key and has read the repository.
    #[serde(default)]
    pub encryption: Option<BackupEncryption>,
}

/// How much of a backup repository is encrypted with the cluster's active key.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BackupEncryption {
    /// The ID of the data key that the backup process uses.
    pub active_key: String,
    /// The size of the repository, and at least `pending_bytes`.
    pub total_bytes: u64,
    /// The size of the objects that lack that key. It is zero only when they and the earlier key envelopes are deleted.
    pub pending_bytes: u64,
    /// Why some of them cannot be replaced or deleted at present.
    pub waiting_for: Option<String>,
}

/// A period in which every point in time can be restored.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Span {
    /// The earliest restorable time.
    pub from: Time,
    /// The latest restorable time.
    pub until: Time,
}

/// A task of the backup process that is failing.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Failure {
    /// What the process tries to do.
    pub task: String,
    /// The first of the consecutive failures.
    pub since: Time,
    /// The message of the last one.
    pub error: String,
    /// What to do about it.
    pub hint: String,
}

/// Expired objects are kept, because a restore may still read them.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DeferredCleanup {
    /// Which restore that is.
    pub why: String,
    /// What to do about it.
    pub hint: String,
}

/// Objects that are missing or damaged. No time in [`Report::spans`] depends on them.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Damage {
    /// Their number.
    pub objects: usize,
    /// What is wrong with the first few.
    pub examples: Vec<String>,
    /// The snapshots that cannot be restored.
    pub snapshots: Vec<String>,
    /// The newest state cannot be restored until a new base backup is complete.
    pub needs_base: bool,
}

/// The store has lost its newest manifests.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Rollback {
    /// When the backup process noticed it.
    pub noticed_at: Time,
    /// The newest one that it still had; zero if it had none.
    pub found_manifest: u64,
    /// The newest one that it had acknowledged.
    pub written_manifest: u64,
}

/// A file that the settings refer to, and that the backup does not have.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct OmittedFile {
    /// Its path.
    pub path: String,
    /// The reason.
    pub why: String,
}

impl fmt::Display for OmittedFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} is not backed up: {}", self.path, self.why)
    }
}

/// The data that a restored cluster has not fetched from the backup repository yet.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct Unfetched {
    /// The bytes that the storage nodes have yet to fetch, over all segments.
    pub bytes: u64,
    /// The size of those segments.
    pub bytes_total: u64,
    /// Why a node cannot fetch at present.
    pub error: Option<String>,
}
