//! Requests for snapshots, and their results.

use serde::{Deserialize, Serialize};

use super::store::StoreOptions;
use crate::encryption::MasterKeyOptions;
use crate::time::Time;

/// The longest validity of a share link, which is the limit of a presigned S3 URL.
pub const SHARE_SECONDS_MAX: u64 = 7 * 86_400;

/// A state of a cluster that a backup repository keeps until it is removed.
#[derive(Serialize, Deserialize)]
pub struct Snapshot {
    /// Its name.
    pub name: String,
    /// It has what was committed by this time.
    pub at: Time,
    /// The size of the objects that it needs.
    pub bytes: u64,
    /// It cannot be restored.
    pub is_damaged: bool,
    /// All of its data is encrypted.
    #[serde(default)]
    pub is_encrypted: bool,
    /// The master key that a restore needs. It is set as soon as encryption has begun.
    #[serde(default)]
    pub master_key: Option<String>,
}

/// Lists the snapshots of a backup repository.
#[derive(Clone, Serialize, Deserialize)]
pub struct ListSnapshots {
    /// The repository; `None` stands for the cluster's.
    pub url: Option<String>,
    /// How it is reached.
    pub store: StoreOptions,
}

/// Creates a snapshot of everything that is committed by now.
#[derive(Clone, Serialize, Deserialize)]
pub struct CreateSnapshot {
    /// Its name.
    pub name: String,
}

/// Removes a snapshot permanently.
#[derive(Clone, Serialize, Deserialize)]
pub struct RemoveSnapshot {
    /// Its name.
    pub name: String,
}

/// The result of [`CreateSnapshot`] and of [`RemoveSnapshot`].
#[derive(Serialize, Deserialize)]
pub struct SnapshotChanged {
    /// The snapshot.
    pub name: String,
    /// The repository that has it, or had it.
    pub url: String,
}

/// Copies a snapshot to another store. A repeated request resumes an interrupted copy.
#[derive(Clone, Serialize, Deserialize)]
pub struct CopySnapshot {
    /// The snapshot.
    pub name: String,
    /// The repository that has it, which is reached with stored settings; `None` stands for the cluster's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// The destination, which is empty or holds only such copies.
    pub url: String,
    /// How the destination is reached.
    pub store: StoreOptions,
    /// The master key of the copy, which is then re-encrypted with a new data key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<MasterKeyOptions>,
    /// Where the master key of the snapshot is now, if that has changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup_key: Option<MasterKeyOptions>,
}

/// The result of [`CopySnapshot`].
#[derive(Serialize, Deserialize)]
pub struct SnapshotCopied {
    /// The snapshot.
    pub name: String,
    /// The destination.
    pub url: String,
    /// The size of the snapshot's objects.
    pub bytes: u64,
}

/// Creates a link from which a snapshot can be restored without credentials.
#[derive(Clone, Serialize, Deserialize)]
pub struct ShareSnapshot {
    /// The snapshot.
    pub name: String,
    /// The link's validity, up to [`SHARE_SECONDS_MAX`].
    pub valid_seconds: u64,
    /// The repository that has it; `None` stands for the cluster's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// How it is reached.
    #[serde(default)]
    pub store: StoreOptions,
}

/// The result of [`ShareSnapshot`]. It is not `Debug`, because the link is a secret.
#[derive(Serialize, Deserialize)]
pub struct SnapshotShared {
    /// The snapshot.
    pub name: String,
    /// The link, which gives access to all data of the snapshot.
    pub link: String,
    /// When the link expires.
    pub expires_at: Time,
    /// The master key that the recipient needs as well, if the snapshot is encrypted.
    #[serde(default)]
    pub master_key: Option<String>,
}
