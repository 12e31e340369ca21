//! Which clients a cluster's proxy admits, and at which further addresses its endpoints answer.
//!
//! Aurora's endpoints share one port and differ in their addresses. So each endpoint has an address of its own beside its own port. The
//! reader endpoint and the custom endpoints also have a numbered address on the port of the cluster endpoint, which all clusters share.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use cluster_records::addresses::{AddressBook, LOOPBACK_NETWORKS, OwnAddress};
use cluster_records::layout::{Cluster, ENDPOINTS_MAX, ProxyEntry};
use cluster_records::network::{Alias, Network};
use proxy::{Access, Admission, ListenError, LoginRules};

const _: () = assert!(ENDPOINTS_MAX < Alias::COUNT as usize);

/// What the proxy enforces for this cluster.
pub fn of(book: &AddressBook, cluster: &Cluster) -> Admission {
    let network = &book.network;
    let of_alias = |alias: Alias| [alias.loopback()].into_iter().chain(network.alias_address(alias));
    let of_own = |own: &OwnAddress| [IpAddr::from(own.loopback)].into_iter().chain(book.remote(own));
    let custom = cluster.aliases().map(|(entry, alias)| (alias, entry.port));
    let mut ports: BTreeMap<Alias, u16> = custom.collect();
    ports.insert(Alias::READER, cluster.reader_port.unwrap_or(cluster.port));
    let mut aliases = BTreeMap::new();
    for alias in Alias::all() {
        for address in of_alias(alias).filter(|address| !network.listen.contains(address)) {
            aliases.insert(SocketAddr::new(address, cluster.port), ports.get(&alias).copied());
        }
    }
    for route in cluster.routes() {
        for address in of_own(&route.address) {
            aliases.extend(
                route
                    .ports
                    .iter()
                    .map(|port| (SocketAddr::new(address, *port), Some(route.target_port))),
            );
        }
    }
    let readers = of_alias(Alias::READER).chain(of_own(&cluster.reader_address()));
    Admission {
        allow: cluster.allow.applied_to(network).allow,
        is_private: cluster.exposure.is_private,
        aliases,
        reader_addresses: readers.filter(|address| !network.listen.contains(address)).collect(),
        reserved: LOOPBACK_NETWORKS
            .into_iter()
            .map(Into::into)
            .chain(network.range())
            .collect(),
        rules: cluster.exposure.proxies.iter().map(rules).collect(),
    }
}

fn rules(ProxyEntry { port, definition }: &ProxyEntry) -> (u16, Arc<LoginRules>) {
    let (users, requires_tls) = (definition.users.clone(), definition.requires_tls);
    (*port, Arc::new(LoginRules { users, requires_tls }))
}

/// Fails if a program listens on this port at all addresses, so that no cluster can have it at its own.
pub fn check_shared_port(port: u16) -> std::io::Result<()> {
    // No DB proxy has this number.
    std::net::TcpListener::bind((OwnAddress::of_proxy(0).loopback, port)).map(drop)
}

/// Where to listen. It admits only loopback clients until it gets a cluster's admission.
pub fn access(network: &Network) -> Access {
    Access {
        listen: network.listen.clone(),
        allows_plaintext: !network.require_tls,
        ..Access::default()
    }
}

/// Fails unless an endpoint could listen on this port. Port 0 checks the addresses alone.
pub fn check_port(network: &Network, port: u16) -> Result<(), ListenError> {
    access(network).bind((Ipv4Addr::LOCALHOST, port).into()).map(drop)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_endpoint_of_an_earlier_release_keeps_its_alias_when_another_is_removed() -> anyhow::Result<()> {
        let endpoint = |name, port| json!({"name": name, "port": port, "members": {"except": []}});
        let mut cluster: Cluster = serde_json::from_value(json!({
            "format_version": 0, "cluster": "", "port": 1, "reader_port": 2, "storage": [], "instances": [], "stopped": [],
            "endpoints": [endpoint("a", 3), endpoint("b", 4)],
        }))?;
        let book = AddressBook::without_assignments(Network::default());
        let ports = |cluster: &Cluster| Vec::from_iter(of(&book, cluster).aliases.into_values().take(4));
        assert_eq!(ports(&cluster), [Some(2), Some(3), Some(4), None]);
        cluster.remove_endpoint("a");
        assert_eq!(ports(&cluster), [Some(2), None, Some(4), None]);
        assert_eq!(cluster.free_alias(), Alias::all().nth(1));
        Ok(())
    }
}
