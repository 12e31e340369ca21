//! The connection settings of a bucket, as a cluster stores them among its secrets.

use std::fmt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::proxy::Proxy;

/// How a bucket is reached. A folder needs nothing of it.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Access {
    /// Such as `https://s3.example.com:9000`, optionally with a path; `None`: Amazon's server of the region.
    pub endpoint: Option<String>,
    /// What requests are signed for; `None`: `us-east-1`.
    pub region: Option<String>,
    /// Whether the bucket's name is in the path instead of the host name; `None`: it is if there is an endpoint.
    pub path_style: Option<bool>,
    /// A file of trusted certificates; `None`: the system's.
    pub authorities: Option<PathBuf>,
    /// A fixed access key.
    pub credentials: Option<Credentials>,
    /// The source of renewable credentials, which takes the place of a fixed key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub credential_source: Option<CredentialSource>,
    /// `None`: connections are direct.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proxy: Option<Proxy>,
    /// Whether uploads carry a checksum header. Object Lock requires one, and some servers reject it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub checksums: bool,
    /// `None`: the bucket's default encryption applies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub encryption: Option<Encryption>,
    /// The account that reads the files of `credential_source`; `None`: this process's. Root sets it for settings that another
    /// user can edit, who could otherwise have any file sent to a server as a token.
    #[serde(skip)]
    pub read_as: Option<Account>,
}

/// An operating system account.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Account {
    /// Its user ID.
    pub user: u32,
    /// Its group ID.
    pub group: u32,
}

/// An access key.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Credentials {
    /// The access key ID.
    pub key: String,
    /// What requests are signed with.
    pub secret: String,
    /// The session token of a temporary key.
    pub token: Option<String>,
}

/// Where credentials are obtained, and renewed before they expire.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "snake_case")]
pub enum CredentialSource {
    /// A credentials file that another program keeps current.
    File {
        /// An absolute path.
        path: PathBuf,
        /// The section of the file.
        profile: String,
    },
    /// The role of an EC2 instance, through IMDSv2.
    Instance {
        /// The URL of the metadata service.
        endpoint: String,
    },
    /// The role of an ECS task or an EKS pod.
    Container {
        /// The URL that returns the credentials.
        endpoint: String,
        /// A file with the value of the `Authorization` header.
        token_file: Option<PathBuf>,
        /// That value, if there is no file.
        token: Option<String>,
    },
    /// A role that is assumed with an OpenID Connect token.
    WebIdentity {
        /// The URL of the security token service.
        endpoint: String,
        /// The role's ARN.
        role: String,
        /// The name of the session in audit logs.
        session: String,
        /// The file with the token.
        token_file: PathBuf,
    },
}

/// The server-side encryption that uploads request.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "snake_case")]
pub enum Encryption {
    /// SSE-S3: the store manages the keys.
    Aes256,
    /// SSE-KMS.
    Kms {
        /// The key's ID, ARN or alias; `None`: the account's default key.
        key: Option<String>,
    },
}

/// The part of an [`Access`] that also applies to share links.
#[derive(Clone, Copy, Default)]
pub struct Route<'a> {
    /// A file of trusted certificates; `None`: the system's.
    pub authorities: Option<&'a Path>,
    /// `None`: connections are direct.
    pub proxy: Option<&'a Proxy>,
}

impl Access {
    /// The trusted certificates and the proxy.
    pub fn route(&self) -> Route<'_> {
        Route {
            authorities: self.authorities.as_deref(),
            proxy: self.proxy.as_ref(),
        }
    }

    /// The region that requests are signed for.
    pub fn signing_region(&self) -> &str {
        self.region.as_deref().unwrap_or("us-east-1")
    }

    /// The URL of one of Amazon's services in that region.
    pub fn amazon_endpoint(&self, service: &str) -> String {
        let region = self.signing_region();
        let partition = if region.starts_with("cn-") { ".cn" } else { "" };
        format!("https://{service}.{region}.amazonaws.com{partition}")
    }

    /// Whether the fixed key is a temporary one, which nothing renews.
    pub fn has_expiring_key(&self) -> bool {
        self.credentials
            .as_ref()
            .is_some_and(|credentials| credentials.token.is_some())
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Credentials")
    }
}

impl fmt::Debug for CredentialSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CredentialSource")
    }
}
