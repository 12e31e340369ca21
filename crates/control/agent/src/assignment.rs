//! Makes the daemons of this host those that the cluster's file assigns to it, once there are several hosts.
//!
//! Invariant: a storage node that is no longer assigned is stopped, but its files are kept.

use std::time::{Duration, Instant};

use anyhow::Result;
use cluster_config::setup::{self, ports};
use cluster_records::files::{remove_file, remove_folder};
use cluster_records::layout::{Cluster, InstanceEntry, Stage};
use control_api::membership::HostRole;
use daemon_clients::auto_pause::refresh_proxy;
use daemon_clients::daemon::{self, Kind};
use rustix::process::Signal;

use super::component::Component;
use super::lease;
use super::state::Agent;

/// How long a daemon that is no longer assigned may take to exit before it is killed.
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);

impl Agent {
    /// Makes `cluster`, which is as of `read_at`, the cluster's file, and lets the daemons follow.
    pub(crate) fn apply(&mut self, mut cluster: Cluster, read_at: Instant) -> Result<()> {
        if serde_json::to_vec(&cluster)? == serde_json::to_vec(&self.cluster)? {
            self.rendered_at = read_at;
            return Ok(());
        }
        self.prepare_instances(&mut cluster)?;
        cluster.store(&self.layout)?;
        refresh_proxy(&self.layout);
        let before = std::mem::replace(&mut self.cluster, cluster);
        (self.rendered_at, self.is_settled) = (read_at, false);
        for instance in before.instances.iter().filter(|one| !self.keeps(one)) {
            // A later instance may have its name.
            if let Some(process) = self.component(&instance.name).and_then(Component::process) {
                tracing::info!(
                    name = instance.name,
                    pid = process.pid(),
                    "process.kill: it was replaced"
                );
                process.signal_tree(Signal::KILL)?;
            }
        }
        let [previous, writer] = [&before, &self.cluster].map(|cluster| cluster.writer().map(|one| one.name.clone()));
        if previous != writer {
            tracing::warn!(cluster = self.layout.name(), old = previous, writer, "writer.failover");
            self.writer_since = Instant::now();
            self.writer_watch.note_new_writer(None);
            let was_local = before.writer().is_some_and(|writer| self.is_local(&writer.host));
            if was_local && writer.is_some() && !self.has_local_writer() && writer != self.named_writer {
                self.peers.begin_probation();
            }
            self.notify_instances(&previous.unwrap_or_default())?;
        }
        self.follow_mode(&before)?;
        self.assign_daemons()
    }

    /// Adds the daemons that this host lacks, and ends those that it no longer has.
    pub(crate) fn assign_daemons(&mut self) -> Result<()> {
        if self.hosts.is_none() || self.going_down {
            return Ok(());
        }
        let assigned = self.assigned_daemons()?;
        let is_surplus = |one: &mut Component| {
            let is_placed = matches!(one.kind, Kind::Storage | Kind::Instance | Kind::Proxy | Kind::Backup);
            is_placed && !assigned.iter().any(|(_, name)| *name == one.name)
        };
        for component in Vec::from_iter(self.components.extract_if(.., is_surplus)) {
            tracing::info!(cluster = self.layout.name(), name = component.name, "process.unassign");
            component
                .process()
                .map_or(Ok(()), |process| process.signal(Signal::TERM))?;
            self.exiting.push((component, Instant::now()));
        }
        self.collect_exiting()?;
        for (kind, name) in assigned {
            let is_exiting = self.exiting.iter().any(|(one, _)| one.name == name);
            if self.component(&name).is_none() && !is_exiting && self.may_add(kind, &name) {
                self.add(kind, &name);
            }
        }
        Ok(())
    }

    /// Adopts the daemons that an earlier agent has left, so that those that are no longer assigned are ended.
    pub(crate) fn adopt_living(&mut self) -> Result<()> {
        for (name, _) in daemon::living(&self.layout)? {
            match name.split('-').next() {
                Some("storage") => self.add(Kind::Storage, &name),
                Some("instance" | "reader") => self.add(Kind::Instance, &name),
                Some("proxy") => self.add(Kind::Proxy, &name),
                Some(backup_service::NAME) => self.add(Kind::Backup, &name),
                _ => {}
            }
        }
        Ok(())
    }

    fn assigned_daemons(&self) -> Result<Vec<(Kind, String)>> {
        let nodes = self.cluster.storage.iter().filter(|one| self.is_local(&one.host));
        let instances = self
            .cluster
            .instances
            .iter()
            .filter(|one| self.is_local(&one.host) && !one.retired);
        let mut assigned = Vec::from_iter(nodes.map(|one| (Kind::Storage, one.name.clone())));
        assigned.extend(instances.map(|one| (Kind::Instance, one.name.clone())));
        let has_role = |role| self.hosts.as_ref().is_some_and(|hosts| hosts.has_role(role));
        let has_proxy = self.cluster.exists() && (has_role(HostRole::Endpoint) || has_role(HostRole::Compute));
        let has_backup = self.has_local_writer() && backup_service::config::exists(&self.layout)?;
        for (is_assigned, kind, name) in [
            (self.layout.is_home(), Kind::Gateway, "gateway"),
            (has_proxy, Kind::Proxy, "proxy"),
            (has_backup, Kind::Backup, backup_service::NAME),
        ] {
            assigned.extend(is_assigned.then(|| (kind, name.to_owned())));
        }
        Ok(assigned)
    }

    fn may_add(&self, kind: Kind, name: &str) -> bool {
        let is_ready = self.has_settings && self.cluster.stage() != Stage::Removed;
        match kind {
            Kind::Instance | Kind::Proxy => is_ready && self.layout.config_file(name).exists(),
            Kind::Backup => is_ready && self.backup_changes_count == 0,
            _ => true,
        }
    }

    fn collect_exiting(&mut self) -> Result<()> {
        for (component, since) in &self.exiting {
            if let Some(process) = component.process().filter(|_| EXIT_TIMEOUT < since.elapsed()) {
                tracing::warn!(pid = process.pid(), "process.kill: it did not end in time");
                process.signal_tree(Signal::KILL)?;
            }
        }
        for (mut exited, _) in Vec::from_iter(self.exiting.extract_if(.., |(one, _)| !one.is_alive())) {
            exited.look(self.began.elapsed());
            self.cluster.stopped.retain(|name| *name != exited.name);
            self.cluster.metrics.remove(&exited.name);
            self.store();
            if exited.kind == Kind::Instance {
                lease::release(&self.layout, &exited.name);
                remove_file(&compute::lease::path(
                    &self.layout.directory().join("run"),
                    &exited.name,
                ))?;
                remove_file(&compute::saved_volume::SavedVolume::path(
                    self.layout.directory(),
                    &exited.name,
                ))?;
                remove_folder(&self.layout.directory().join("instances").join(&exited.name))?;
            }
        }
        Ok(())
    }

    /// Whether the cluster's file has this very instance on the same host.
    fn keeps(&self, instance: &InstanceEntry) -> bool {
        let mut known = self.cluster.instances.iter();
        known.any(|one| one.identity.id == instance.identity.id && one.host == instance.host)
    }

    /// Gives a new instance a free port if it runs here, and the writer's settings if its own have not arrived yet.
    fn prepare_instances(&self, next: &mut Cluster) -> Result<()> {
        for index in 0..next.instances.len() {
            let instance = next.instances[index].clone();
            if self.keeps(&instance) {
                continue;
            }
            if self.is_local(&instance.host) && ports::is_taken(instance.port) {
                next.instances[index].port = ports::next(next)?;
            }
            let has_file = |one: &&InstanceEntry| self.layout.config_file(&one.name).exists();
            // The file of a new instance's name may be that of a removed one.
            let has_own = has_file(&&instance)
                && self
                    .cluster
                    .instances
                    .iter()
                    .any(|one| one.identity.id == instance.identity.id);
            if let Some(writer) = self.cluster.writer().filter(has_file).filter(|_| !has_own) {
                setup::configure_like(&self.layout, instance, &writer.name)?;
            }
        }
        Ok(())
    }
}
