//! What an agent keeps in agreement with the set of hosts. Every function blocks, and can be repeated on any host.

use anyhow::Result;
use cluster_config::desired;
use cluster_config::setup::certificates;
use cluster_config::this_host;
use cluster_records::hosts::{self, Host, Hosts};
use cluster_records::layout::{Cluster, Layout, StorageEntry};
use daemon_clients::agent_protocol::{self, AgentRequest};
use daemon_clients::probe;
use metadata_store::message::DesiredNodeState;

use super::admission::NODES_PER_ZONE;
use super::record;
use crate::addresses;
use crate::context::block_on;

/// Publishes this host's names and software versions, if they have changed.
pub fn publish_record(home: &Layout, hosts: &Hosts) -> Result<()> {
    let Some(stored) = hosts.members.get(&hosts.own) else {
        return Ok(());
    };
    let Host {
        address,
        names,
        software,
        ..
    } = this_host::record(home, &home.network()?, stored.roles.clone())?;
    // The file may have an address that was set offline, so it does not show whether the store is current.
    record::update(&home.store()?, &hosts.own, |host| {
        (host.address, host.names, host.software) = (address.clone(), names.clone(), software.clone());
    })
}

/// Adds the names of all hosts and regions to the servers' certificate. Returns whether it has changed.
pub fn update_certificate(home: &Layout, hosts: &Hosts) -> Result<bool> {
    let updated = certificates::update(home, &home.network()?, Some(hosts))?;
    if let Some(name) = updated.missing.first() {
        tracing::warn!(
            name,
            "certificate.cover: tls/server.crt lacks the name, and Borealis cannot reissue it"
        );
    }
    Ok(updated.is_reissued)
}

/// Does [`addresses::reload_servers`] for all clusters.
pub fn reload_servers(home: &Layout, reloaded: &mut Vec<String>) -> Result<bool> {
    let mut is_complete = true;
    for (layout, _) in home.clusters()? {
        is_complete &= addresses::reload_servers(&layout, reloaded)?;
    }
    Ok(is_complete)
}

/// Removes the empty nodes with which this host has stood in for a zone that has nodes of its own by now.
pub fn remove_stand_ins(home: &Layout, hosts: &Hosts) -> Result<()> {
    let nodes = Cluster::load(home)?.storage;
    let is_in_its_zone = |node: &StorageEntry| {
        hosts
            .members
            .get(hosts::name_of(&node.host))
            .is_some_and(|host| host.zone == node.zone)
    };
    let is_superseded = |node: &&StorageEntry| {
        let successors = nodes
            .iter()
            .filter(|other| other.zone == node.zone && is_in_its_zone(other));
        hosts::is_local(Some(hosts), &node.host) && !is_in_its_zone(node) && NODES_PER_ZONE <= successors.count()
    };
    let superseded: Vec<&StorageEntry> = nodes.iter().filter(is_superseded).collect();
    if superseded.is_empty() || !hosts.members.contains_key(&hosts.own) {
        return Ok(());
    }
    let volumes = block_on(probe::kept_volumes(home))?;
    for node in superseded
        .iter()
        .filter(|node| probe::copies_count(&volumes, &node.name) == 0)
    {
        agent_protocol::ask::<()>(
            home,
            AgentRequest::StorageRemove {
                name: node.name.clone(),
            },
        )?;
        tracing::info!(name = node.name, "storage.remove: its zone has a host now");
    }
    Ok(())
}

/// Drains the nodes of removed hosts, and forgets each one once no volume names it.
pub fn forget_removed_nodes(home: &Layout, hosts: &Hosts) -> Result<()> {
    let file = Cluster::load(home)?;
    if file
        .storage
        .iter()
        .all(|node| hosts.members.contains_key(hosts::name_of(&node.host)))
    {
        return Ok(());
    }
    // The files may be outdated. The nodes are read first, because the store has a host before it has its nodes.
    let store = home.store()?;
    let mut nodes =
        desired::read(&store, &file.identity.id)?.map_or(Vec::new(), |desired| desired.merged_into(file).storage);
    let members = hosts::read_members(&store)?;
    nodes.retain(|node| !members.contains_key(hosts::name_of(&node.host)));
    let names = Vec::from_iter(nodes.iter().map(|node| node.name.clone()));
    block_on(set_desired_states(home, &names, DesiredNodeState::Drain))?;
    let volumes = block_on(probe::kept_volumes(home))?;
    for node in nodes
        .iter()
        .filter(|node| probe::copies_count(&volumes, &node.name) == 0)
    {
        block_on(async { Ok(home.control().forget_storage(node.name.clone()).await?) })?;
        desired::update(home, |cluster| {
            cluster
                .storage
                .retain(|other| (&other.name, &other.host) != (&node.name, &node.host));
            Ok(())
        })?;
        tracing::info!(name = node.name, "storage.remove: its host was removed");
    }
    Ok(())
}

/// A node that has never registered has no segments and no desired state.
pub(super) async fn set_desired_states(home: &Layout, names: &[String], state: DesiredNodeState) -> Result<()> {
    let control = home.control();
    for node in control.storage().await?.nodes {
        if names.contains(&node.name) && node.wish != state {
            control.wish(node.name, state.clone()).await?;
        }
    }
    Ok(())
}
