//! How a caller wants an object store to be reached.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// The variable in which root's `up` passes resolved settings to the `up` of the cluster's user, as JSON. That user has another
/// working directory and home, and cannot read root's credentials files.
pub const RESOLVED_ACCESS: &str = "BOREALIS_RESOLVED_ACCESS";

/// The options and the environment of a caller. It is not `Debug`, because the environment may hold credentials.
///
/// An option that is `None` is taken from the backup's stored settings, the environment or a profile.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct StoreOptions {
    /// The URL of the bucket's server.
    pub endpoint: Option<String>,
    /// The bucket's region.
    pub region: Option<String>,
    /// Whether the bucket's name is in the path of URLs.
    pub path_style: Option<bool>,
    /// A credentials file.
    pub credentials: Option<PathBuf>,
    /// A profile of that file, or of the caller's shared credentials file.
    pub profile: Option<String>,
    /// Where credentials come from.
    pub credential_source: Option<SourceKind>,
    /// A file of trusted certificates.
    pub authorities: Option<PathBuf>,
    /// The URL of an HTTP proxy, `none` or `environment`.
    pub proxy: Option<String>,
    /// Whether uploads carry a checksum header.
    pub checksums: Option<bool>,
    /// The server-side encryption that uploads request.
    pub sse: Option<EncryptionKind>,
    /// The ID, ARN or alias of a KMS key.
    pub sse_kms_key: Option<String>,
    /// The caller's environment variables for which [`StoreOptions::reads_variable`] holds.
    pub environment: BTreeMap<String, String>,
    /// The base of relative paths, here and in the profiles. Without it they are refused.
    pub working_directory: Option<PathBuf>,
}

/// A source of credentials.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SourceKind {
    /// The access key in the environment.
    Environment,
    /// A credentials file that another program keeps current.
    File,
    /// The role of an EC2 instance.
    Instance,
    /// The role of an ECS task or an EKS pod.
    Container,
    /// A role that is assumed with an OpenID Connect token.
    WebIdentity,
    /// The settings that the directory has stored for a backup, a remembered store or the default store.
    Stored,
}

/// A kind of server-side encryption.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum EncryptionKind {
    /// SSE-S3.
    Aes256,
    /// SSE-KMS.
    Kms,
    /// The bucket's default.
    None,
}

impl StoreOptions {
    /// The options of a caller that relies on the stored settings.
    pub fn stored() -> StoreOptions {
        StoreOptions {
            credential_source: Some(SourceKind::Stored),
            ..StoreOptions::default()
        }
    }

    /// Whether this environment variable can affect how a store is reached.
    pub fn reads_variable(name: &str) -> bool {
        name.starts_with("AWS_") || name.to_lowercase().ends_with("_proxy") || ["HOME", RESOLVED_ACCESS].contains(&name)
    }

    /// The options that are set, as the command line spells them.
    pub fn given(&self) -> impl Iterator<Item = &'static str> + use<> {
        // The pattern is exhaustive, so that a new option cannot be forgotten here.
        let StoreOptions {
            endpoint,
            region,
            path_style,
            credentials,
            profile,
            credential_source,
            authorities,
            proxy,
            checksums,
            sse,
            sse_kms_key,
            environment: _,
            working_directory: _,
        } = self;
        let options = [
            endpoint.as_ref().and(Some("--endpoint")),
            region.as_ref().and(Some("--region")),
            path_style.and(Some("--path-style")),
            credentials.as_ref().and(Some("--credentials")),
            profile.as_ref().and(Some("--profile")),
            credential_source.and(Some("--credential-source")),
            authorities.as_ref().and(Some("--authorities")),
            proxy.as_ref().and(Some("--proxy")),
            checksums.and(Some("--checksums")),
            sse.and(Some("--sse")),
            sse_kms_key.as_ref().and(Some("--sse-kms-key")),
        ];
        options.into_iter().flatten()
    }
}
