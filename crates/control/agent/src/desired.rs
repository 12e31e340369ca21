//! Keeps each cluster's file and its desired state in the metadata store in agreement.
//!
//! Invariant: a requested change is committed to the store before the file has it, and before any daemon acts on it.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use cluster_config::desired::{self, settings};
use cluster_config::setup;
use cluster_records::crash_points::crash_point;
use cluster_records::events;
use cluster_records::layout::{Cluster, Stage};
use control_api::clusters::Event;
use daemon_clients::auto_pause::refresh_proxy;
use daemon_clients::daemon::Kind;
use daemon_clients::frozen;
use rustix::process::Signal;

use super::auto_pause::Rounds;
use super::state::{Agent, Shared};

/// How soon the store learns of a failover or of an edited settings file.
const INTERVAL: Duration = Duration::from_secs(2);

impl Agent {
    /// Changes the cluster's desired state. After an error the agent acts as before.
    pub(crate) fn change<T>(&mut self, mut change: impl FnMut(&mut Cluster) -> Result<T>) -> Result<T> {
        if self.hosts.is_some() {
            return self.change_shared(change);
        }
        let mut cluster = self.cluster.clone();
        let outcome = change(&mut cluster)?;
        if let Err(error) = desired::commit(&self.layout, &mut cluster) {
            // The store may have a change that the file lacks. The caller can retry on top of it.
            if let Err(error) = self.synchronize() {
                tracing::warn!(cluster = self.layout.name(), "desired.synchronize: {error:#}");
            }
            return Err(error);
        }
        crash_point("agent-change-committed");
        cluster.store(&self.layout)?;
        self.cluster = cluster;
        refresh_proxy(&self.layout);
        Ok(outcome)
    }

    /// Applies what the store has and the file lacks, or publishes what the agent has changed by itself.
    pub(crate) fn synchronize(&mut self) -> Result<()> {
        if self.layout.hosts_file().exists() {
            return self.change_shared(|_| Ok(()));
        }
        let Some(newer) = desired::synchronize(&self.layout, &self.cluster)? else {
            return Ok(());
        };
        newer.store(&self.layout)?;
        refresh_proxy(&self.layout);
        let before = std::mem::replace(&mut self.cluster, newer);
        for reader in before.readers() {
            // A reader is stopped before its removal is committed.
            if !self.cluster.instances.iter().any(|one| one.name == reader.name) {
                self.components.retain(|one| one.name != reader.name || one.is_alive());
                setup::remove_daemon(&self.layout, "instances", &reader.name)?;
            }
        }
        self.add_missing_instances();
        self.follow_mode(&before)
    }

    /// Ends the cluster's daemons if it was stopped, started or removed. An instance reads only at its start whether it is to run a server.
    pub(crate) fn follow_mode(&self, before: &Cluster) -> Result<()> {
        let is_removed = self.cluster.stage() == Stage::Removed;
        if is_removed || before.is_stopped != self.cluster.is_stopped {
            self.own_processes()
                .try_for_each(|process| process.signal(Signal::TERM))?;
        }
        Ok(())
    }

    pub(crate) fn note_writer_change(&mut self, previous: &str, writer: &str) {
        let message = format!("failover: {writer} has replaced {previous} as the writer");
        self.unrecorded
            .push_back(Event::now(self.layout.name(), "writer-changed", message));
    }

    pub(crate) fn record_events(&mut self) -> Result<()> {
        while let Some(event) = self.unrecorded.front() {
            events::record(&self.layout.store()?, event)?;
            self.unrecorded.pop_front();
        }
        self.invalid_slots.record(&self.layout)
    }

    pub(crate) fn add_missing_instances(&mut self) {
        for instance in self.cluster.instances.clone() {
            if !instance.retired && self.is_local(&instance.host) {
                self.add(Kind::Instance, &instance.name);
            }
        }
    }

    /// Whether the control process can answer. The agent's only thread waits for the store.
    pub(crate) fn has_control_process(&self) -> bool {
        let control = self.components.iter().find(|one| one.kind == Kind::Control);
        let process = control.and_then(|control| control.process());
        !self.going_down && process.is_some_and(|process| frozen::find(process).is_none())
    }
}

/// Runs for as long as the agent does. It asks the store only about clusters whose files have changed.
pub(super) async fn keep_synchronized(first: Shared) {
    let (mut published, mut rounds) = (BTreeMap::new(), Rounds::default());
    loop {
        tokio::time::sleep(INTERVAL).await;
        if !first.borrow().has_control_process() {
            continue;
        }
        let mut previous = std::mem::take(&mut published);
        for agent in rounds.begin(&first) {
            let agent = &mut *agent.borrow_mut();
            if agent.cluster.stage() == Stage::Removed {
                continue;
            }
            if agent.layout.hosts_file().exists() {
                if let Err(error) = agent.record_events() {
                    tracing::warn!(cluster = agent.layout.name(), "event.record: {error:#}");
                }
                continue;
            }
            let (id, stamps) = (
                agent.cluster.identity.id.clone(),
                settings::stamps(&agent.layout, &agent.cluster),
            );
            let outcome = match previous.remove(&id).as_ref() == Some(&stamps) {
                true => Ok(true),
                false => (agent.synchronize()).and_then(|()| settings::publish(&agent.layout, &agent.cluster)),
            };
            match outcome.and_then(|is_published| agent.record_events().map(|()| is_published)) {
                Ok(is_published) => published.extend(is_published.then_some((id, stamps))),
                Err(error) => tracing::warn!(cluster = agent.layout.name(), "desired.synchronize: {error:#}"),
            }
        }
        rounds.carry_over(previous, &mut published);
    }
}
