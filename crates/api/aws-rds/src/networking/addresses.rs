//! The addresses at which clients reach endpoints and instances.
//!
//! Invariant: no address leads to other instances than it promises. An endpoint without an address for remote clients is reported with
//! its loopback address, and never with that of the writer.

use std::net::Ipv4Addr;

use anyhow::Result;
use api_service::Host;
use cluster_records::hosts::{self, Hosts};
use cluster_records::layout::{Cluster, InstanceEntry};
use cluster_records::network::{Alias, Network};
use control_api::instances::EndpointKind;
use control_api::membership::HostRole;
use serde_json::{Value, json};

pub(crate) struct Addresses {
    /// The address of every cluster endpoint.
    pub(crate) writer: String,
    network: Network,
    hosts: Option<Hosts>,
}

impl Addresses {
    pub(crate) fn load(host: &Host) -> Result<Addresses> {
        let (network, hosts) = (host.home.network()?, Hosts::load(&host.home)?);
        let delegating = hosts.iter().filter(|hosts| !hosts.has_role(HostRole::Endpoint));
        let serving = delegating
            .flat_map(Hosts::others)
            .find(|(_, other)| other.roles.contains(&HostRole::Endpoint));
        let name = network
            .endpoint_name
            .as_ref()
            .or(serving.map(|(_, other)| &other.address));
        let writer = name.cloned().map_or_else(|| network.address(), Ok)?;
        Ok(Addresses { writer, network, hosts })
    }

    /// The address of the reader endpoint or of a custom one, for use with the cluster's port.
    pub(crate) fn of_alias(&self, alias: Alias) -> String {
        self.network
            .alias_address(alias)
            .unwrap_or(alias.loopback())
            .to_string()
    }

    /// The member `Endpoint` of an instance: its instance endpoint, or else its server's own port if that is on this host.
    pub(crate) fn of_instance(&self, cluster: &Cluster, instance: &InstanceEntry) -> Option<Value> {
        match instance_endpoint_port(cluster, instance) {
            Some(port) => Some(json!({"Address": self.writer, "Port": port})),
            None => hosts::is_local(self.hosts.as_ref(), &instance.host)
                .then(|| json!({"Address": Ipv4Addr::LOCALHOST, "Port": instance.port})),
        }
    }
}

pub(crate) fn instance_endpoint_port(cluster: &Cluster, instance: &InstanceEntry) -> Option<u16> {
    let mut entries = cluster.endpoints.iter();
    Some(
        entries
            .find(|entry| entry.kind == EndpointKind::Instance && entry.includes(instance))?
            .port,
    )
}
