//! A master key with its connection settings, and its use by this process. Every use is recorded in the audit log.

use anyhow::Result;
use cluster_records::layout::Layout;
use control_api::encryption::MasterKeyOptions;
use control_api::{Error, ErrorCode, require};
use encryption::{KeyId, KeySet};
use key_service::{KeyAccess, KeyEnvelope, KeyError, KeyErrorKind, MasterKey};
use serde::{Deserialize, Serialize};

use crate::audit::{self, Entry, Kind};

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

    /// Wraps keys with the rights and the credentials of this process.
    pub fn wrap_here(&self, layout: &Layout, cluster: Option<&str>, keys: &KeySet) -> Result<KeyEnvelope> {
        let wrapped = KeyEnvelope::wrap(&self.master, &self.access, keys);
        record_use(layout, "wrap-key", cluster, (keys.active.id(), &self.master), wrapped)
    }
}

/// Unwraps keys with the rights and the credentials of this process.
pub fn unwrap_here(
    layout: &Layout,
    cluster: Option<&str>,
    envelope: &KeyEnvelope,
    access: &KeyAccess,
) -> Result<KeySet> {
    record_unwrap(layout, cluster, envelope, envelope.open(access))
}

/// Records the outcome of opening an envelope, and returns it. A caller that retries records only those that differ.
pub fn record_unwrap(
    layout: &Layout,
    cluster: Option<&str>,
    envelope: &KeyEnvelope,
    outcome: Result<KeySet, KeyError>,
) -> Result<KeySet> {
    record_use(
        layout,
        "unwrap-key",
        cluster,
        (envelope.active_key(), envelope.master_key()),
        outcome,
    )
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

fn record_use<T>(
    layout: &Layout,
    action: &str,
    cluster: Option<&str>,
    (data_key, master): (KeyId, &MasterKey),
    outcome: Result<T, KeyError>,
) -> Result<T> {
    let entry = Entry::new(Kind::Key, action)
        .cluster(cluster.unwrap_or_default())
        .object(data_key);
    let entry = match &outcome {
        Ok(_) => entry.detail(master),
        Err(error) if error.kind == KeyErrorKind::Denied => entry.refused(error),
        Err(error) => entry.failed(error),
    };
    if let Err(error) = audit::record(layout, entry) {
        tracing::warn!("audit.record: {error:#}");
    }
    Ok(outcome.map_err(explain)?)
}
