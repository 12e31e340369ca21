//! The requests for single daemons, and the dispatch of all others.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, Result};
use cluster_config::auto_pause::refresh_proxy;
use cluster_config::engine_name::EngineFacts;
use rustix::process::Signal;
use supervision::Process;
use tokio::time::Instant;

use super::{Agent, backup, failover, password, password_rotation, readers, restart, storage};
use cluster_config::agent_protocol::{AgentRequest, Killed, Started};
use cluster_config::daemon::{Kind, Listed};
use cluster_config::engine_name::Facts;
use cluster_config::frozen;
use cluster_config::probe::instance_status;
use control_api::{error, fail};
use serde_json::Value;

/// How long a daemon may take to end by itself before it is killed. An instance's PostgreSQL has a limit of its own.
const STOP_LIMIT: Duration = Duration::from_secs(5);
const INSTANCE_STOP_LIMIT: Duration = Duration::from_secs(30);
/// How long a killed process may take to be gone: one in the middle of a disk operation finishes it first.
const KILL_LIMIT: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(20);
/// How long a daemon may take to stand still: one in the middle of a disk operation finishes it first.
const PAUSE_LIMIT: Duration = Duration::from_secs(30);
/// How soon it is looked again whether a paused daemon stands still.
const PAUSE_POLL: Duration = Duration::from_millis(1);

pub(super) type Shared = Rc<RefCell<Agent>>;

/// Carries out a request that concerns one cluster's daemons, or the host's if `agent` is the first cluster's.
pub(super) async fn carry_out(agent: &Shared, request: AgentRequest) -> Result<Value> {
    // These take an instance out of service without a plan and without a change of the cluster's file.
    if matches!(request, AgentRequest::Kill { .. } | AgentRequest::Pause { .. }) {
        refresh_proxy(&agent.borrow().layout);
    }
    match request {
        AgentRequest::Kill { name } => json(kill(agent, &name).await?),
        AgentRequest::Stop { name } => json(stop(agent, &name).await?),
        AgentRequest::Start { name } => json(start(agent, &name)?),
        AgentRequest::Restart { name } => json(restart::run(agent, &name).await?),
        AgentRequest::PasswordReset { password } => json(password::reset(agent, &password).await?),
        AgentRequest::PasswordRotate { request } => json(password_rotation::rotate(agent, request).await?),
        AgentRequest::PasswordSchedule { change } => json(password_rotation::set_schedule(agent, change).await?),
        AgentRequest::MasterPasswordRotate { request } => json(password_rotation::rotate_master(agent, request).await?),
        AgentRequest::AdministratorRecord => json(password::record_administrator(agent).await?),
        AgentRequest::Upgrade { request } => json(super::upgrade::carry_out(agent, request).await?),
        AgentRequest::Keys { request } => json(super::keys::carry_out(agent, request).await?),
        AgentRequest::Pause { name } => json(pause(agent, &name).await?),
        AgentRequest::AzFail { zone: name } => json(zone(agent, &name, true)?),
        AgentRequest::AzRestore { zone: name } => json(zone(agent, &name, false)?),
        AgentRequest::Failover { to } => json(failover::on_request(agent, to).await?),
        AgentRequest::ReaderAdd { tier, host } => json(readers::add(&mut agent.borrow_mut(), tier, host.as_deref())?),
        AgentRequest::ReaderRemove { name } => {
            readers::require_removable(&agent.borrow(), &name)?;
            stop(agent, &name).await?;
            json(readers::remove(&mut agent.borrow_mut(), &name)?)
        }
        AgentRequest::AutoscalingSet { policy } => json(readers::set_autoscaling(&mut agent.borrow_mut(), policy)?),
        AgentRequest::AutoscalingStatus => json(agent.borrow().autoscaling.clone().unwrap_or_default()),
        AgentRequest::ReaderLoad => json(super::reader_load::of_this_host(agent).await?),
        AgentRequest::EndpointAdd { name, members, kind } => {
            json(readers::add_endpoint(&mut agent.borrow_mut(), &name, &members, kind)?)
        }
        AgentRequest::EndpointChange { name, members, kind } => json(readers::change_endpoint(
            &mut agent.borrow_mut(),
            &name,
            &members,
            kind,
        )?),
        AgentRequest::EndpointAllow { list } => json(readers::set_allow_list(&mut agent.borrow_mut(), &list)?),
        AgentRequest::EndpointRemove { name } => json(readers::remove_endpoint(&mut agent.borrow_mut(), &name)?),
        AgentRequest::Tag { change } => json(agent.borrow_mut().change(|cluster| cluster.change_tags(&change))?),
        AgentRequest::DeletionProtection { is_enabled } => json(protect(&mut agent.borrow_mut(), is_enabled)?),
        AgentRequest::FollowEngineVersion => json(super::engine_version::follow(agent).await?),
        AgentRequest::PromotionTier { name, tier } => {
            json(agent.borrow_mut().change(|cluster| cluster.set_tier(&name, tier))?)
        }
        AgentRequest::StorageAdd { zone, disk } => json(storage::add(agent, zone.as_deref(), disk.as_deref())?),
        AgentRequest::StorageRemove { name } => json(storage::remove(agent, &name).await?),
        AgentRequest::BackupTo { settings } => json(change_backup(agent, backup::begin(agent, *settings)).await?),
        AgentRequest::SynchronizeSettings => json(super::settings::exchange(agent).await?),
        AgentRequest::FindFile { path } => json(super::blocking::run(move || Ok(path.exists())).await?),
        AgentRequest::FindProcess { token } => {
            json(Process::from_token(&token, agent.borrow().layout.directory()).is_some())
        }
        AgentRequest::Restore { way } => json(backup::keep_source(agent, *way).await?),
        AgentRequest::BackupOff => json(change_backup(agent, backup::end(agent)).await?),
        AgentRequest::Down => json(down(agent).await?),
        AgentRequest::List
        | AgentRequest::Refresh
        | AgentRequest::Reports
        | AgentRequest::CapacitySet { .. }
        | AgentRequest::CapacityReports
        | AgentRequest::ClusterAdd { .. }
        | AgentRequest::ClusterStart { .. }
        | AgentRequest::ClusterStop { .. }
        | AgentRequest::ClusterRemove { .. } => unreachable!("the callers handle these"),
    }
}

fn protect(agent: &mut Agent, is_enabled: bool) -> Result<()> {
    let name = agent.layout.name().to_owned();
    agent.change(|cluster| cluster.set_deletion_protection(&name, is_enabled))
}

/// No backup process is assigned during the change, which ends the process and decides whether there is a next one.
async fn change_backup<T>(agent: &Shared, change: impl Future<Output = T>) -> T {
    agent.borrow_mut().backup_changes_count += 1;
    let outcome = change.await;
    agent.borrow_mut().backup_changes_count -= 1;
    outcome
}

pub(super) fn json(result: impl serde::Serialize) -> Result<Value> {
    Ok(serde_json::to_value(result)?)
}

/// The daemons of this host, and unless `is_local` those of the others.
pub(super) fn list(agent: &Agent, is_local: bool) -> Vec<Listed> {
    let listed = |component: &super::Component| Listed {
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

fn set_stopped(agent: &mut Agent, name: &str, stopped: bool) {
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

async fn kill(agent: &Shared, name: &str) -> Result<Killed> {
    let resolved = resolve(&agent.borrow(), name)?;
    let running = process(&agent.borrow(), &resolved).with_context(|| not_running(&resolved))?;
    let layout = agent.borrow().layout.clone();
    // The receiver of a secondary region has no server, so its instance process is killed.
    if name == "writer" && cluster_config::global::other_primary(&layout)?.is_none() {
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
    let deadline = Instant::now() + limit;
    while process.is_alive() && Instant::now() < deadline {
        tokio::time::sleep(POLL).await;
    }
    if process.is_alive() {
        tracing::warn!(pid = process.pid(), "process.kill: it did not end in time");
        process.signal_tree(Signal::KILL)?;
        below.iter().try_for_each(|process| process.signal(Signal::KILL))?;
        let deadline = Instant::now() + KILL_LIMIT;
        while process.is_alive() && Instant::now() < deadline {
            tokio::time::sleep(POLL).await;
        }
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
        super::look(agent);
    }
    Ok(name)
}

fn start(agent: &Shared, name: &str) -> Result<Started> {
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
async fn pause(agent: &Shared, name: &str) -> Result<String> {
    let name = resolve(&agent.borrow(), name)?;
    let running = process(&agent.borrow(), &name).with_context(|| not_running(&name))?;
    set_paused(&mut agent.borrow_mut(), &name, true);
    let deadline = Instant::now() + PAUSE_LIMIT;
    while !running.tree_is_stopped()? {
        if !running.is_alive() || !is_paused(&agent.borrow(), &name) {
            fail!(InvalidState, "{name} was ended or resumed while it was being paused");
        }
        if Instant::now() >= deadline {
            fail!(
                Timeout,
                "{name} (pid {}) is not paused yet, because it waits for a disk",
                running.pid()
            );
        }
        running.signal_tree(Signal::STOP)?;
        tokio::time::sleep(PAUSE_POLL).await;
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

fn zone(agent: &Shared, zone: &str, fail: bool) -> Result<Vec<String>> {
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

async fn down(first: &Shared) -> Result<()> {
    let agents = super::all(first);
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
