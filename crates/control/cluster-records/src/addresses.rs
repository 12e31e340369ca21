//! The addresses and host names that belong to one endpoint each, so that clusters can share a port.
//!
//! An endpoint's loopback address follows from its own port, which is unique in the directory and equal on all hosts. With
//! `endpoint-range`, each host also assigns it an address for remote clients, and records that in a file.
//!
//! Invariant: no two endpoints of a directory have the same address at the same time.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr};

use anyhow::{Context, Result};
use control_api::instances::EndpointKind;
use ipnet::{IpNet, Ipv4Net};

use crate::engine_name::EngineFacts;
use crate::layout::{Cluster, EndpointEntry, Layout, write_atomically};
use crate::network::Network;

/// The addresses in `endpoint-range`. The servers' certificate names them all.
pub const RANGE_ADDRESSES_MAX: usize = 256;
/// The loopback addresses of the DB proxies, and those of the other endpoints.
pub const LOOPBACK_NETWORKS: [Ipv4Net; 2] = [
    Ipv4Net::new_assert(Ipv4Addr::new(127, 3, 0, 0), 16),
    Ipv4Net::new_assert(Ipv4Addr::new(127, 128, 0, 0), 9),
];
/// The second byte of an address is one of this many, so that a cluster seldom gets the address of a removed one with its port.
const VARIANTS_COUNT: u8 = 62;
/// It describes this host, so backups leave it out.
const FILE: &str = "assigned-addresses.json";
const LABEL_BYTES_MAX: usize = 63;

// The second labels of the host names. AWS's drivers recognize an endpoint's type by them.
const INSTANCE: &str = "db";
const WRITER: &str = "cluster-db";
const READER: &str = "cluster-ro-db";
const CUSTOM: &str = "cluster-custom-db";
const PROXY: &str = "proxy-db";

/// The address of one endpoint.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OwnAddress {
    /// Where local clients reach it, which Linux provides without any configuration.
    pub loopback: Ipv4Addr,
    /// Its host name without the domain, unless its name is not valid in DNS.
    pub name: Option<String>,
}

/// An [`OwnAddress`] of a cluster with the endpoint behind it.
pub struct Route {
    /// The address.
    pub address: OwnAddress,
    /// The ports at that address.
    pub ports: BTreeSet<u16>,
    /// The own port of the endpoint that serves them.
    pub target_port: u16,
}

/// This host's addresses and host names for the endpoints.
pub struct AddressBook {
    /// The settings.
    pub network: Network,
    /// Pairs of a loopback address and one of the range, oldest first. They outlive their endpoints until the range is exhausted.
    assigned: Vec<(Ipv4Addr, IpAddr)>,
}

impl OwnAddress {
    /// That of the endpoint of a DB proxy with this number.
    pub fn of_proxy(number: u16) -> OwnAddress {
        let [high, low] = number.to_be_bytes();
        OwnAddress {
            loopback: Ipv4Addr::new(127, 3, high, low),
            name: host_name(&format!("proxy-{number}"), PROXY),
        }
    }
}

impl Cluster {
    /// The port that clients use at its own addresses.
    pub fn endpoint_port(&self) -> u16 {
        self.exposure.port.unwrap_or(self.port)
    }

    /// The address of the cluster endpoint.
    pub fn writer_address(&self) -> OwnAddress {
        self.address(128, self.port, host_name(self.name(), WRITER))
    }

    /// The address of the reader endpoint, which it has before that endpoint has a port.
    pub fn reader_address(&self) -> OwnAddress {
        self.address(192, self.port, host_name(self.name(), READER))
    }

    /// The address of a custom endpoint or of an instance endpoint.
    pub fn endpoint_address(&self, entry: &EndpointEntry) -> OwnAddress {
        let name = match entry.kind {
            EndpointKind::Instance => {
                let instance = self.instances.iter().find(|one| entry.includes(one));
                // A further endpoint of the same instance has no name.
                let instance = instance.filter(|one| {
                    self.instance_endpoint(one)
                        .is_some_and(|first| first.port == entry.port)
                });
                instance.and_then(|one| host_name(one.identifier.as_ref()?, INSTANCE))
            }
            // Several clusters may have an endpoint of this name.
            _ => host_name(&format!("{}-{}", entry.name, entry.identity.lineage()), CUSTOM),
        };
        self.address(128, entry.port, name)
    }

    /// All its own addresses.
    pub fn routes(&self) -> Vec<Route> {
        let route = |address, target_port| Route {
            address,
            ports: [self.port, self.endpoint_port()].into(),
            target_port,
        };
        let mut routes = vec![
            route(self.writer_address(), self.port),
            // A cluster that has never had a reader has no reader endpoint. The writer stands in, as it does in Aurora.
            route(self.reader_address(), self.reader_port.unwrap_or(self.port)),
        ];
        routes.extend(
            self.endpoints
                .iter()
                .map(|entry| route(self.endpoint_address(entry), entry.port)),
        );
        for entry in &self.exposure.proxies {
            let mut proxy = route(OwnAddress::of_proxy(entry.definition.number), entry.port);
            proxy.ports.insert(self.engine.facts().standard_port);
            routes.push(proxy);
        }
        routes
    }

    fn address(&self, first_variant: u8, port: u16, name: Option<String>) -> OwnAddress {
        let variant = u32::from_str_radix(self.identity.lineage(), 16).unwrap_or(0) % u32::from(VARIANTS_COUNT);
        let [high, low] = port.to_be_bytes();
        OwnAddress {
            loopback: Ipv4Addr::new(127, first_variant + variant as u8, high, low),
            name,
        }
    }
}

impl AddressBook {
    /// Reads the assignments, if the settings have a range.
    pub fn load(layout: &Layout, network: Network) -> Result<AddressBook> {
        let mut book = AddressBook::without_assignments(network);
        book.refresh(layout).map(|()| book)
    }

    /// One in which no endpoint has an address of the range.
    pub fn without_assignments(network: Network) -> AddressBook {
        let assigned = Vec::new();
        AddressBook { network, assigned }
    }

    /// Reads the assignments again.
    pub fn refresh(&mut self, layout: &Layout) -> Result<()> {
        let Some(range) = self.network.range() else {
            return Ok(());
        };
        let path = layout.home().directory().join(FILE);
        self.assigned = match std::fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            text => text
                .and_then(|text| Ok(serde_json::from_slice(&text)?))
                .with_context(|| format!("read {}", path.display()))?,
        };
        self.assigned.retain(|(_, remote)| range.contains(remote));
        Ok(())
    }

    /// Gives an address of the range to all endpoints of the directory, and to these further ones, as far as it has room.
    pub fn assign(&mut self, home: &Layout, further: &[OwnAddress]) -> Result<()> {
        if self.network.range().is_none() {
            return Ok(());
        }
        let _lock = lock(home)?;
        self.refresh(home)?;
        let wanted = Vec::from_iter(all(home)?.iter().chain(further).map(|address| address.loopback));
        let before = self.assigned.clone();
        self.fill(&wanted);
        if self.assigned != before {
            write_atomically(&home.directory().join(FILE), &serde_json::to_vec(&self.assigned)?)?;
        }
        Ok(())
    }

    /// An endpoint's address for remote clients, if it has one.
    pub fn remote(&self, address: &OwnAddress) -> Option<IpAddr> {
        let found = self.assigned.iter().find(|(loopback, _)| *loopback == address.loopback);
        found.map(|(_, remote)| *remote)
    }

    /// The address to tell clients. With the loopback address, a remote client fails instead of reaching another endpoint.
    pub fn ip(&self, address: &OwnAddress) -> IpAddr {
        self.remote(address).unwrap_or(address.loopback.into())
    }

    /// An endpoint's host name, if it has one.
    pub fn name(&self, address: &OwnAddress) -> Option<String> {
        Some(format!("{}.{}", address.name.as_ref()?, self.network.domain()?))
    }

    /// The host name to tell clients, or else the address.
    pub fn host(&self, address: &OwnAddress) -> String {
        self.name(address).unwrap_or_else(|| self.ip(address).to_string())
    }

    /// The lines of a hosts file. A name that two endpoints claim is left out.
    pub fn hosts_file(&self, addresses: &[OwnAddress]) -> String {
        let is_unique = |one: &&OwnAddress| addresses.iter().filter(|other| other.name == one.name).count() == 1;
        let line = |one| Some(format!("{} {}\n", self.ip(one), self.name(one)?));
        addresses.iter().filter(is_unique).filter_map(line).collect()
    }

    /// Uses new addresses first, and then those of removed endpoints. A DB proxy without a target loses its address last.
    fn fill(&mut self, wanted: &[Ipv4Addr]) {
        let taken = BTreeSet::from_iter(self.assigned.iter().map(|(_, remote)| *remote));
        let mut unused = range_addresses(self.network.range()).filter(|remote| !taken.contains(remote));
        for &loopback in wanted {
            if self.assigned.iter().any(|(known, _)| *known == loopback) {
                continue;
            }
            let remote = unused.next().or_else(|| {
                let obsolete = (0..self.assigned.len()).filter(|at| !wanted.contains(&self.assigned[*at].0));
                let oldest = obsolete.min_by_key(|at| LOOPBACK_NETWORKS[0].contains(&self.assigned[*at].0))?;
                Some(self.assigned.remove(oldest).1)
            });
            self.assigned.extend(remote.map(|remote| (loopback, remote)));
        }
    }
}

/// The own addresses of all clusters of a directory.
pub fn all(home: &Layout) -> Result<Vec<OwnAddress>> {
    let clusters = home.clusters()?;
    let existing = clusters.iter().filter(|(_, cluster)| cluster.exists());
    Ok(existing
        .flat_map(|(_, cluster)| cluster.routes())
        .map(|route| route.address)
        .collect())
}

/// The other cluster that a client reaches if it uses a shared address and the standard port of this cluster's engine.
pub fn standard_port_holder<'a>(cluster: &Cluster, all: &'a [(Layout, Cluster)]) -> Option<&'a Cluster> {
    let port = cluster.engine.facts().standard_port;
    let has_port = |other: &Cluster| other.port == port || other.reader_port == Some(port);
    let mut others = all
        .iter()
        .map(|(_, other)| other)
        .filter(|other| other.identity.id != cluster.identity.id);
    others.find(|other| other.exists() && has_port(other))
}

/// The addresses of a range that endpoints can get.
pub fn range_addresses(range: Option<IpNet>) -> impl Iterator<Item = IpAddr> {
    range
        .into_iter()
        .flat_map(|range| range.hosts())
        .take(RANGE_ADDRESSES_MAX)
}

/// What a certificate must name for the remote clients of any endpoint: the host names by wildcards, or else the whole range.
pub fn certificate_names(network: &Network) -> Vec<String> {
    match network.domain() {
        Some(domain) => [INSTANCE, WRITER, READER, CUSTOM, PROXY]
            .map(|label| format!("*.{label}.{domain}"))
            .into(),
        None => range_addresses(network.range())
            .map(|address| address.to_string())
            .collect(),
    }
}

/// Serializes the changes of the files that follow from the addresses.
pub fn lock(home: &Layout) -> Result<File> {
    // `config set` holds the lock of `config` while it waits for the agent.
    let path = home.directory().join("secrets");
    let locked = File::open(&path).and_then(|file| file.lock().map(|()| file));
    locked.with_context(|| format!("lock {}", path.display()))
}

fn host_name(first_label: &str, second_label: &str) -> Option<String> {
    let is_plain = first_label
        .bytes()
        .all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
    let is_valid = is_plain && first_label.len() <= LABEL_BYTES_MAX && first_label.trim_matches('-') == first_label;
    is_valid.then(|| format!("{first_label}.{second_label}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_of_the_range_changes_its_owner_only_when_no_other_is_left() -> Result<()> {
        let mut book = AddressBook::without_assignments(Network {
            listen: vec!["192.0.2.1".parse()?],
            endpoint_range: Some("198.51.100.0/29".parse()?),
            ..Network::default()
        });
        let endpoint = |number| Ipv4Addr::new(127, 128, 0, number);
        let mut last_bytes = |wanted: &[Ipv4Addr]| {
            book.fill(wanted);
            let remote = |&loopback| book.remote(&OwnAddress { loopback, name: None });
            Vec::from_iter(
                wanted
                    .iter()
                    .map(remote)
                    .map(|ip| ip.and_then(|ip| ip.to_string().pop()).unwrap_or('-')),
            )
        };
        let proxy = OwnAddress::of_proxy(1).loopback;
        assert_eq!(last_bytes(&[proxy, endpoint(1), endpoint(2)]), ['1', '2', '3']);
        assert_eq!(last_bytes(&[2, 3, 4, 5, 6].map(endpoint)), ['3', '4', '5', '6', '2']);
        assert_eq!(
            last_bytes(&[2, 3, 4, 5, 6, 7, 8].map(endpoint)),
            ['3', '4', '5', '6', '2', '1', '-']
        );
        Ok(())
    }

    #[test]
    fn a_name_that_is_ambiguous_or_invalid_is_not_published() {
        let book = AddressBook::without_assignments(Network {
            endpoint_domain: Some("example.com".to_owned()),
            ..Network::default()
        });
        let addresses = [
            (1, "shop-1"),
            (2, "twin"),
            (3, "twin"),
            (4, "a\n1.2.3.4 b"),
            (5, "Shop-1"),
        ]
        .map(|(last, name)| OwnAddress {
            loopback: Ipv4Addr::new(127, 128, 0, last),
            name: host_name(name, INSTANCE),
        });
        assert_eq!(book.hosts_file(&addresses), "127.128.0.1 shop-1.db.example.com\n");
    }
}
