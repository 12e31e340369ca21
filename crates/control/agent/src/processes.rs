//! Lists, starts, stops, pauses and kills single daemons.

use std::time::Duration;

use anyhow::{Context, Result};
use cluster_records::engine_name::EngineFacts;
use cluster_records::engine_name::Facts;
use control_api::{error, fail};
use daemon_clients::agent_protocol::{Killed, Started};
use daemon_clients::daemon::{Kind, Listed};
use daemon_clients::frozen;
use daemon_clients::probe::instance_status;
use daemon_clients::wait::Wait;
use rustix::process::Signal;
use tokio::time::Instant;

use supervision::Process;

use super::component::Component;
use super::observation::look;
use super::state::{Agent, Shared, all};

/// How long a daemon may take to end by itself before it is killed. An instance's PostgreSQL has a limit of its own.
const STOP_LIMIT: Duration = Duration::from_secs(5);
const INSTANCE_STOP_LIMIT: Duration = Duration::from_secs(30);
/// How long a killed process may take to be gone: one in the middle of a disk operation finishes it first.
const KILL_LIMIT: Duration = Duration::from_secs(5);
/// How long a daemon may take to stand still: one in the middle of a disk operation finishes it first.
const PAUSE_LIMIT: Duration = Duration::from_secs(30);

/// The daemons of this host, and unless `is_local` those of the others.
pub(super) fn list(agent: &Agent, is_local: bool) -> Vec<Listed> {
    let listed = |component: &Component| Listed {
        unresponsive: component
            .process()
            .and_then(frozen::describe)
            .or(component.unresponsive.clone()),
        ..component.listed(agent.began.elapsed())
    };
    let remote = agent
        .remote_daemons()
        .into_iter()
        .filter(|_| !is_local)
        .map(|(.., listed)| listed);
    agent.components.iter().map(listed).chain(remote).collect()
}

/// The daemon behind a name; `writer` is the instance in that role.
pub(super) fn resolve(agent: &Agent, name: &str) -> Result<String> {
    if name == "writer" {
        let writer = agent
            .cluster
            .writer()
            .context(error!(InvalidState, "no instance is the writer"))?;
        return Ok(writer.name.clone());
    }
    if agent.components.iter().any(|component| component.name == name) {
        return Ok(name.to_owned());
    }
    let known: Vec<&str> = agent
        .components
        .iter()
        .map(|component| component.name.as_str())
        .collect();
    fail!(NotFound, "there is no {name}"; "there are {}, and writer for the instance in that role", known.join(", "))
}

fn process(agent: &Agent, name: &str) -> Option<Process> {
    let component = agent.components.iter().find(|component| component.name == name)?;
    component.process()
}

fn not_running(name: &str) -> control_api::Error {
    error!(InvalidState, "{name} is not running"; "`borealis start {name}` starts it, if it was stopped")
}

pub(super) fn set_stopped(agent: &mut Agent, name: &str, stopped: bool) {
    for component in agent.components.iter_mut().filter(|component| component.name == name) {
        component.stopped = stopped;
        if !stopped {
            component.allow_start();
        }
    }
    agent.cluster.stopped.retain(|known| known != name);
    if stopped {
        agent.cluster.stopped.push(name.to_owned());
    }
    agent.store();
}

pub(super) async fn kill(agent: &Shared, name: &str) -> Result<Killed> {
    let resolved = resolve(&agent.borrow(), name)?;
    let running = process(&agent.borrow(), &resolved).with_context(|| not_running(&resolved))?;
    let layout = agent.borrow().layout.clone();
    // The receiver of a secondary region has no server, so its instance process is killed.
    if name == "writer" && cluster_records::global::other_primary(&layout)?.is_none() {
        let status = instance_status(&layout, &resolved).await.with_context(
            || error!(Unavailable, "{resolved} does not answer"; "`borealis logs {resolved}` shows why"),
        )?;
        let Facts { title, process, .. } = agent.borrow().cluster.engine.facts();
        let no_server = || error!(InvalidState, "its {title} is not running"; "`borealis status` shows its state");
        let pid = status.postmaster_pid.with_context(no_server)?;
        let server = Process::of(pid).with_context(no_server)?;
        tracing::info!(name = resolved, pid, "process.kill: on request");
        server.signal(Signal::KILL)?;
        return Ok(Killed {
            name: resolved,
            pid,
            server: Some(process.to_string()),
        });
    }
    tracing::info!(name = resolved, pid = running.pid(), "process.kill: on request");
    if running.is_stopped() {
        // What is frozen below it would not notice its death.
        running.signal_tree(Signal::KILL)?;
    } else {
        running.signal(Signal::KILL)?;
    }
    Ok(Killed {
        name: resolved,
        pid: running.pid(),
        server: None,
    })
}

/// Waits until a process is gone; kills it with everything below when the time is over.
pub(super) async fn end(process: Process, limit: Duration) -> Result<()> {
    let below = supervision::descendants(process.pid())?;
    process.signal(Signal::TERM)?;
    let wait = Wait::up_to(limit);
    while process.is_alive() && wait.pause_async().await {}
    if process.is_alive() {
        tracing::warn!(pid = process.pid(), "process.kill: it did not end in time");
        process.signal_tree(Signal::KILL)?;
        below.iter().try_for_each(|process| process.signal(Signal::KILL))?;
        let wait = Wait::up_to(KILL_LIMIT);
        while process.is_alive() && wait.pause_async().await {}
    }
    Ok(())
}

pub(super) fn limit_of(agent: &Agent, name: &str) -> Duration {
    let is_instance = agent
        .components
        .iter()
        .any(|component| component.name == name && component.kind == Kind::Instance);
    if is_instance { INSTANCE_STOP_LIMIT } else { STOP_LIMIT }
}

pub(super) async fn stop(agent: &Shared, name: &str) -> Result<String> {
    let name = resolve(&agent.borrow(), name)?;
    set_stopped(&mut agent.borrow_mut(), &name, true);
    let (running, limit) = (process(&agent.borrow(), &name), limit_of(&agent.borrow(), &name));
    if let Some(running) = running {
        running.signal(Signal::TERM)?;
        running.signal_tree(Signal::CONT)?;
        end(running, limit).await?;
        // While it counts as stopped: after a quick `start` this end would pass for a death, and begin a failover.
        look(agent);
    }
    Ok(name)
}

pub(super) fn start(agent: &Shared, name: &str) -> Result<Started> {
    let name = resolve(&agent.borrow(), name)?;
    let mut agent = agent.borrow_mut();
    set_stopped(&mut agent, &name, false);
    if let Some(running) = process(&agent, &name) {
        running.signal_tree(Signal::CONT)?;
        set_paused(&mut agent, &name, false);
        return Ok(Started { name, was_alive: true });
    }
    Ok(Started { name, was_alive: false })
}

/// Freezes a daemon and everything below it, and returns when it stands still: a signal to stop is taken some time after it
/// was sent, and a child that was forked in the meantime has not got it.
pub(super) async fn pause(agent: &Shared, name: &str) -> Result<String> {
    let name = resolve(&agent.borrow(), name)?;
    let running = process(&agent.borrow(), &name).with_context(|| not_running(&name))?;
    set_paused(&mut agent.borrow_mut(), &name, true);
    let wait = Wait::up_to(PAUSE_LIMIT);
    while !running.tree_is_stopped()? {
        if !running.is_alive() || !is_paused(&agent.borrow(), &name) {
            fail!(InvalidState, "{name} was ended or resumed while it was being paused");
        }
        running.signal_tree(Signal::STOP)?;
        if !wait.pause_async().await {
            fail!(
                Timeout,
                "{name} (pid {}) is not paused yet, because it waits for a disk",
                running.pid()
            );
        }
    }
    Ok(name)
}

fn set_paused(agent: &mut Agent, name: &str, paused: bool) {
    // A full disk must not prevent a pause.
    if let Err(error) = frozen::record_pause(&agent.layout, name, process(agent, name).filter(|_| paused)) {
        tracing::error!(
            name,
            "pause.record: the next agent will not know of this change: {error:#}"
        );
    }
    for component in agent.components.iter_mut().filter(|component| component.name == name) {
        component.paused = paused;
    }
}

fn is_paused(agent: &Agent, name: &str) -> bool {
    agent
        .components
        .iter()
        .any(|component| component.name == name && component.paused)
}

pub(super) fn zone(agent: &Shared, zone: &str, fail: bool) -> Result<Vec<String>> {
    let mut agent = agent.borrow_mut();
    let within = agent.cluster.storage.iter().filter(|node| node.zone == zone);
    let names: Vec<String> = within.map(|node| node.name.clone()).collect();
    if names.is_empty() {
        fail!(NotFound, "there is no zone {zone}; there are a, b and c");
    }
    for name in Vec::from_iter(names.iter().filter(|name| agent.component(name).is_some())) {
        set_stopped(&mut agent, name, fail);
        if fail && let Some(running) = process(&agent, name) {
            tracing::info!(name, pid = running.pid(), "process.kill: on request");
            running.signal(Signal::KILL)?;
        }
    }
    Ok(names)
}

pub(super) async fn down(first: &Shared) -> Result<()> {
    let agents = all(first);
    agents.iter().for_each(|agent| agent.borrow_mut().going_down = true);
    end_all(&agents, &Kind::IN_ORDER_OF_STOPPING).await
}

/// Ends the daemons of these clusters, one kind after the other.
pub(super) async fn end_all(agents: &[Shared], kinds: &[Kind]) -> Result<()> {
    for kind in kinds {
        let mut running: Vec<(Process, Duration)> = Vec::new();
        for agent in agents.iter().map(|agent| agent.borrow()) {
            let of_kind = agent.components.iter().filter(|component| component.kind == *kind);
            running.extend(
                of_kind.filter_map(|component| Some((component.process()?, limit_of(&agent, &component.name)))),
            );
        }
        for (process, _) in &running {
            process.signal(Signal::TERM)?;
            process.signal_tree(Signal::CONT)?;
        }
        let began = Instant::now();
        for (process, limit) in running {
            end(process, limit.saturating_sub(began.elapsed())).await?;
        }
    }
    Ok(())
}
