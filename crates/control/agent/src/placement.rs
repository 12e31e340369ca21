//! Describes the hosts to [`planner::hosts`], and carries out its moves.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result};
use cluster_records::layout::{InstanceEntry, Stage, USUAL_TIER};
use cluster_records::{global, hosts};
use control_api::clusters::Event;
use control_api::membership::HostRole;
use control_api::{error, require};
use planner::hosts::{Host, Instance, Move, Placement};

use super::observation::look;
use super::state::{Agent, Shared, all};
use super::{failover, restart, write_quorum};

const INTERVAL: Duration = Duration::from_secs(1);

/// Moves instances for as long as the agent runs.
pub(super) async fn run(first: Shared) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        if first.borrow().hosts.is_none() {
            continue;
        }
        count_instances(&first);
        for agent in all(&first) {
            let next = agent.borrow().next_move();
            let moved = match next {
                Some(Move::Reader { name, to }) => move_reader(&agent, &name, &to).await,
                Some(Move::Writer) => failover::off_draining_host(&agent).await,
                None => Ok(()),
            };
            if let Err(error) = moved {
                tracing::warn!(cluster = agent.borrow().layout.name(), "instance.move: {error:#}");
            }
        }
    }
}

fn count_instances(first: &Shared) {
    let mut counts = BTreeMap::new();
    for agent in all(first) {
        for instance in &agent.borrow().cluster.instances {
            *counts.entry(hosts::name_of(&instance.host).to_owned()).or_default() += 1;
        }
    }
    all(first)
        .iter()
        .for_each(|agent| agent.borrow_mut().instances_counts.clone_from(&counts));
}

async fn move_reader(agent: &Shared, name: &str, to: &str) -> Result<()> {
    let (layout, cluster) = (agent.borrow().layout.clone(), agent.borrow().cluster.clone());
    let from = cluster_records::validation::reader(&cluster, name)?.host.clone();
    // A reader that serves is given up only while the store can record the move and the volume is healthy.
    write_quorum::require(&layout).await?;
    cluster_records::validation::reader(&agent.borrow().cluster, name)?;
    agent.borrow_mut().keep_down(name, true);
    let stopped = restart::shut_down(agent, name).await;
    look(agent);
    let agent = &mut *agent.borrow_mut();
    let moved = stopped.and_then(|()| {
        agent.change(|cluster| {
            let reader = cluster
                .instances
                .iter_mut()
                .find(|one| one.name == name && one.reader && one.host == from);
            reader.with_context(|| format!("{name} has changed meanwhile"))?.host = Some(to.to_owned());
            Ok(())
        })
    });
    agent.keep_down(name, false);
    moved?;
    let message = format!("{name} has moved from {} to {to}", hosts::name_of(&from));
    tracing::info!(cluster = layout.name(), "instance.move: {message}");
    agent
        .unrecorded
        .push_back(Event::now(layout.name(), "instance-moved", message));
    Ok(())
}

impl Agent {
    pub(crate) fn placement(&self) -> Placement {
        let host = |(name, host): (&String, &hosts::Host)| {
            let host = Host {
                zone: host.zone.clone(),
                is_eligible: host.roles.contains(&HostRole::Compute)
                    && !host.is_draining
                    && self.incompatibility(name).is_none(),
                is_up: self.is_up(name),
                is_avoided: self.avoids(name),
                instances_count: self.instances_counts.get(name).copied().unwrap_or(0),
            };
            (name.clone(), host)
        };
        let instance = |entry: &InstanceEntry| Instance {
            name: entry.name.clone(),
            host: hosts::name_of(&entry.host).to_owned(),
            tier: entry.reader.then(|| entry.tier.unwrap_or(USUAL_TIER)),
            is_placed: entry.host.is_some(),
        };
        Placement {
            hosts: self.hosts.iter().flat_map(|hosts| &hosts.members).map(host).collect(),
            instances: self
                .cluster
                .instances
                .iter()
                .filter(|one| !one.retired)
                .map(instance)
                .collect(),
        }
    }

    /// The placement without the readers that should not replace a lost writer.
    pub(crate) fn placement_for_takeover(&self) -> Placement {
        let mut placement = self.placement();
        if !self.desired().promotes_readers || matches!(global::other_primary(&self.layout), Ok(Some(_))) {
            // A receiver runs no server, so a new instance is as quick as a reader, which may be the region's only one.
            placement.instances.retain(|instance| instance.tier.is_none());
        }
        placement
    }

    /// Why a host's engine or collation libraries cannot continue the work of the writer's host, if so.
    pub(crate) fn incompatibility(&self, host: &str) -> Option<String> {
        let members = &self.hosts.as_ref()?.members;
        let of_writer = &members.get(hosts::name_of(&self.cluster.writer()?.host))?.software;
        members
            .get(host)?
            .software
            .incompatibility(of_writer, self.cluster.series())
    }

    /// The `host` field of a new instance: the wanted host, or the planner's choice. A single host leaves it empty.
    pub(crate) fn host_for_instance(&self, wanted: Option<&str>) -> Result<Option<String>> {
        const HINT: &str = "`borealis host list` shows the hosts";
        let placement = self.placement();
        let Some(name) = wanted else {
            if placement.hosts.len() <= 1 && self.own_host() == hosts::FIRST_HOST {
                return Ok(None);
            }
            let none = error!(Unavailable, "no host with the compute role can take an instance"; "{HINT}");
            return Ok(Some(placement.best_host().context(none)?.to_owned()));
        };
        let host = placement
            .hosts
            .get(name)
            .context(error!(NotFound, "there is no host {name:?}"; "{HINT}"))?;
        let why = self
            .incompatibility(name)
            .unwrap_or("it lacks the compute role or is being drained".to_owned());
        require!(host.is_eligible, InvalidState, "{name} cannot take an instance: {why}"; "{HINT}");
        require!(host.is_up, Unavailable, "{name} does not answer"; "{HINT}");
        Ok(Some(name.to_owned()))
    }

    pub(crate) fn may_move_instances(&self) -> bool {
        let is_busy = self.going_down || self.failing_over || self.switching;
        !is_busy && self.cluster.stage() == Stage::Ready
    }

    fn next_move(&self) -> Option<Move> {
        self.may_move_instances()
            .then(|| self.placement().next_move(self.own_host()))?
    }
}
