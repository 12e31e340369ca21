//! Carries out the graceful restart of one daemon, if [`planner::restart`] admits it.
//!
//! Invariant: nothing about a restart is stored. If the agent dies half-way, the next one starts the daemon like any other that is down.

use anyhow::{Context, Result};
use cluster_config::maintenance::{self, Request};
use daemon_clients::auto_pause::is_instance_paused;
use daemon_clients::daemon::Kind;
use planner::restart::Precondition;
use planner::{Change, Observed, ProcessState, Refusal, Restart, StalePlan};

use super::component::Component;
use super::observation::look;
use super::planning::explain;
use super::processes::{end, limit_of, resolve};
use super::state::Shared;
use super::write_quorum;

/// How often the precondition is confirmed if other plans keep committing meanwhile.
const ATTEMPTS_MAX: usize = 5;

/// Returns when the old process has ended and the next one is being started.
pub(super) async fn run(agent: &Shared, name: &str) -> Result<String> {
    let name = resolve(&agent.borrow(), name)?;
    let restart = begin(agent, &name).await;
    let restart = restart.with_context(|| format!("{name} was not restarted"))?;
    let stopped = shut_down(agent, &name).await;
    // The planner has to learn of the exit while the daemon counts as stopped. Otherwise it would begin a failover.
    look(agent);
    agent.borrow_mut().carry_out_now(Change::EndRestart(restart))?;
    look(agent);
    stopped.map(|()| name)
}

async fn begin(agent: &Shared, name: &str) -> Result<Restart> {
    for _ in 0..ATTEMPTS_MAX {
        let observed_at = agent.borrow().generation;
        require_precondition(agent, name).await?;
        let agent = &mut *agent.borrow_mut();
        let admitted = planner::restart::begin(&agent.desired(), &agent.assigned(), name, observed_at);
        let (plan, restart) = admitted.map_err(explain)?;
        match agent.carry_out(&plan) {
            Err(error) if error.is::<StalePlan>() => {}
            outcome => return outcome.map(|()| restart),
        }
    }
    Err(explain(Refusal::Busy).into())
}

async fn require_precondition(agent: &Shared, name: &str) -> Result<()> {
    let (layout, desired) = (agent.borrow().layout.clone(), agent.borrow().desired());
    let state = match agent.borrow().component(name).is_some_and(Component::is_alive) {
        true => ProcessState::Alive,
        false => ProcessState::Down,
    };
    match planner::restart::precondition(&desired, &Observed::from([(name.to_owned(), state)]), name) {
        Some(Precondition::WriteQuorum) => write_quorum::require(&layout).await,
        Some(Precondition::WriteQuorumsWithoutNode) => write_quorum::require_without(&layout, &desired, name).await,
        None => Ok(()),
    }
}

/// Lets an instance's transactions end, and ends a local daemon's process.
pub(super) async fn shut_down(agent: &Shared, name: &str) -> Result<()> {
    let running = |component: &Component| Some((component.kind, component.process()?));
    let Some((kind, process)) = agent.borrow().component(name).and_then(running) else {
        return Ok(());
    };
    let (layout, limit) = (agent.borrow().layout.clone(), limit_of(&agent.borrow(), name));
    if kind == Kind::Instance
        && !is_instance_paused(&layout, name)
        && let Err(error) = maintenance::ask::<()>(&layout, name, Request::Drain).await
    {
        tracing::warn!(name, "instance.drain: its transactions are rolled back: {error:#}");
    }
    end(process, limit).await
}
