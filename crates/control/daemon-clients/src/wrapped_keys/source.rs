//! A master key with its connection settings.

use anyhow::Result;
use cluster_records::layout::Layout;
use control_api::encryption::MasterKeyOptions;
use control_api::{Error, ErrorCode, require};
use key_service::{KeyAccess, KeyError, KeyErrorKind, MasterKey};
use serde::{Deserialize, Serialize};

/// Where a master key is, and how it is reached. It contains no secret.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct KeySource {
    /// The master key.
    pub master: MasterKey,
    /// The settings for its key service.
    pub access: KeyAccess,
}

impl KeySource {
    /// Checks a request's options, and completes them from this process's environment.
    pub fn parse(layout: &Layout, options: &MasterKeyOptions) -> Result<KeySource> {
        // A command that continues as another user has left its working directory.
        for path in options.ca_file.iter().chain(&options.credentials_file) {
            require!(
                path.is_absolute(),
                InvalidArgument,
                "{} is not an absolute path",
                path.display()
            );
        }
        let master: MasterKey = options.key.parse().map_err(explain)?;
        let given = KeyAccess {
            endpoint: options.endpoint.clone(),
            authorities: options.ca_file.clone(),
            credentials: options.credentials_file.clone(),
            namespace: options.namespace.clone(),
            region: options.region.clone(),
            profile: options.profile.clone(),
            proxy: options.proxy.clone(),
        };
        let access = given.resolved(&master, layout.home().directory()).map_err(explain)?;
        Ok(KeySource { master, access })
    }

    /// The options that name this source in a request.
    pub fn options(&self) -> MasterKeyOptions {
        let access = self.access.clone();
        MasterKeyOptions {
            key: self.master.to_string(),
            endpoint: access.endpoint,
            ca_file: access.authorities,
            credentials_file: access.credentials,
            namespace: access.namespace,
            region: access.region,
            profile: access.profile,
            proxy: access.proxy,
        }
    }
}

/// Gives an error of a key service its code.
pub fn explain(error: KeyError) -> Error {
    let code = match error.kind {
        KeyErrorKind::Unavailable => ErrorCode::Unavailable,
        KeyErrorKind::Denied => ErrorCode::PermissionDenied,
        KeyErrorKind::WrongKey | KeyErrorKind::Invalid => ErrorCode::InvalidArgument,
    };
    Error::new(code, error.message).with_hint(error.hint)
}
