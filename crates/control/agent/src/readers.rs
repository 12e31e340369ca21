//! More readers and endpoints, and fewer. An order that is refused, or cannot be written down, changes nothing.

use anyhow::{Result, bail, ensure};

use super::Agent;
use cluster_config::layout::{Cluster, ENDPOINTS_MAX, EndpointEntry, Selection};
use cluster_config::setup::{self, ports};
use cluster_config::surface::daemon::Kind;
use cluster_config::surface::order::Answer;

/// As long as a label in a host's name.
const NAME_BYTES_MAX: usize = 63;

pub(super) fn change<T>(agent: &mut Agent, change: impl FnOnce(&mut Cluster) -> Result<T>) -> Result<T> {
    let mut cluster = agent.cluster.clone();
    let outcome = change(&mut cluster)?;
    cluster.store(&agent.layout)?;
    agent.cluster = cluster;
    Ok(outcome)
}

pub(super) fn add(agent: &mut Agent, tier: Option<u8>) -> Result<Answer> {
    let layout = agent.layout.clone();
    let entry = change(agent, |cluster| setup::add_reader(&layout, cluster, tier))?;
    agent.add(Kind::Instance, &entry.name);
    Ok(Answer::Coming(entry.name))
}

/// No failover chooses a reader once it is stopped.
pub(super) fn require_removable(agent: &Agent, name: &str) -> Result<()> {
    ensure!(
        !agent.failing_over,
        "a failover is under way\nhint:  try again when `borealis status` shows the next writer"
    );
    ensure!(
        agent.cluster.readers().any(|reader| reader.name == name),
        "{name} is no reader\nhint:  `borealis status` shows the readers"
    );
    Ok(())
}

/// Forgets a reader that was stopped.
pub(super) fn remove(agent: &mut Agent, name: &str) -> Result<Answer> {
    let is_down = agent
        .components
        .iter()
        .any(|one| one.name == name && one.stopped && !one.is_alive());
    ensure!(is_down, "{name} was started again, or removed, meanwhile");
    change(agent, |cluster| {
        cluster.instances.retain(|instance| instance.name != name);
        cluster.metrics.remove(name);
        let lists = cluster.endpoints.iter_mut().map(|endpoint| endpoint.members.names());
        lists
            .chain([&mut cluster.stopped])
            .for_each(|names| names.retain(|listed| listed != name));
        Ok(())
    })?;
    agent.components.retain(|component| component.name != name);
    setup::remove_daemon(&agent.layout, "instances", name)?;
    Ok(Answer::Done(format!("{name} is no more")))
}

pub(super) fn add_endpoint(agent: &mut Agent, name: &str, mut members: Selection) -> Result<Answer> {
    let is_plain = name
        .chars()
        .all(|letter| letter.is_alphanumeric() || "-_".contains(letter));
    ensure!(
        is_plain && (1..=NAME_BYTES_MAX).contains(&name.len()),
        "{name:?} is no name for an endpoint\nhint:  up to {NAME_BYTES_MAX} bytes of letters, digits, `-` and `_`"
    );
    let port = change(agent, |cluster| {
        let is_taken = ["cluster", "reader"].contains(&name) || cluster.endpoints.iter().any(|one| one.name == name);
        ensure!(
            !is_taken,
            "there is an endpoint {name} already\nhint:  `borealis endpoint list` shows them"
        );
        ensure!(
            cluster.endpoints.len() < ENDPOINTS_MAX,
            "the cluster has {ENDPOINTS_MAX} custom endpoints, and cannot have more"
        );
        let is_known = |member: &String| cluster.instances.iter().any(|one| !one.retired && one.name == *member);
        if let Some(unknown) = members.names().iter().find(|member| !is_known(member)) {
            bail!("there is no instance {unknown:?}\nhint:  `borealis status` shows the instances");
        }
        let port = ports::next(cluster)?;
        cluster.endpoints.push(EndpointEntry {
            name: name.to_owned(),
            port,
            members,
        });
        Ok(port)
    })?;
    Ok(Answer::Done(format!("endpoint {name}: {}", agent.layout.url(port)?)))
}

pub(super) fn remove_endpoint(agent: &mut Agent, name: &str) -> Result<Answer> {
    change(agent, |cluster| {
        match cluster.endpoints.iter().position(|endpoint| endpoint.name == name) {
            Some(at) => Ok(Answer::Done(format!(
                "endpoint {} is no more",
                cluster.endpoints.remove(at).name
            ))),
            None => bail!("there is no custom endpoint {name:?}\nhint:  `borealis endpoint list` shows them"),
        }
    })
}
