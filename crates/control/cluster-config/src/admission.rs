//! Which clients a cluster's proxy admits, and at which addresses its endpoints answer on the cluster's port.
//!
//! Aurora's endpoints share one port and differ in their addresses. So the reader endpoint and each custom endpoint have an *alias*
//! beside their own port: a numbered address on the port of the cluster endpoint.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::net::SocketAddr;

use cluster_records::layout::{Cluster, ENDPOINTS_MAX};
use cluster_records::network::{Alias, Network};
use proxy::{Access, Admission, ListenError};

const _: () = assert!(ENDPOINTS_MAX < Alias::COUNT as usize);

/// What the proxy enforces for this cluster.
pub fn of(network: &Network, cluster: &Cluster) -> Admission {
    let custom = cluster.aliases().map(|(entry, alias)| (alias, entry.port));
    let mut ports: BTreeMap<Alias, u16> = custom.collect();
    // A cluster that has never had a reader has no reader endpoint. The writer stands in, as it does in Aurora.
    ports.insert(Alias::READER, cluster.reader_port.unwrap_or(cluster.port));
    let mut aliases = BTreeMap::new();
    for alias in Alias::all() {
        let addresses = [alias.loopback()].into_iter().chain(network.alias_address(alias));
        for address in addresses.filter(|address| !network.listen.contains(address)) {
            aliases.insert(SocketAddr::new(address, cluster.port), ports.get(&alias).copied());
        }
    }
    Admission {
        allow: cluster.allow.applied_to(network).allow,
        aliases,
    }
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
        let ports = |cluster: &Cluster| Vec::from_iter(of(&Network::default(), cluster).aliases.into_values().take(4));
        assert_eq!(ports(&cluster), [Some(2), Some(3), Some(4), None]);
        cluster.remove_endpoint("a");
        assert_eq!(ports(&cluster), [Some(2), None, Some(4), None]);
        assert_eq!(cluster.free_alias(), Alias::all().nth(1));
        Ok(())
    }
}
