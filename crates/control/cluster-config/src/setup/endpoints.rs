//! Adds endpoints to a cluster, which has to be stored after that.

use anyhow::Result;
use cluster_records::identity::Identity;
use cluster_records::layout::{Cluster, EndpointEntry, ProxyEntry, Selection};
use cluster_records::validation;
use control_api::instances::{EndpointKind, ProxyEndpoint};

use super::ports;

/// Adds a custom endpoint or an instance endpoint, and returns its port.
pub fn add(cluster: &mut Cluster, name: &str, members: &Selection, kind: EndpointKind) -> Result<u16> {
    validation::check_new_endpoint(cluster, name, members, kind)?;
    let port = ports::next(cluster)?;
    cluster.endpoints.push(EndpointEntry {
        identity: Identity::new()?,
        name: name.to_owned(),
        port,
        members: members.clone(),
        kind,
        alias: cluster.free_alias().filter(|_| kind != EndpointKind::Instance),
    });
    Ok(port)
}

/// Sets an instance's identifier. An instance that has one also has an instance endpoint.
pub fn name_instance(cluster: &mut Cluster, name: &str, identifier: Option<&str>) -> Result<()> {
    let instance = cluster.instance_mut(name)?;
    instance.identifier = identifier.map(str::to_owned);
    let instance = instance.clone();
    if identifier.is_some() && cluster.instance_endpoint(&instance).is_none() {
        let (endpoint, members) = (instance.endpoint_name(), Selection::Only(vec![instance.name]));
        add(cluster, &endpoint, &members, EndpointKind::Instance)?;
    }
    Ok(())
}

/// Replaces the endpoints of DB proxies. Those that remain keep their ports.
pub fn set_proxies(cluster: &mut Cluster, wanted: &[ProxyEndpoint]) -> Result<()> {
    let is_same = |one: &ProxyEndpoint, other: &ProxyEndpoint| {
        (one.number, one.is_read_only) == (other.number, other.is_read_only)
    };
    for definition in wanted.iter().cloned() {
        let mut entries = cluster.exposure.proxies.iter_mut();
        match entries.find(|entry| is_same(&entry.definition, &definition)) {
            Some(entry) => entry.definition = definition,
            None => {
                let port = ports::next(cluster)?;
                cluster.exposure.proxies.push(ProxyEntry { port, definition });
            }
        }
    }
    cluster
        .exposure
        .proxies
        .retain(|entry| wanted.contains(&entry.definition));
    Ok(())
}
