//! The graceful restart of one daemon.
//!
//! Invariants:
//! - A writer that restarts stays the writer: a promoted reader would keep its old settings, and unlogged tables would be lost.
//! - Nothing about a restart is stored. If the agent dies half-way, the next one starts the daemon like any other that is down.

use anyhow::{Context, Result, ensure};

use super::component::Component;
use super::orders::{Shared, end, limit_of, resolve};
use super::{Agent, write_quorum};
use cluster_config::maintenance::{self, Request};
use cluster_config::surface::daemon::Kind;
use cluster_config::surface::order::Answer;

/// Returns when the old process has ended and the next one is being started.
pub(super) async fn run(agent: &Shared, name: &str) -> Result<Answer> {
    let name = resolve(&agent.borrow(), name)?;
    let layout = agent.borrow().layout.clone();
    let is_instance = component(&mut agent.borrow_mut(), &name)?.kind == Kind::Instance;
    if is_instance {
        write_quorum::require(&layout)
            .await
            .with_context(|| format!("{name} was not restarted"))?;
    }
    let is_writer = agent
        .borrow()
        .cluster
        .writer()
        .is_some_and(|writer| writer.name == name);
    begin(&mut agent.borrow_mut(), &name, is_writer)?;
    let stopped = shut_down(agent, &name, is_instance).await;
    // The agent has to notice the end while the daemon counts as stopped. Otherwise it would begin a failover.
    super::look(agent);
    finish(&mut agent.borrow_mut(), &name, is_writer)?;
    super::look(agent);
    stopped.map(|()| Answer::Coming(name))
}

fn begin(agent: &mut Agent, name: &str, is_writer: bool) -> Result<()> {
    ensure!(
        !agent.failing_over && !agent.switching && !agent.going_down,
        "the cluster is failing over, restarting or stopping\nhint:  try again when `borealis status` shows the writer"
    );
    let daemon = component(agent, name)?;
    ensure!(
        !daemon.stopped && !daemon.paused,
        "{name} is stopped, paused or restarting already\nhint:  `borealis start {name}` starts it"
    );
    daemon.stopped = true;
    agent.failing_over = is_writer;
    tracing::info!(name, "process.restart");
    Ok(())
}

async fn shut_down(agent: &Shared, name: &str, is_instance: bool) -> Result<()> {
    let Some(process) = component(&mut agent.borrow_mut(), name)?.process() else {
        return Ok(());
    };
    let (layout, limit) = (agent.borrow().layout.clone(), limit_of(&agent.borrow(), name));
    if is_instance && let Err(error) = maintenance::ask::<()>(&layout, name, Request::Drain).await {
        tracing::warn!(name, "instance.drain: its transactions are rolled back: {error:#}");
    }
    end(process, limit).await
}

fn finish(agent: &mut Agent, name: &str, is_writer: bool) -> Result<()> {
    if is_writer {
        agent.failing_over = false;
    }
    // An operator may have stopped it meanwhile.
    let stays_down = agent.cluster.stopped.iter().any(|stopped| stopped == name);
    let daemon = component(agent, name)?;
    daemon.stopped = stays_down;
    daemon.allow_start();
    Ok(())
}

fn component<'a>(agent: &'a mut Agent, name: &str) -> Result<&'a mut Component> {
    let found = agent.components.iter_mut().find(|component| component.name == name);
    found.with_context(|| format!("{name} was removed meanwhile"))
}
