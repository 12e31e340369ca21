//! The state of the metadata store, and its recovery.

use serde::{Deserialize, Serialize};

/// Describes the metadata store as this host sees it. It needs no majority.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DescribeMetadata;

/// Replaces the metadata store with the latest copy that the reachable hosts have.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RecoverMetadata {
    /// Replace the store even though it is available.
    pub force: bool,
    /// Continue even though the segments do not confirm the copy.
    pub allow_unverified: bool,
}

/// Deletes the secrets in the metadata store, after all master keys that could decrypt them were lost.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DiscardSecrets;

/// The result of [`DiscardSecrets`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DiscardedSecrets {
    /// The names of the deleted records.
    pub records: Vec<String>,
}

/// The metadata store.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MetadataStore {
    /// `redb` or `etcd`.
    pub backend: String,
    /// Whether this host can read and change it.
    pub available: bool,
    /// The host of etcd's leader or of the file, if it is reachable.
    pub leader: Option<String>,
    /// The hosts that have it. The list is empty on a single host.
    pub members: Vec<MetadataMember>,
    /// How often it has been recovered.
    pub recoveries: u64,
    /// What needs an operator's attention.
    pub problems: Vec<String>,
}

/// A host that has the metadata store.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MetadataMember {
    /// Its name.
    pub host: String,
    /// It counts towards the majority.
    pub voter: bool,
    /// The host and its member answer.
    pub reachable: bool,
}

/// A completed recovery.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MetadataRecovery {
    /// The host that has the store now.
    pub host: String,
    /// The host whose copy was used.
    pub source: String,
    /// The volumes whose descriptors were corrected from their segments.
    pub corrected_volumes: Vec<String>,
    /// What the segments could not confirm.
    pub unverified: Vec<String>,
}
