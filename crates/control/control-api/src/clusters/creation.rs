//! The ways to a new cluster: empty, imported, as a clone, and from a backup.

use serde::{Deserialize, Serialize};

use super::{ImportSource, Imported, StartedCluster};
use crate::backups::StoreOptions;
use crate::encryption::MasterKeyOptions;
use crate::engine::{EngineName, EngineVersion};
use crate::time::RecoveryTarget;

/// What every new cluster is given.
#[derive(Clone, Serialize, Deserialize)]
pub struct ClusterOptions {
    /// Its name.
    pub name: String,
    /// The port of its cluster endpoint; the next free one if none is named.
    pub port: Option<u16>,
    /// Its master key. A copy of encrypted data is always encrypted, by default under the master key of its source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<MasterKeyOptions>,
}

/// Creates a cluster that is empty, or has the data of a stock server.
#[derive(Clone, Serialize, Deserialize)]
pub struct CreateCluster {
    /// Its name and port.
    #[serde(flatten)]
    pub options: ClusterOptions,
    /// What it runs.
    pub engine: EngineName,
    /// The engine's version; by default the newest that is installed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub engine_version: Option<EngineVersion>,
    /// How many readers it has; one by default if the engine has readers.
    pub readers_count: Option<usize>,
    /// How many writers it has; one by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writers_count: Option<usize>,
    /// The stock PostgreSQL that it copies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub import: Option<ImportSource>,
    /// The absolute path of a file that stands for that server's `pg_hba.conf`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub import_hba: Option<std::path::PathBuf>,
    /// The locale of PostgreSQL's databases, such as `en_US.UTF-8`; by default `C.UTF-8`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub locale: Option<String>,
    /// It does not get the automatic backup.
    #[serde(default)]
    pub without_backup: bool,
    /// Whose defaults it has instead of the server's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub defaults: Option<Defaults>,
}

/// A set of defaults for an empty cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Defaults {
    /// The time zone is UTC, and PostgreSQL sorts as in English.
    Aurora,
    /// In addition, MySQL 8.4 accepts the passwords and the foreign keys that 8.0 does.
    AuroraMysql3,
}

/// Creates a copy-on-write clone.
#[derive(Clone, Serialize, Deserialize)]
pub struct CloneCluster {
    /// Its name and port.
    #[serde(flatten)]
    pub options: ClusterOptions,
    /// The original, if it is not the call's cluster.
    pub from: Option<String>,
    /// A state within the original's retention period, if it is not the present one.
    pub at: Option<RecoveryTarget>,
    /// Its subscriptions and scheduled jobs run.
    pub with_jobs: bool,
}

/// Creates a cluster from a backup or a snapshot.
#[derive(Clone, Serialize, Deserialize)]
pub struct RestoreCluster {
    /// Its name and port.
    #[serde(flatten)]
    pub options: ClusterOptions,
    /// What it is restored from.
    pub source: RestoreSource,
    /// Its subscriptions and scheduled jobs run.
    pub with_jobs: bool,
    /// It also gets the instances, options, tags and protection that the backup describes.
    #[serde(default)]
    pub with_configuration: bool,
    /// It does not get the automatic backup.
    #[serde(default)]
    pub without_backup: bool,
}

/// A state of a backup, and how that is reached.
#[derive(Clone, Serialize, Deserialize)]
pub struct RestoreSource {
    /// The store's URL. Without one, and without a link, it is the backup of the call's cluster.
    pub url: Option<String>,
    /// The link of a shared snapshot. It is a secret.
    pub link: Option<String>,
    /// The recovery target. Without one, and without a snapshot, it is the newest state.
    pub at: Option<RecoveryTarget>,
    /// The name of a snapshot.
    pub snapshot: Option<String>,
    /// Everything is fetched and checked before the cluster starts.
    pub fetch_first: bool,
    /// Where the master key of an encrypted backup is now, if that has changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup_key: Option<MasterKeyOptions>,
    /// How the store is reached.
    pub store: StoreOptions,
}

/// A new cluster that answers.
#[derive(Debug, Serialize, Deserialize)]
pub struct CreatedCluster {
    /// Its name and its endpoints.
    #[serde(flatten)]
    pub started: StartedCluster,
    /// Its lasting id.
    pub id: String,
    /// What it runs.
    pub engine: EngineName,
    /// The engine's major version, such as `17` or `10.11`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub engine_version: Option<EngineVersion>,
    /// What it was made of, in words.
    pub origin: String,
    /// The bytes that the storage nodes still read from the store and fetch in the background, if any.
    pub unfetched_bytes: Option<u64>,
    /// The report of its import.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub import: Option<Imported>,
}
