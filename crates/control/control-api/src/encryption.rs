//! Operations on encryption at rest.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::time::Time;

operations! {
    /// An operation on encryption at rest.
    EncryptionRequest {
        Query DescribeEncryption -> Encryption;
        Change EnableEncryption -> Encryption;
        Change RotateKey -> Encryption;
        Change RelocateMasterKey -> RelocatedMasterKey;
        Change GenerateMasterKey -> GeneratedMasterKey;
        Change ExportMasterKey -> GeneratedMasterKey;
        Query GetDefaultMasterKey -> DefaultMasterKey;
        Change SetDefaultMasterKey -> DefaultMasterKey;
    }
}

/// A master key, and how its key service is reached. It contains no secret, and its paths are absolute.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MasterKeyOptions {
    /// `file:PATH`, `awskms:ARN` or `vault:MOUNT/NAME`.
    pub key: String,
    /// The URL of the key service.
    pub endpoint: Option<String>,
    /// The certificate authorities that are trusted for that URL.
    pub ca_file: Option<PathBuf>,
    /// The file with the credentials for the key service.
    pub credentials_file: Option<PathBuf>,
    /// The Vault namespace.
    pub namespace: Option<String>,
    /// The region of a KMS key that is not named by an ARN.
    pub region: Option<String>,
    /// The profile of a file with AWS credentials.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub profile: Option<String>,
    /// The URL of an HTTP proxy, `environment` or `none`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proxy: Option<String>,
}

/// Describes a cluster's encryption and its progress.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DescribeEncryption;

/// Encrypts a cluster while it runs. The daemons do the work, so it continues if the caller exits.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct EnableEncryption {
    /// The master key.
    pub key: MasterKeyOptions,
    /// The call returns only when all data is encrypted.
    pub wait: bool,
}

/// Re-encrypts a cluster with a new data key.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RotateKey {
    /// Another master key, if that is to change as well.
    pub key: Option<MasterKeyOptions>,
    /// The call returns only when all data is re-encrypted.
    pub wait: bool,
}

/// Records another location or other credentials of a cluster's master key, for all clusters that use it. No daemon has to run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RelocateMasterKey {
    /// Where the same master key is now.
    pub key: MasterKeyOptions,
}

/// The result of [`RelocateMasterKey`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RelocatedMasterKey {
    /// The new location.
    pub master_key: String,
    /// The clusters that use it.
    pub clusters: Vec<String>,
}

/// Creates a file with a random master key. It never overwrites a file.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct GenerateMasterKey {
    /// The absolute path of the file.
    pub path: PathBuf,
}

/// Copies the master key that Borealis has generated for the AWS API to a new file, and ends the warnings about it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ExportMasterKey {
    /// The absolute path of the file.
    pub path: PathBuf,
}

/// The result of [`GenerateMasterKey`] and [`ExportMasterKey`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct GeneratedMasterKey {
    /// The value for `--key`.
    pub master_key: String,
}

/// Reads the default master key.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct GetDefaultMasterKey;

/// Sets or unsets the default master key. Existing clusters keep their keys.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SetDefaultMasterKey {
    /// The new default.
    pub key: Option<MasterKeyOptions>,
}

/// The master key that the AWS API and the console use when a request for encryption names none.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DefaultMasterKey {
    /// It is null if there is no default.
    pub default_key: Option<MasterKeyOptions>,
}

/// A cluster's encryption at rest.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct Encryption {
    /// The state in one word.
    pub state: EncryptionState,
    /// The master key that wraps the data keys.
    pub master_key: Option<String>,
    /// The ID of the active data key.
    pub data_key: Option<String>,
    /// When that key was created.
    pub created_at: Option<Time>,
    /// Why a host lacks the data keys. Its instances start automatically once it has them.
    pub waiting_for: Option<String>,
    /// What needs attention although the cluster has its keys, such as a master key without which it could not start again.
    pub warnings: Vec<String>,
    /// The progress of each storage node, the backup and the metadata store.
    pub parts: Vec<EncryptionPart>,
    /// The kinds of local files that stay unencrypted.
    pub unencrypted: Vec<String>,
    /// The unencrypted clusters that have data in common with this one: its earlier clones, or its source.
    pub unencrypted_clones: Vec<String>,
}

/// How far a cluster is encrypted.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum EncryptionState {
    /// Encryption is off.
    #[default]
    Unencrypted,
    /// New data is encrypted, and some older data may not be yet.
    Encrypting,
    /// All data is encrypted, and some may still use an earlier data key.
    Rotating,
    /// Every part has reported that nothing is pending.
    Encrypted,
}

/// The progress of one place that stores a cluster's data.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct EncryptionPart {
    /// The name of a storage node or an instance, `backup` or `metadata store`.
    pub name: String,
    /// The bytes that it stores for the cluster.
    pub total_bytes: u64,
    /// The bytes that it has yet to encrypt with the active key.
    pub pending_bytes: u64,
    /// Why its progress is unknown, or what else keeps it from being complete.
    pub waiting_for: Option<String>,
}

impl EncryptionPart {
    /// Whether it has reported that nothing is pending.
    pub fn is_complete(&self) -> bool {
        self.pending_bytes == 0 && self.waiting_for.is_none()
    }
}

impl Encryption {
    /// The finished bytes and all bytes of the parts that have reported.
    pub fn progress(&self) -> (u64, u64) {
        let total_bytes: u64 = self.parts.iter().map(|part| part.total_bytes).sum();
        let pending_bytes = self.parts.iter().map(|part| part.pending_bytes).sum();
        (total_bytes.saturating_sub(pending_bytes), total_bytes)
    }
}
