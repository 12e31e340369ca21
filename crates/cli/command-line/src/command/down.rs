//! `borealis down`.

use std::fs::File;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use rustix::process::Signal;
use supervision::Process;

use crate::command::ask_agent;
use cluster_config::layout::{Cluster, Layout};
use cluster_config::setup::arrival::mark_at_rest;
use cluster_config::surface::daemon::Kind;
use cluster_config::surface::order::{Answer, Verb};
use cluster_config::surface::word;

/// How long daemons of one kind may take to end by themselves. The writer's PostgreSQL has a limit of its own within it.
const INSTANCE_LIMIT: Duration = Duration::from_secs(30);
const LIMIT: Duration = Duration::from_secs(5);
/// How long the agent may take to end after its answer.
const AGENT_LIMIT: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(20);

/// Stops everything.
pub fn run(layout: &Layout) -> Result<ExitCode> {
    let cluster = Cluster::load(layout)?;
    let Some(agent) = Process::from_file(&layout.pid_file("agent"), layout.directory()) else {
        return without_agent(layout, &cluster);
    };
    match ask_agent(layout, Verb::Down, "")? {
        Answer::Done(text) => {
            wait_for_the_end(agent);
            println!("{text}");
        }
        Answer::Failed(what) => bail!("{what}"),
        _ => bail!("an answer to another order"),
    }
    Ok(ExitCode::SUCCESS)
}

/// The agent ends right after its answer.
fn wait_for_the_end(agent: Process) {
    let deadline = Instant::now() + AGENT_LIMIT;
    while agent.is_alive() && Instant::now() < deadline {
        std::thread::sleep(POLL);
    }
}

/// Stops what an agent that died left behind. No new one: that would first start what is missing.
fn without_agent(layout: &Layout, cluster: &Cluster) -> Result<ExitCode> {
    let left = living_of_all(layout)?;
    if left.is_empty() {
        at_rest(layout, cluster)?;
        println!("the cluster in {} is not running", layout.directory().display());
        return Ok(ExitCode::SUCCESS);
    }
    for kind in Kind::IN_ORDER_OF_STOPPING {
        let limit = if kind == Kind::Instance { INSTANCE_LIMIT } else { LIMIT };
        let is_reader = |name: &str| kind == Kind::Instance && name.starts_with("reader");
        let of_kind = left
            .iter()
            .filter(|(name, _)| name.starts_with(&word(&kind)) || is_reader(name));
        end(&of_kind.map(|(_, process)| *process).collect::<Vec<_>>(), limit)?;
    }
    if living_of_all(layout)?.is_empty() {
        at_rest(layout, cluster)?;
    }
    println!("everything is stopped; the data is kept");
    Ok(ExitCode::SUCCESS)
}

fn living_of_all(layout: &Layout) -> Result<Vec<(String, Process)>> {
    let mut living = Vec::new();
    for (layout, _) in layout.clusters()? {
        living.extend(super::up::living(&layout)?);
    }
    Ok(living)
}

/// Whatever became of the daemons, nobody writes any more: the directory may be copied.
fn at_rest(layout: &Layout, cluster: &Cluster) -> Result<()> {
    // An agent that is just starting holds its lock, and comes to its own end.
    let lock = File::create(layout.agent_lock()).context("open the agent's lock")?;
    match cluster.is_movable() && lock.try_lock().is_ok() {
        true => mark_at_rest(layout, cluster),
        false => Ok(()),
    }
}

/// Ends processes; kills those that do not end in time, with everything below them.
fn end(processes: &[Process], limit: Duration) -> Result<()> {
    for process in processes {
        process.signal(Signal::TERM)?;
        process.signal_tree(Signal::CONT)?;
    }
    let deadline = Instant::now() + limit;
    while processes.iter().any(Process::is_alive) && Instant::now() < deadline {
        std::thread::sleep(POLL);
    }
    for process in processes.iter().filter(|process| process.is_alive()) {
        process.signal_tree(Signal::KILL)?;
    }
    Ok(())
}
