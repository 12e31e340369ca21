//! Operations on access keys and the API process.

mod limits;

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::time::Time;
pub use limits::{KeyLimits, PATTERN_BYTES_MAX, PATTERNS_MAX, SERVICES};

operations! {
    /// An operation on access keys and the API process.
    AccessRequest {
        Query ListAccessKeys -> Vec<ListedKey>;
        Change AddAccessKey -> KeyWithSecret;
        Change RemoveAccessKey -> ListedKey;
        Change IssueCredentials -> ApiCredentials;
        Change CreateSignInLink -> SignInLink;
    }
}

/// Lists the access keys of the directory.
#[derive(Clone, Serialize, Deserialize)]
pub struct ListAccessKeys;

/// An access key, without its secret.
#[derive(Debug, Serialize, Deserialize)]
pub struct ListedKey {
    /// Its name.
    pub name: String,
    /// The ID that signatures carry.
    pub access_key_id: String,
    /// It may only read descriptions and metrics.
    pub read_only: bool,
    /// What it is limited to.
    #[serde(default)]
    pub limits: KeyLimits,
    /// When it was added.
    pub created_at: Time,
}

/// An access key with its secret.
#[derive(Serialize, Deserialize)]
pub struct KeyWithSecret {
    /// The key.
    #[serde(flatten)]
    pub key: ListedKey,
    /// The secret with which requests are signed.
    pub secret_access_key: String,
}

/// Creates an access key.
#[derive(Clone, Serialize, Deserialize)]
pub struct AddAccessKey {
    /// Its name.
    pub name: String,
    /// It may only read descriptions and metrics.
    pub is_read_only: bool,
    /// What it is limited to. The cluster of the call, if that names one, is added to its clusters.
    #[serde(default)]
    pub limits: KeyLimits,
}

/// Revokes an access key, and ends its console sessions.
#[derive(Clone, Serialize, Deserialize)]
pub struct RemoveAccessKey {
    /// Its name or its ID.
    pub name: String,
}

/// Returns what an AWS client needs to reach this host.
#[derive(Clone, Serialize, Deserialize)]
pub struct IssueCredentials {
    /// The access key. Without one it is `admin`, which is created if it does not exist.
    pub key: Option<String>,
}

/// The address of the API, and a key for it.
#[derive(Serialize, Deserialize)]
pub struct ApiCredentials {
    /// The URL of all services.
    pub endpoint_url: String,
    /// The region in ARNs.
    pub region: String,
    /// The certificate authority that clients must trust, if the directory has one.
    pub ca_bundle: Option<PathBuf>,
    /// The key.
    #[serde(flatten)]
    pub key: KeyWithSecret,
}

/// Creates a link that signs one browser in to the console.
#[derive(Clone, Serialize, Deserialize)]
pub struct CreateSignInLink {
    /// The access key whose rights the session has, as in [`IssueCredentials`].
    pub key: Option<String>,
}

/// A link to the console, which is a secret until it is used.
#[derive(Serialize, Deserialize)]
pub struct SignInLink {
    /// The link.
    pub url: String,
    /// When it stops working.
    pub expires_at: Time,
}
