//! How a key service is reached.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::environment::variable;
use crate::error::KeyError;
use crate::error::KeyErrorKind::Invalid;
use crate::files;
use crate::master_key::MasterKey;

/// The connection settings of a key service. They contain no secret.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct KeyAccess {
    /// The service's URL. For KMS, the default is Amazon's server of the key's region.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,
    /// A file of trusted certificates, in place of the system's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub authorities: Option<PathBuf>,
    /// A file with Vault's token or with AWS credentials. It is read at each use.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub credentials: Option<PathBuf>,
    /// The Vault namespace.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// The region of a KMS key that is not named by an ARN.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
}

impl KeyAccess {
    /// The settings to store for a master key that protects `directory`. They include what this process's environment says, since
    /// the daemons may be started with another one.
    pub fn resolved(&self, master_key: &MasterKey, directory: &Path) -> Result<KeyAccess, KeyError> {
        let unused = match master_key {
            MasterKey::File(_) => (*self != KeyAccess::default()).then_some("a key file has no connection settings"),
            MasterKey::AwsKms(_) => self.namespace.as_ref().map(|_| "AWS KMS has no namespaces"),
            MasterKey::Vault(_) => self.region.as_ref().map(|_| "Vault has no regions"),
        };
        if let Some(why) = unused {
            return Err(Invalid.error(why, "omit the options that belong to another kind of master key"));
        }
        let mut access = self.with_environment(master_key);
        for path in access.authorities.iter_mut().chain(&mut access.credentials) {
            *path = std::path::absolute(&path).map_err(|error| {
                Invalid.error(format!("the path {path:?} is invalid: {error}"), "use an absolute path")
            })?;
        }
        if let (MasterKey::File(path), _) | (_, Some(path)) = (master_key, &access.credentials) {
            files::require_outside(path, directory)?;
        }
        Ok(access)
    }

    /// Fills the absent settings from the variables that the service's own tools read.
    fn with_environment(&self, master_key: &MasterKey) -> KeyAccess {
        let first = |names: &[&str]| names.iter().find_map(|name| variable(name));
        let own = self.clone();
        match master_key {
            MasterKey::File(_) => own,
            MasterKey::AwsKms(_) => KeyAccess {
                endpoint: own
                    .endpoint
                    .or_else(|| first(&["AWS_ENDPOINT_URL_KMS", "AWS_ENDPOINT_URL"])),
                authorities: own.authorities.or_else(|| variable("AWS_CA_BUNDLE").map(PathBuf::from)),
                region: own.region.or_else(|| first(&["AWS_REGION", "AWS_DEFAULT_REGION"])),
                ..own
            },
            MasterKey::Vault(_) => KeyAccess {
                endpoint: own.endpoint.or_else(|| variable("VAULT_ADDR")),
                authorities: own.authorities.or_else(|| variable("VAULT_CACERT").map(PathBuf::from)),
                namespace: own.namespace.or_else(|| variable("VAULT_NAMESPACE")),
                ..own
            },
        }
    }
}
