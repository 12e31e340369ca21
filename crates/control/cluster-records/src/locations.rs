//! The host, zone and disk of each storage node, according to `hosts.json` and `cluster.json`.

use anyhow::Result;
use metadata_store::message::NodeLocation;
use volume::placement::StorageNode;

use crate::hosts::{self, Hosts};
use crate::layout::{Cluster, Layout, StorageEntry};

/// Reads the current location of a node. It has none on a single host, or after it or its host was removed.
pub fn load(layout: &Layout, node: &str) -> Result<Option<NodeLocation>> {
    let Some(hosts) = Hosts::load(layout)? else {
        return Ok(None);
    };
    let cluster = Cluster::load(&layout.home())?;
    let entry = cluster.storage.iter().find(|entry| entry.name == node);
    Ok(entry.and_then(|entry| locate(entry, &hosts)))
}

/// The nodes of the top directory's cluster, for callers that cannot depend on the metadata store. All are marked as alive.
pub fn storage_nodes(home: &Cluster, hosts: Option<&Hosts>) -> Vec<StorageNode> {
    let node = |entry: &StorageEntry| {
        let location = hosts.and_then(|hosts| locate(entry, hosts));
        Some(StorageNode {
            location: location.as_ref().and_then(compute::fleet::location),
            ..StorageNode::new(entry.name.clone(), entry.zone.parse().ok()?, entry.address())
        })
    };
    home.storage.iter().filter_map(node).collect()
}

fn locate(entry: &StorageEntry, hosts: &Hosts) -> Option<NodeLocation> {
    let host = hosts::name_of(&entry.host);
    Some(NodeLocation {
        host: host.to_owned(),
        zone: hosts.members.get(host)?.zone.clone(),
        disk: entry.disk.clone(),
    })
}
