//! Adds and removes readers and custom endpoints. A request that is refused, or cannot be stored, changes nothing.

use anyhow::Result;
use cluster_config::identity::Identity;
use cluster_config::layout::{EndpointEntry, Selection};
use cluster_config::setup::{self, ports};
use cluster_config::validation;
use control_api::require;

use super::Agent;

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

/// Returns the endpoint's port.
pub(super) fn add_endpoint(agent: &mut Agent, name: &str, members: Selection) -> Result<u16> {
    agent.change(|cluster| {
        validation::check_new_endpoint(cluster, name, &members)?;
        let port = ports::next(cluster)?;
        cluster.endpoints.push(EndpointEntry {
            identity: Identity::new()?,
            name: name.to_owned(),
            port,
            members: members.clone(),
        });
        Ok(port)
    })
}

pub(super) fn remove_endpoint(agent: &mut Agent, name: &str) -> Result<()> {
    agent.change(|cluster| {
        validation::custom_endpoint(cluster, name)?;
        cluster.endpoints.retain(|endpoint| endpoint.name != name);
        Ok(())
    })
}
