//! Describes a cluster to the [`planner`], and carries out its plans.
//!
//! Invariant: on one host the roles of the instances change only in [`Agent::carry_out`], and only if the plan's generation is the
//! current one. On several hosts they follow the metadata store ([`Agent::apply`]).

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster_config::setup;
use cluster_records::engine_name::EngineFacts;
use cluster_records::hosts;
use cluster_records::layout::{InstanceEntry, Stage, USUAL_TIER};
use compute::drain::WRITER_NAMED;
use control_api::{Error, error};
use daemon_clients::auto_pause::refresh_proxy;
use daemon_clients::daemon::Kind;
use planner::{Assigned, Change, Daemon, DaemonKind, Desired, Mode, Plan, Refusal};
use rustix::process::Signal;

use super::component::Component;
use super::metrics::PROMOTIONS;
use super::state::Agent;

/// The previous writer waits this long before it starts as a reader, which would take CPU time from the promotion.
const DEMOTION_DELAY: Duration = Duration::from_millis(300);

impl Agent {
    pub(crate) fn desired(&self) -> Desired {
        let daemon = |kind, name: &String, is_stopped, is_paused| {
            let instance = self.cluster.instances.iter().find(|one| one.name == *name);
            let tier = instance.and_then(|instance| instance.tier).unwrap_or(USUAL_TIER);
            let is_avoided = instance.is_some_and(|instance| self.avoids(hosts::name_of(&instance.host)));
            let daemon = Daemon {
                kind: daemon_kind(kind),
                is_stopped,
                is_paused,
                promotion_tier: if is_avoided { u8::MAX } else { tier },
            };
            (name.clone(), daemon)
        };
        let local = self
            .components
            .iter()
            .map(|one| daemon(one.kind, &one.name, one.stopped, one.paused));
        let remote = self.remote_daemons().into_iter();
        let remote = remote.map(|(kind, _, one)| daemon(kind, &one.name, one.stopped, one.paused));
        Desired {
            mode: match self.cluster.stage() {
                _ if self.going_down => Mode::ShuttingDown,
                _ if self.switching => Mode::Switching,
                Stage::Ready if self.cluster.is_stopped => Mode::Stopped,
                Stage::Ready => Mode::Serving,
                Stage::Newborn => Mode::Initializing,
                Stage::Unfinished | Stage::Removed => Mode::Inactive,
            },
            daemons: remote.chain(local).collect(),
            shuts_down_for_failover: self.cluster.engine.facts().shuts_down_for_failover,
            promotes_readers: self.cluster.engine.facts().promotes_readers,
        }
    }

    pub(crate) fn assigned(&self) -> Assigned {
        let name = |instance: &InstanceEntry| instance.name.clone();
        let retired = self.cluster.instances.iter().filter(|instance| instance.retired);
        Assigned {
            generation: self.generation,
            writer: self.cluster.writer().map(name),
            readers: self.cluster.readers().filter(|one| !one.retired).map(name).collect(),
            retired: retired.map(name).collect(),
            is_writer_held: self.failing_over,
        }
    }

    /// Commits a plan and carries out its changes. After a [`planner::StalePlan`] nothing has changed.
    pub(crate) fn carry_out(&mut self, plan: &Plan) -> Result<()> {
        let (previous, mut assigned) = (self.last_writer().unwrap_or_default(), self.assigned());
        assigned.commit(plan)?;
        for change in &plan.changes {
            if let Change::ReplaceWriter(name) = change {
                let successor = self.take_successor(name)?;
                self.cluster.pass_endpoints(&previous, name);
                self.cluster.instances.push(successor);
            }
        }
        if self.generation != assigned.generation {
            (self.generation, self.failing_over) = (assigned.generation, assigned.is_writer_held);
            for instance in &mut self.cluster.instances {
                instance.reader = assigned.readers.contains(&instance.name);
                instance.retired = assigned.retired.contains(&instance.name);
            }
        }
        if !plan.changes.is_empty() {
            refresh_proxy(&self.layout);
        }
        let mut changes = plan.changes.iter();
        changes.try_for_each(|change| self.perform(change, &previous))
    }

    /// Carries out a change that needs no observation and is always allowed.
    pub(crate) fn carry_out_now(&mut self, change: Change) -> Result<()> {
        self.carry_out(&Plan::of(&self.assigned(), change))
    }

    /// The writer, or else the instance that was retired last.
    pub(crate) fn last_writer(&self) -> Option<String> {
        let retired = || self.cluster.instances.iter().rfind(|instance| !instance.reader);
        self.cluster.writer().or_else(retired).map(|last| last.name.clone())
    }

    /// Writes the settings of a new instance that is to replace the writer.
    pub(crate) fn configure_successor(&self) -> Result<InstanceEntry> {
        let last = self.last_writer().context("there is no instance")?;
        setup::configure_successor(&self.layout, &self.cluster, &last)
    }

    /// Records a new instance on this host for all hosts to see, unless an earlier failover has left one there. Returns its name.
    pub(crate) fn record_successor(&mut self, host: &str) -> Result<String> {
        let (layout, host) = (self.layout.clone(), Some(host.to_owned()));
        let last = self.last_writer().context("there is no instance")?;
        self.change(|cluster| {
            if let Some(prepared) = cluster.successors.iter().find(|one| one.host == host) {
                return Ok(prepared.name.clone());
            }
            let successor = setup::configure_successor(&layout, cluster, &last)?;
            let (name, host) = (successor.name.clone(), host.clone());
            cluster.successors.push(InstanceEntry { host, ..successor });
            Ok(name)
        })
    }

    /// Completes a failover after the store has recorded the name. On several hosts the roles may have followed already.
    pub(crate) fn complete_failover(&mut self, plan: &Plan, previous: &str) -> Result<()> {
        let (Some(_), [change @ (Change::Promote(writer) | Change::ReplaceWriter(writer))]) =
            (&self.hosts, &plan.changes[..])
        else {
            return self.carry_out(plan);
        };
        if matches!(change, Change::Promote(_)) {
            PROMOTIONS.increment();
        }
        self.note_writer_change(previous, writer);
        let mut cluster = self.cluster.clone();
        ensure!(cluster.set_writer(writer), "{writer} was removed meanwhile");
        self.apply(cluster, Instant::now())
    }

    pub(crate) fn component(&self, name: &str) -> Option<&Component> {
        self.components.iter().find(|component| component.name == name)
    }

    /// Keeps a daemon down, or lets it start again unless an operator has stopped it.
    pub(crate) fn keep_down(&mut self, name: &str, is_kept_down: bool) {
        let is_stopped = self.cluster.stopped.iter().any(|stopped| stopped == name);
        for component in self.components.iter_mut().filter(|one| one.name == name) {
            component.stopped = is_kept_down || is_stopped;
        }
    }

    /// The entry that a failover has prepared, or the same one again if an earlier agent had prepared it.
    fn take_successor(&mut self, name: &str) -> Result<InstanceEntry> {
        let prepared = self.successor.take();
        let successor = prepared.map_or_else(|| self.configure_successor(), Ok)?;
        ensure!(
            successor.name == name,
            "the metadata store names the unknown writer {name}; `borealis failover` names another one"
        );
        Ok(successor)
    }

    fn perform(&mut self, change: &Change, previous_writer: &str) -> Result<()> {
        match change {
            Change::Start(name) => self.start(name),
            Change::Retire(name) => {
                tracing::warn!(%name, "instance.retire: another one is the writer");
                self.components.retain(|component| component.name != *name);
                self.store();
            }
            Change::BeginFailover => self.is_writer_confirmed = false,
            Change::Promote(writer) => {
                tracing::warn!(old = previous_writer, writer, "writer.failover");
                PROMOTIONS.increment();
                self.note_writer_change(previous_writer, writer);
                // The file comes second: writes wait meanwhile, and no instance needs it yet.
                let notified = self.notify_instances(previous_writer);
                self.cluster.store(&self.layout).and(notified)?;
            }
            Change::ReplaceWriter(writer) => {
                tracing::info!(old = previous_writer, writer, "writer.replace");
                self.note_writer_change(previous_writer, writer);
                self.cluster.stopped.retain(|name| name != previous_writer);
                let stored = self.cluster.store(&self.layout);
                let killed = self.kill_replaced(previous_writer);
                self.add(Kind::Instance, writer);
                stored.and(killed)?;
            }
            Change::EndFailover => (self.successor, self.named_writer) = (None, None),
            Change::BeginRestart(restart) => {
                tracing::info!(name = restart.name, "process.restart");
                self.keep_down(&restart.name, true);
            }
            Change::EndRestart(restart) => {
                self.keep_down(&restart.name, false);
                let restarted = self.components.iter_mut().filter(|one| one.name == restart.name);
                restarted.for_each(Component::allow_start);
            }
        }
        Ok(())
    }

    fn start(&mut self, name: &str) {
        // With several hosts, the storage nodes of the others may have the keys and form a quorum.
        let is_instance = self.component(name).is_some_and(|one| one.kind == Kind::Instance);
        if is_instance && self.hosts.is_none() && self.lacks_keys() {
            return;
        }
        if is_instance {
            self.prepare_capacity(name);
        }
        let now = self.began.elapsed();
        let Some(component) = self.components.iter_mut().find(|one| one.name == name) else {
            return;
        };
        component.start_if_due(&self.layout, &self.cluster, &self.launcher, now);
        if component.has_lost_its_port(now) {
            self.replace_ports();
        }
    }

    pub(crate) fn notify_instances(&mut self, previous_writer: &str) -> Result<()> {
        for instance in self.components.iter_mut().filter(|one| one.kind == Kind::Instance) {
            if instance.name == previous_writer {
                instance.demote(self.began.elapsed(), DEMOTION_DELAY);
            } else if let Some(process) = instance.process() {
                process.signal(WRITER_NAMED)?;
            }
        }
        self.kill_replaced(previous_writer)
    }

    /// The server dies with its instance, which frees the page cache for the next writer. A paused instance is fenced, and exits
    /// when it is resumed.
    fn kill_replaced(&self, name: &str) -> Result<()> {
        let replaced = self.component(name).filter(|component| !component.paused);
        if let Some(process) = replaced.and_then(Component::process) {
            tracing::info!(name, pid = process.pid(), "process.kill: it was replaced");
            process.signal(Signal::KILL)?;
        }
        Ok(())
    }
}

pub(crate) fn daemon_kind(kind: Kind) -> DaemonKind {
    match kind {
        Kind::Control | Kind::Etcd => DaemonKind::Control,
        Kind::Storage => DaemonKind::Storage,
        Kind::Instance => DaemonKind::Instance,
        Kind::Proxy => DaemonKind::Proxy,
        Kind::Backup => DaemonKind::Backup,
        Kind::Api => DaemonKind::Api,
        Kind::Gateway => DaemonKind::Gateway,
    }
}

/// The error with which a request that the planner has refused fails.
pub(crate) fn explain(refusal: Refusal) -> Error {
    const CHOOSE: &str =
        "`borealis reader list` shows the readers; omit --to, and the next writer is chosen automatically";
    const REPAIR: &str = "`borealis status` shows the storage nodes; start or replace those first";
    match &refusal {
        Refusal::Busy | Refusal::Superseded(_) => {
            error!(Busy, "{refusal}"; "try again when `borealis status` shows the writer")
        }
        Refusal::NoWriteQuorum { .. } | Refusal::QuorumAtRisk { .. } => error!(Unavailable, "{refusal}"; "{REPAIR}"),
        Refusal::StoreUnavailable(_) => error!(Unavailable, "{refusal}";
            "`borealis start control` starts it, and `borealis logs control` shows what is wrong"),
        Refusal::NotAReader(_) => error!(NotFound, "{refusal}"; "{CHOOSE}"),
        Refusal::Unfit { .. } => error!(InvalidState, "{refusal}"; "{CHOOSE}"),
        Refusal::NoFitReader => error!(Unavailable, "{refusal}"),
        Refusal::NotActive(name) => error!(InvalidState, "{refusal}"; "`borealis start {name}` starts it"),
        Refusal::VolumeNotCreated => error!(Busy, "{refusal}"; "try again when `borealis status` shows it"),
        Refusal::StoresSegments { node, .. } => {
            error!(InvalidState, "{refusal}"; "`borealis storage drain {node}` moves them to other nodes")
        }
    }
}
