//! Changes the readers and the endpoints. A request that is refused, or cannot be stored, changes nothing.

use anyhow::{Context, Result};
use cluster_config::{autoscaling, engines, setup};
use cluster_records::layout::Selection;
use cluster_records::network::AllowList;
use cluster_records::validation;
use control_api::instances::EndpointKind;
use control_api::require;
use control_api::scaling::AutoscalingPolicy;

use super::state::Agent;

/// Returns the reader's name.
pub(super) fn add(agent: &mut Agent, tier: Option<u8>, host: Option<&str>) -> Result<String> {
    let (layout, host) = (agent.layout.clone(), agent.host_for_instance(host)?);
    let entry = agent.change(|cluster| {
        let entry = setup::add_reader(&layout, cluster, tier)?;
        cluster
            .instances
            .last_mut()
            .expect("the reader was added")
            .host
            .clone_from(&host);
        Ok(entry)
    })?;
    agent.add_missing_instances();
    Ok(entry.name)
}

/// No failover chooses a reader once it is stopped.
pub(super) fn require_removable(agent: &Agent, name: &str) -> Result<()> {
    require!(!agent.failing_over, Busy, "a failover is under way";
        "try again when `borealis status` shows the next writer");
    agent.cluster.require_single_writer("has no readers")?;
    validation::reader(&agent.cluster, name).map(drop)
}

/// Forgets a reader that was stopped.
pub(super) fn remove(agent: &mut Agent, name: &str) -> Result<()> {
    let mut components = agent.components.iter();
    let is_down = components.any(|one| one.name == name && one.stopped && !one.is_alive());
    require!(is_down, Busy, "{name} was started again, or removed, meanwhile");
    agent.change(|cluster| {
        validation::reader(cluster, name)?;
        cluster.forget_instance(name);
        Ok(())
    })?;
    agent.components.retain(|component| component.name != name);
    setup::remove_daemon(&agent.layout, "instances", name)
}

pub(super) fn set_autoscaling(agent: &mut Agent, policy: Option<AutoscalingPolicy>) -> Result<()> {
    let layout = agent.layout.clone();
    agent.change(|cluster| autoscaling::set_policy(&layout, cluster, policy))
}

pub(super) fn change_endpoint(agent: &mut Agent, name: &str, members: &Selection, kind: EndpointKind) -> Result<()> {
    agent.change(|cluster| {
        validation::check_changed_endpoint(cluster, name, members, kind)?;
        for entry in cluster.endpoints.iter_mut().filter(|entry| entry.name == name) {
            (entry.members, entry.kind) = (members.clone(), kind);
        }
        Ok(())
    })
}

/// Returns a warning if the engine's settings lock remote clients out.
pub(super) fn set_allow_list(agent: &mut Agent, list: &AllowList) -> Result<Option<String>> {
    agent.change(|cluster| {
        cluster.allow.clone_from(list);
        Ok(())
    })?;
    let network = list.applied_to(&agent.layout.network()?);
    let prepared = engines::of(agent.cluster.engine).prepare_remote_access(&agent.layout, &network);
    prepared.context("the list is in effect, but the server's access rules were not updated")
}

pub(super) fn remove_endpoint(agent: &mut Agent, name: &str) -> Result<()> {
    agent.change(|cluster| {
        validation::custom_endpoint(cluster, name)?;
        cluster.remove_endpoint(name);
        Ok(())
    })
}
