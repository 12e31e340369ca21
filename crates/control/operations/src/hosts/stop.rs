//! Stopping all daemons of a directory.

use std::fs::File;
use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_config::setup::arrival::mark_at_rest;
use cluster_records::hosts::{self, Hosts};
use cluster_records::layout::{Cluster, InstanceEntry, Layout, USUAL_TIER};
use compute::status::Role;
use control_api::hosts::{HostStopped, StopHost};
use control_api::{Plan, require, word};
use daemon_clients::agent_protocol::{AgentRequest, FailedOver, ask};
use daemon_clients::daemon::Kind;
use daemon_clients::probe;
use rustix::process::Signal;
use serde::de::IgnoredAny;
use supervision::Process;

use super::processes;
use crate::context::{Change, Context};

/// How long instances may take to exit. The database server has a shorter timeout of its own.
const INSTANCE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long other daemons may take, and the agent after its reply.
const DAEMON_TIMEOUT: Duration = Duration::from_secs(5);
/// A failover is refused if busy storage nodes answer late.
const HANDOVER_ATTEMPTS: usize = 3;

impl Change for StopHost {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        require_whole_host(context)?;
        Cluster::load(context.home)?;
        let count = processes::running_on_host(context.home)?.len();
        let directory = context.home.directory().display();
        Ok(Plan::new(format!(
            "stop the {count} daemons that run in {directory}, and keep the data"
        )))
    }

    fn apply(self, context: &Context<'_>) -> Result<HostStopped> {
        require_whole_host(context)?;
        hand_over_writers(context);
        stop_all(context.home)
    }
}

/// Refuses a call that names an additional cluster.
pub(super) fn require_whole_host(context: &Context<'_>) -> Result<()> {
    let Some(name) = context
        .cluster
        .filter(|name| *name != cluster_records::layout::FIRST_NAME)
    else {
        return Ok(());
    };
    require!(context.layout()?.is_home(), InvalidArgument, "this command applies to all clusters of the directory";
        "`borealis cluster start {name}` and `borealis cluster stop {name}` apply to one");
    Ok(())
}

/// Promotes a reader on another host for each writer on this one, if there is such a reader. The stop goes on after a failure.
pub(super) fn hand_over_writers(context: &Context<'_>) {
    let hand_over = || {
        let Some(hosts) = processes::find(context.home, "agent").map_or(Ok(None), |_| Hosts::load(context.home))?
        else {
            return anyhow::Ok(());
        };
        for (layout, cluster) in context.home.clusters()? {
            let mut outcome = hand_over_writer(&layout, &cluster, &hosts);
            for _ in 1..HANDOVER_ATTEMPTS {
                outcome = outcome.or_else(|error| match Cluster::load(&layout)? {
                    latest
                        if latest
                            .writer()
                            .is_some_and(|writer| hosts::is_local(Some(&hosts), &writer.host)) =>
                    {
                        hand_over_writer(&layout, &latest, &hosts)
                    }
                    _ => Err(error),
                });
            }
            match outcome {
                Ok(Some(writer)) => context.step(format!("{writer} is the writer of {} now", layout.name())),
                Ok(None) => {}
                Err(error) => context.warn(format!(
                    "the writer of {} was not handed over: {error:#}",
                    layout.name()
                )),
            }
        }
        Ok(())
    };
    if let Err(error) = hand_over() {
        context.warn(format!("the writers were not handed over: {error:#}"));
    }
}

fn hand_over_writer(layout: &Layout, cluster: &Cluster, hosts: &Hosts) -> Result<Option<String>> {
    let is_local = |instance: &InstanceEntry| hosts::is_local(Some(hosts), &instance.host);
    if !cluster.serves() || cluster.has_several_writers() || !cluster.writer().is_some_and(is_local) {
        return Ok(None);
    }
    let mut readers: Vec<&InstanceEntry> = cluster.readers().filter(|reader| !is_local(reader)).collect();
    readers.sort_by_key(|reader| reader.tier.unwrap_or(USUAL_TIER));
    let is_available = |reader: &&InstanceEntry| {
        probe::instance_status_blocking(layout, &reader.name).is_ok_and(|status| status.accepts_clients())
    };
    let Some(reader) = readers.into_iter().find(is_available) else {
        return Ok(None);
    };
    let to = Some(reader.name.clone());
    let FailedOver { writer, .. } = ask(layout, AgentRequest::Failover { to })?;
    // The new writer may need this host's storage nodes and metadata store to start.
    crate::instances::wait_for(layout, &writer, Role::Writer)?;
    Ok(Some(writer))
}

/// Stops the agent and all daemons.
pub(super) fn stop_all(home: &Layout) -> Result<HostStopped> {
    let cluster = Cluster::load(home)?;
    let was_running = match processes::find(home, "agent") {
        Some(agent) => {
            let reply = ask::<IgnoredAny>(home, AgentRequest::Down);
            let has_exited = processes::wait_for_exit(&[agent], DAEMON_TIMEOUT);
            match reply {
                // The agent has died before its reply.
                Err(_) if has_exited => stop_without_agent(home, &cluster).map(|_| true)?,
                reply => reply.map(|_| true)?,
            }
        }
        None => stop_without_agent(home, &cluster)?,
    };
    let directory = home.directory().to_owned();
    Ok(HostStopped { directory, was_running })
}

/// Stops the daemons of an agent that has died, and returns whether there were any. A new agent would first start the missing ones.
fn stop_without_agent(home: &Layout, cluster: &Cluster) -> Result<bool> {
    let running = processes::running_on_host(home)?;
    for kind in Kind::IN_ORDER_OF_STOPPING {
        let is_instance = kind == Kind::Instance;
        let is_of_kind = |name: &str| name.starts_with(&word(&kind)) || (is_instance && name.starts_with("reader"));
        let of_kind = running.iter().filter(|(name, _)| is_of_kind(name));
        let of_kind: Vec<Process> = of_kind.map(|(_, process)| *process).collect();
        terminate(&of_kind, if is_instance { INSTANCE_TIMEOUT } else { DAEMON_TIMEOUT })?;
    }
    if processes::running_on_host(home)?.is_empty() {
        mark_stopped(home, cluster)?;
    }
    Ok(!running.is_empty())
}

/// Records that no process writes any more, so that the directory may be copied.
fn mark_stopped(home: &Layout, cluster: &Cluster) -> Result<()> {
    // An agent that is just starting holds the lock, and records its own end.
    let lock = File::create(home.agent_lock()).context("open the agent's lock")?;
    match cluster.is_movable() && lock.try_lock().is_ok() {
        true => mark_at_rest(home, cluster),
        false => Ok(()),
    }
}

/// Asks daemons to exit, and kills those that do not in time, with their children.
fn terminate(daemons: &[Process], timeout: Duration) -> Result<()> {
    for daemon in daemons {
        daemon.signal(Signal::TERM)?;
        daemon.signal_tree(Signal::CONT)?;
    }
    processes::wait_for_exit(daemons, timeout);
    for daemon in daemons.iter().filter(|daemon| daemon.is_alive()) {
        daemon.signal_tree(Signal::KILL)?;
    }
    Ok(())
}
