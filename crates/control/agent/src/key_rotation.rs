//! Follows the encryptions and key rotations of this host's clusters.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use cluster_records::layout::{ENCRYPTED_FORMAT_VERSION, Stage};
use cluster_records::programs::Programs;
use control_api::require;
use daemon_clients::daemon::Kind;
use daemon_clients::keys::protocol::{HostReport, HostRequest};
use daemon_clients::keys::{self, KeyState};
use serde_json::Value;
use telemetry::metrics::Scrape;

use super::keys::{Holder, synchronization, unwrapping};
use super::state::{Agent, Shared, all};
use super::{blocking, metrics};

/// How often the progress of an encryption or a rotation is checked.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// Records the completion of encryptions and rotations, for as long as the agent runs.
pub(super) async fn run(first: Shared) {
    loop {
        tokio::time::sleep(PROGRESS_INTERVAL).await;
        if first.borrow().keys.state().view.file.is_none() || !first.borrow().has_control_process() {
            continue;
        }
        if let Err(error) = first.borrow_mut().mark_encrypted() {
            tracing::error!("keys.mark: {error:#}");
        }
        for agent in all(&first) {
            let layout = agent.borrow().layout.clone();
            let advance = move || {
                operations::advance_encryption(&layout)?;
                operations::restart_unencrypted_instance(&layout)
            };
            if first.borrow().is_coordinator()
                && agent.borrow().has_pending_encryption()
                && let Err(error) = blocking::run(advance).await
            {
                // `borealis encryption` shows what is missing.
                tracing::debug!(cluster = agent.borrow().layout.name(), "keys.advance: {error:#}");
            }
        }
    }
}

/// Carries out a request of this host or another one.
pub(super) async fn carry_out(first: &Shared, request: HostRequest) -> Result<Value> {
    let holder = first.borrow().keys.clone();
    match request {
        HostRequest::Verify { cluster, version } => Ok(serde_json::to_value(
            blocking::run(move || unwrapping::verify(&holder, cluster.as_deref(), &version)).await?,
        )?),
        HostRequest::Activate => Ok(serde_json::to_value(activate(first, holder).await?)?),
        HostRequest::Synchronize => Ok(serde_json::to_value(
            blocking::run(move || synchronization::once(&holder).map(drop)).await?,
        )?),
        HostRequest::ReadGenerated { id } => Ok(serde_json::to_value(
            blocking::run(move || keys::generated::read(&holder.home, &id)).await?,
        )?),
        HostRequest::MarkExported { id } => Ok(serde_json::to_value(
            blocking::run(move || keys::generated::mark_exported(&holder.home, &id)).await?,
        )?),
        HostRequest::Report { owner } => {
            let view = &holder.state().view;
            Ok(serde_json::to_value(HostReport {
                waiting: view.cluster(&owner).into_result().err(),
                failure: view.failure(&owner).cloned(),
            })?)
        }
    }
}

async fn activate(first: &Shared, holder: Arc<Holder>) -> Result<()> {
    // An unfinished upgrade may be rolled back to a release without encryption.
    require!(!Programs::of(&holder.home).previous.try_exists()?, InvalidState, "an upgrade has not finished";
        "`borealis upgrade` completes it");
    let nodes = Vec::from_iter(first.borrow().components.iter().filter_map(|one| {
        let process = one.process().filter(|_| one.kind == Kind::Storage)?;
        Some((one.name.clone(), process))
    }));
    blocking::run(move || synchronization::once(&holder).and_then(|_| holder.await_followers(&nodes))).await?;
    first.borrow_mut().mark_encrypted()
}

impl Agent {
    /// Whether this host waits for the cluster's keys.
    pub(crate) fn lacks_keys(&self) -> bool {
        matches!(self.keys.state().view.cluster(&self.key_owner()), KeyState::Waiting(_))
    }

    /// Lets the agents delete the keys of this cluster, whose volumes are discarded.
    pub(crate) fn release_keys(&self) -> Result<()> {
        if self.keys.state().view.record(&self.key_owner()).is_none() {
            return Ok(());
        }
        keys::store::record_removal(&self.layout.store()?, &self.key_owner())
    }

    pub(crate) fn sample_keys(&self, scrape: &mut Scrape) {
        let (has_keys, owner, labels) = (!self.lacks_keys(), self.key_owner(), [self.layout.name()]);
        let view = &self.keys.state().view;
        if let Some(record) = view.record(&owner).filter(|_| self.cluster.exists()) {
            scrape.set(&metrics::DATA_KEYS_AVAILABLE, &labels, u64::from(has_keys));
            scrape.set(
                &metrics::MASTER_KEY_FAILING,
                &labels,
                u64::from(view.failure(&owner).is_some()),
            );
            scrape.set(
                &metrics::ENCRYPTION_COMPLETE,
                &labels,
                u64::from(record.current.is_complete),
            );
        }
    }

    fn key_owner(&self) -> String {
        self.cluster.key_owner(&self.layout)
    }

    fn has_pending_encryption(&self) -> bool {
        let view = &self.keys.state().view;
        let record = view
            .record(&self.key_owner())
            .filter(|_| self.cluster.stage() == Stage::Ready);
        record.is_some_and(|record| !record.current.is_complete || !record.divergent.is_empty())
    }

    /// From now on, a missing key file is an error.
    fn mark_encrypted(&mut self) -> Result<()> {
        if !self.cluster.uses_encryption() {
            let mut marked = self.cluster.clone();
            marked.format_version = ENCRYPTED_FORMAT_VERSION;
            marked.store(&self.layout)?;
            self.cluster = marked;
        }
        Ok(())
    }
}
