//! The addresses at which clients reach endpoints and instances.
//!
//! Each has an address of its own, unless remote clients could not reach that. The clusters then share the host's address, and differ in
//! their ports.
//!
//! Invariant: no address leads to other instances than it promises, even with the engine's standard port. An endpoint that has no
//! such address for remote clients is reported with its loopback address.

use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};

use anyhow::Result;
use api_service::Host;
use cluster_records::addresses::{AddressBook, OwnAddress, standard_port_holder};
use cluster_records::cluster_cache::ClusterCache;
use cluster_records::hosts::{self, Hosts};
use cluster_records::layout::{Cluster, EndpointEntry, InstanceEntry, Layout};
use cluster_records::network::Alias;
use control_api::membership::HostRole;
use serde_json::{Value, json};

use crate::model::db_cluster::DbCluster;

pub(crate) struct Addresses {
    /// The address of this host, or of one that serves the endpoints.
    shared: String,
    /// Whether all clients can reach the endpoints' own addresses.
    pub(crate) are_own: bool,
    book: AddressBook,
    hosts: Option<Hosts>,
    clusters: Arc<[(Layout, Cluster)]>,
}

#[derive(Default)]
struct Cache(Mutex<ClusterCache>);

/// The clusters of the directory, as their files describe them.
pub(crate) fn all_clusters(host: &Host) -> Result<Arc<[(Layout, Cluster)]>> {
    let cache = host.state::<Cache>();
    cache.0.lock().expect("no holder has panicked").clusters(&host.home)
}

impl Addresses {
    pub(crate) fn load(host: &Host) -> Result<Addresses> {
        Addresses::including(host, &[])
    }

    /// Also reserves addresses of the range for these endpoints, which no cluster has yet.
    pub(crate) fn including(host: &Host, further: &[OwnAddress]) -> Result<Addresses> {
        let (network, hosts) = (host.home.network()?, Hosts::load(&host.home)?);
        let delegating = hosts.iter().filter(|hosts| !hosts.has_role(HostRole::Endpoint));
        let serving = delegating
            .flat_map(Hosts::others)
            .find(|(_, other)| other.roles.contains(&HostRole::Endpoint));
        let name = network
            .endpoint_name
            .as_ref()
            .or(serving.map(|(_, other)| &other.address));
        let shared = name.cloned().map_or_else(|| network.address(), Ok)?;
        let are_own = network.has_own_addresses() && serving.is_none();
        let (mut book, clusters) = (AddressBook::load(&host.home, network)?, all_clusters(host)?);
        let existing = clusters.iter().filter(|(_, cluster)| cluster.exists());
        let present = existing
            .flat_map(|(_, cluster)| cluster.routes())
            .map(|route| route.address);
        // The answer to a creation may be earlier than the agent.
        if book.network.range().is_some()
            && present
                .chain(further.iter().cloned())
                .any(|one| book.remote(&one).is_none())
        {
            book.assign(&host.home, further)?;
        }
        Ok(Addresses {
            shared,
            are_own,
            book,
            hosts,
            clusters,
        })
    }

    /// The port of a cluster's endpoints, once it is known.
    pub(crate) fn port(&self, cluster: &DbCluster) -> Option<u16> {
        let sharing = cluster.actual.as_ref().filter(|actual| self.shares(actual));
        sharing.map(|actual| actual.port).or(cluster.port())
    }

    pub(crate) fn of_writer(&self, cluster: &DbCluster) -> Option<String> {
        let actual = cluster.actual.as_ref()?;
        Some(match self.shares(actual) {
            true => self.shared.clone(),
            false => self.of_own(&actual.writer_address()),
        })
    }

    pub(crate) fn of_readers(&self, cluster: &DbCluster) -> Option<String> {
        let actual = cluster.actual.as_ref()?;
        Some(match self.shares(actual) {
            true => self.of_shared(Some(Alias::READER)),
            false => self.of_own(&actual.reader_address()),
        })
    }

    pub(crate) fn of_custom(&self, cluster: &Cluster, entry: &EndpointEntry, alias: Alias) -> String {
        match self.shares(cluster) {
            true => self.of_shared(Some(alias)),
            false => self.of_own(&cluster.endpoint_address(entry)),
        }
    }

    pub(crate) fn of_own(&self, address: &OwnAddress) -> String {
        self.book.host(address)
    }

    /// The address that all clusters have for their writers, or for this alias.
    pub(crate) fn of_shared(&self, alias: Option<Alias>) -> String {
        let of_alias = |alias| self.book.network.alias_address(alias).unwrap_or(alias.loopback());
        alias.map_or_else(|| self.shared.clone(), |alias| of_alias(alias).to_string())
    }

    /// The member `Endpoint` of an instance: its instance endpoint, or else its server's own port if that is on this host.
    pub(crate) fn of_instance(&self, cluster: &Cluster, instance: &InstanceEntry) -> Option<Value> {
        let (address, port) = match cluster.instance_endpoint(instance) {
            Some(entry) if self.shares(cluster) => (self.shared.clone(), entry.port),
            Some(entry) => (self.of_own(&cluster.endpoint_address(entry)), cluster.endpoint_port()),
            None if self.is_shadowed(cluster) || !hosts::is_local(self.hosts.as_ref(), &instance.host) => return None,
            None => (Ipv4Addr::LOCALHOST.to_string(), instance.port),
        };
        Some(json!({"Address": address, "Port": port}))
    }

    /// Whether the shared addresses lead to another cluster for a client that assumes the standard port.
    pub(crate) fn is_shadowed(&self, cluster: &Cluster) -> bool {
        standard_port_holder(cluster, &self.clusters).is_some()
    }

    fn shares(&self, cluster: &Cluster) -> bool {
        !self.are_own && !self.is_shadowed(cluster)
    }
}
