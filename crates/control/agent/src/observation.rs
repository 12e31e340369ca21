//! Observes the daemons, and carries out what the planner makes of it.

use cluster_config::setup::arrival::mark_storage_at_rest;
use daemon_clients::daemon::Kind;
use planner::{Change, Observed, ProcessState};

use super::component::Component;
use super::state::{Agent, Shared, all};
use super::{failover, lease};

pub(crate) fn look(first: &Shared) {
    look_at(all(first));
}

pub(crate) fn look_at(clusters: Vec<Shared>) {
    for agent in clusters {
        if agent.borrow_mut().look() {
            let assigned = agent.borrow().assigned();
            tokio::task::spawn_local(async move { failover::after_death(&agent, assigned).await });
        }
    }
}

impl Agent {
    /// Observes the daemons, and carries out the planner's answer. Returns whether a failover has begun, which the caller runs.
    pub(crate) fn look(&mut self) -> bool {
        if let Err(error) = self.assign_daemons() {
            tracing::error!("process.assign: {error:#}");
        }
        let observed = self.observe();
        let plan = planner::plan(&self.desired(), &self.assigned(), &observed);
        if let Err(error) = self.carry_out(&plan) {
            tracing::error!("plan.apply: {error:#}");
        }
        let needs_polling = self.has_adopted() && (self.layout.is_home() || !self.was_auto_paused);
        self.is_settled = plan.changes.is_empty() && !self.failing_over && !needs_polling && self.exiting.is_empty();
        plan.changes.contains(&Change::BeginFailover)
    }

    pub(crate) fn has_adopted(&self) -> bool {
        self.components.iter().any(Component::is_adopted)
    }

    fn observe(&mut self) -> Observed {
        let (now, mut observed) = (self.began.elapsed(), Observed::new());
        for component in &mut self.components {
            let state = component.look(now);
            if state == ProcessState::Died && component.kind == Kind::Instance && self.hosts.is_some() {
                lease::release(&self.layout, &component.name);
            }
            if state == ProcessState::Died
                && component.stopped
                && component.kind == Kind::Storage
                && let Err(error) = mark_storage_at_rest(&self.layout, &self.cluster, &component.name)
            {
                tracing::error!(name = %component.name, "directory.unmark: a copy of it will be refused: {error:#}");
            }
            // On several hosts only the metadata store retires a writer. One that was fenced but is still named starts again.
            let is_fenced = state == ProcessState::Replaced && self.hosts.is_some();
            observed.insert(
                component.name.clone(),
                if is_fenced { ProcessState::Down } else { state },
            );
        }
        observed
    }
}
