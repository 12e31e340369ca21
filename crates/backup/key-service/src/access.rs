//! How a key service is reached.

use std::path::{Path, PathBuf};

use object_store::{Access, Proxy};
use serde::{Deserialize, Serialize};

use crate::environment::variable;
use crate::error::KeyError;
use crate::error::KeyErrorKind::Invalid;
use crate::master_key::{MasterKey, is_region};
use crate::{client, files};

/// The value of [`KeyAccess::proxy`] for the proxy that `HTTPS_PROXY` and `NO_PROXY` select.
pub const ENVIRONMENT_PROXY: &str = "environment";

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
    /// The profile of a file with AWS credentials.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub profile: Option<String>,
    /// The URL of an HTTP proxy. One that has a password is stored as [`ENVIRONMENT_PROXY`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proxy: Option<String>,
}

impl KeyAccess {
    /// The settings to store for a master key that protects `directory`. They include what this process's environment says, since
    /// the daemons may be started with another one.
    pub fn resolved(&self, master_key: &MasterKey, directory: &Path) -> Result<KeyAccess, KeyError> {
        let unused = match master_key {
            MasterKey::File(_) | MasterKey::Generated(_) => {
                (*self != KeyAccess::default()).then_some("a key file has no connection settings")
            }
            MasterKey::AwsKms(_) => self.namespace.as_ref().map(|_| "AWS KMS has no namespaces"),
            MasterKey::Vault(_) => self
                .region
                .as_ref()
                .or(self.profile.as_ref())
                .map(|_| "Vault has no regions or profiles"),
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
        access.proxy = access.resolved_proxy(master_key, &variable)?;
        Ok(access)
    }

    /// The server of a key service and the route to it, without credentials.
    pub(crate) fn server(&self, master_key: &MasterKey) -> Result<Access, KeyError> {
        let mut server = Access {
            endpoint: self.endpoint.clone(),
            authorities: self.authorities.clone(),
            ..Access::default()
        };
        if let MasterKey::AwsKms(key) = master_key {
            let region = key
                .region()
                .or(self.region.as_deref())
                .filter(|region| is_region(region));
            let region = region
                .ok_or_else(|| Invalid.error("it has no valid region", "name the key by its ARN, or set AWS_REGION"))?;
            server.region = Some(region.to_owned());
            server.endpoint = self.endpoint.clone().or_else(|| Some(server.amazon_endpoint("kms")));
        } else if server.endpoint.is_none() {
            return Err(Invalid.error("Vault's address is not known", "set VAULT_ADDR"));
        }
        server.proxy = match self.proxy.as_deref() {
            Some(ENVIRONMENT_PROXY) => Some(Proxy::of_variables(&variable).ok_or_else(|| {
                Invalid.error(
                    "its proxy is not known",
                    "set HTTPS_PROXY for this command and for `borealis up`",
                )
            })?),
            url => url.map(Proxy::all),
        };
        Ok(server)
    }

    pub(crate) fn resolved_proxy(
        &self,
        master_key: &MasterKey,
        variable: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Option<String>, KeyError> {
        // Invalid settings are reported when the key is used.
        let remote_endpoint = || {
            let direct = KeyAccess {
                proxy: None,
                authorities: None,
                ..self.clone()
            }
            .server(master_key)
            .ok()?;
            let is_loopback = client::connect(&direct).is_ok_and(|client| client.is_loopback());
            direct.endpoint.filter(|_| !is_loopback)
        };
        match self.proxy.as_deref() {
            None | Some("none" | "off") => Ok(None),
            Some(ENVIRONMENT_PROXY) => Ok(Proxy::of_variables(variable).and_then(|proxy| {
                let url = proxy.for_server(&remote_endpoint()?)?;
                Some(if url.contains('@') { ENVIRONMENT_PROXY } else { url }.to_owned())
            })),
            Some(url) if url.contains('@') => Err(Invalid.error(
                "other users can read a password in the proxy's URL",
                "set HTTPS_PROXY instead",
            )),
            Some(url) => Ok(Some(url.to_owned())),
        }
    }

    /// Fills the absent settings from the variables that the service's own tools read.
    fn with_environment(&self, master_key: &MasterKey) -> KeyAccess {
        let first = |names: &[&str]| names.iter().find_map(|name| variable(name));
        let own = self.clone();
        match master_key {
            MasterKey::File(_) | MasterKey::Generated(_) => own,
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
