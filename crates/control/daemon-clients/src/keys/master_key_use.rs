//! The use of master keys by this process. Every use is recorded in the audit log.

use anyhow::{Context, Result};
use cluster_records::hosts::Hosts;
use cluster_records::layout::Layout;
use encryption::{KeyId, KeySet};
use key_service::{KeyAccess, KeyEnvelope, KeyError, KeyErrorKind, MasterKey};

use crate::agent_protocol::AgentRequest;
use crate::audit::{self, Entry, Kind};
use crate::broadcast;
use crate::wrapped_keys::generated::{self, GeneratedKey};
use crate::wrapped_keys::requests::HostRequest;
use crate::wrapped_keys::source::{KeySource, explain};

impl KeySource {
    /// Wraps keys with the rights and the credentials of this process.
    pub fn wrap_here(&self, layout: &Layout, cluster: Option<&str>, keys: &KeySet) -> Result<KeyEnvelope> {
        let wrapped = KeyEnvelope::wrap(&located(layout, &self.master), &self.access, keys);
        let wrapped = wrapped.map(|envelope| envelope.with_master_key(self.master.clone()));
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
    record_unwrap(layout, cluster, envelope, open_here(layout, envelope, access))
}

/// The same without an entry in the audit log.
pub fn open_here(layout: &Layout, envelope: &KeyEnvelope, access: &KeyAccess) -> Result<KeySet, KeyError> {
    envelope.open_with(&located(layout, envelope.master_key()), access)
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

/// The master key as this host reaches it. A generated one that the host lacks is fetched from another host.
fn located(layout: &Layout, master: &MasterKey) -> MasterKey {
    let MasterKey::Generated(id) = master else {
        return master.clone();
    };
    let Ok(path) = generated::key_file(layout, id) else {
        return master.clone();
    };
    // The use of the key reports that its file is missing.
    if !path.exists()
        && let Err(error) = fetch(layout, id)
    {
        tracing::debug!(id, "keys.fetch: {error:#}");
    }
    MasterKey::File(path)
}

fn fetch(layout: &Layout, id: &str) -> Result<()> {
    let (home, request) = (layout.home(), HostRequest::ReadGenerated { id: id.to_owned() });
    let hosts = Hosts::load(&home)?;
    let others = hosts.iter().flat_map(Hosts::others).map(|(name, _)| name);
    let answers = broadcast::ask::<GeneratedKey>(&home, others, &AgentRequest::Keys { request });
    let key = answers.into_values().flatten().max_by_key(|key| key.is_exported);
    let key = key.context("no other host has it")?;
    generated::save(layout, id, &key)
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
