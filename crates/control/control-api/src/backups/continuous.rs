//! Requests that configure and check a continuous backup, and their results.

use serde::{Deserialize, Serialize};

use super::report::{Backup, Rollback, Span};
use super::store::StoreOptions;
use crate::error::Error;

/// The longest retention period of a backup.
pub const KEEP_SECONDS_MAX: u64 = 35 * 86_400;
/// The longest interval between incremental backups.
pub const EVERY_SECONDS_MAX: u64 = 3600;
/// The smallest backlog limit.
pub const BACKLOG_BYTES_MIN: u64 = 1 << 20;

/// Describes the cluster's backup, if it has one.
#[derive(Clone, Serialize, Deserialize)]
pub struct DescribeBackup;

/// Starts the continuous backup, or changes its settings. A setting that is `None` keeps its value, or gets its default.
#[derive(Clone, Serialize, Deserialize)]
pub struct ConfigureBackup {
    /// The backup repository, which is empty or belongs to this cluster.
    pub url: String,
    /// How it is reached.
    pub store: StoreOptions,
    /// The retention period, up to [`KEEP_SECONDS_MAX`].
    pub keep_seconds: Option<u64>,
    /// The interval between incremental backups, up to [`EVERY_SECONDS_MAX`].
    pub every_seconds: Option<u64>,
    /// The most WAL that is kept while the store is unavailable; at least [`BACKLOG_BYTES_MIN`].
    pub backlog_bytes: Option<u64>,
}

/// The result of [`ConfigureBackup`].
#[derive(Serialize, Deserialize)]
pub struct BackupConfigured {
    /// The cluster.
    pub cluster: String,
    /// Its backup, with the new settings.
    #[serde(flatten)]
    pub backup: Backup,
}

/// Returns when everything that is committed by now is in the backup repository.
#[derive(Clone, Serialize, Deserialize)]
pub struct BackUpNow;

/// Stops the continuous backup. The repository keeps its objects.
#[derive(Clone, Serialize, Deserialize)]
pub struct DisableBackup;

/// The result of [`DisableBackup`].
#[derive(Serialize, Deserialize)]
pub struct BackupDisabled {
    /// The cluster.
    pub cluster: String,
    /// The repository that it was backed up to; `None` if the settings were unreadable.
    pub url: Option<String>,
}

/// Reads every object of a backup repository. Damage in the cluster's own repository is recorded, and a base backup replaces it.
#[derive(Clone, Serialize, Deserialize)]
pub struct VerifyBackup {
    /// The repository; `None` stands for the cluster's.
    pub url: Option<String>,
    /// How it is reached.
    pub store: StoreOptions,
}

/// The result of [`VerifyBackup`].
#[derive(Serialize, Deserialize)]
pub struct Verification {
    /// The repository.
    pub url: String,
    /// The number of objects that were read.
    pub objects: u64,
    /// Their size.
    pub bytes: u64,
    /// What is wrong with each missing or damaged object.
    pub faults: Vec<String>,
    /// The times that can be restored, oldest first.
    pub spans: Vec<Span>,
    /// The number of snapshots.
    pub snapshots: usize,
    /// The snapshots that cannot be restored.
    pub damaged_snapshots: Vec<String>,
    /// A loss of the newest manifests within the retention period.
    pub went_back: Option<Rollback>,
    /// Why the repository fails the verification. Known damage that neither the newest state nor a snapshot depends on passes.
    pub error: Option<Error>,
}
