//! Which ports the daemons of a cluster listen on.

use std::fs;
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::{self, net::UnixDatagram};

use anyhow::{Context, Result};
use cluster_records::layout::{Cluster, Layout, Ports};
use cluster_records::network::Network;

use crate::admission;

/// Lowest port given to a daemon where nobody says which ones are.
pub const PORT_MIN: u16 = 15_000;
/// Highest port given to a daemon where the kernel does not say which ones it hands out.
const PORT_MAX: u16 = 32_767;

/// Ports below those that the kernel gives to outgoing connections, from `ip_local_port_range`: while a daemon is down, one of
/// those could take its port, and a client that keeps trying could even connect to itself; the daemon could not listen again.
fn usual_ports(local_port_range: &str) -> Ports {
    let first = local_port_range.split_whitespace().next();
    let first = first.and_then(|first| first.parse::<u16>().ok());
    let last = first.map_or(PORT_MAX, |first| first.saturating_sub(1));
    Ports {
        first: PORT_MIN,
        last: last.clamp(PORT_MIN, PORT_MAX),
    }
}

/// A port for one more daemon of the cluster, that nothing listens on; which one is left to chance, for another cluster may be
/// choosing, too. Kept in the configuration from then on.
pub fn next(cluster: &Cluster) -> Result<u16> {
    choose(cluster, Some)
}

/// A port that [`reserve`] gives to no other process until this is dropped.
pub struct Reserved {
    /// The port.
    pub port: u16,
    _lock: UnixDatagram,
}

/// A port that is not kept in the configuration, and on which a server will listen only later or only at times.
pub fn reserve(cluster: &Cluster) -> Result<Reserved> {
    choose(cluster, try_reserve)
}

/// Like a port, an abstract socket's name belongs to the network namespace, and is released when its process ends.
fn try_reserve(port: u16) -> Option<Reserved> {
    let name = unix::net::SocketAddr::from_abstract_name(format!("borealis-port-{port}")).ok()?;
    let lock = UnixDatagram::bind_addr(&name).ok()?;
    Some(Reserved { port, _lock: lock })
}

fn choose<T>(cluster: &Cluster, take: impl Fn(u16) -> Option<T>) -> Result<T> {
    let usual = || usual_ports(&fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range").unwrap_or_default());
    let Ports { first, last } = cluster.ports.unwrap_or_else(usual);
    let (taken, network) = (of_all(cluster)?, network_of(cluster)?);
    let mut random = [0; 4];
    getrandom::fill(&mut random).map_err(|error| anyhow::anyhow!("random bytes: {error}"))?;
    let count = u32::from(last - first) + 1;
    let start = u32::from_le_bytes(random) % count;
    let candidates = (0..count).map(|step| u32::from(first) + (start + step) % count);
    candidates
        .filter_map(|port| u16::try_from(port).ok())
        .filter(|port| !taken.contains(port) && is_free(&network, *port))
        .find_map(take)
        .with_context(|| {
            control_api::error!(LimitExceeded, "no port from {first} to {last} is free on 127.0.0.1"; "`borealis up --ports FIRST-LAST` names others")
        })
}

/// The port behind the cluster endpoint's if that is free, or else any.
pub fn beside_endpoint(cluster: &Cluster) -> Result<u16> {
    first_free(cluster, cluster.port, 1)
}

/// For the endpoint of a further cluster: the first port behind the first cluster's that is free, or else any.
pub fn behind(cluster: &Cluster, first: u16) -> Result<u16> {
    first_free(cluster, first, 200)
}

fn first_free(cluster: &Cluster, behind: u16, count: usize) -> Result<u16> {
    let (taken, network) = (of_all(cluster)?, network_of(cluster)?);
    let mut ports = (behind..=u16::MAX).skip(1).take(count);
    let free = ports.find(|port| !taken.contains(port) && is_free(&network, *port));
    free.map_or_else(|| next(cluster), Ok)
}

/// The port that a person names, unless another cluster of the directory or another program has it.
pub fn require_free(cluster: &Cluster, port: u16) -> Result<u16> {
    let is_free = !of_all(cluster)?.contains(&port) && is_free(&network_of(cluster)?, port);
    control_api::require!(is_free, AlreadyExists, "port {port} is in use"; "choose another with --port");
    Ok(port)
}

fn network_of(cluster: &Cluster) -> Result<Network> {
    Ok(cluster
        .layout
        .as_ref()
        .map(Layout::network)
        .transpose()?
        .unwrap_or_default())
}

/// An address that the host has lost does not count: a failover must still find a port on loopback.
fn is_free(network: &Network, port: u16) -> bool {
    TcpListener::bind(("127.0.0.1", port)).is_ok()
        && !admission::check_port(network, port).is_err_and(|failed| failed.error.kind() == ErrorKind::AddrInUse)
}

/// Ports that belong to any cluster of the directory.
fn of_all(cluster: &Cluster) -> Result<Vec<u16>> {
    let stored = cluster.layout.as_ref().map(Layout::clusters).transpose()?;
    let others = stored.iter().flatten().map(|(_, other)| other);
    Ok(others.chain([cluster]).flat_map(of).collect())
}

/// Gives other ports to the further endpoints of a copy, where its original or another program has theirs.
pub fn replace_taken_endpoints(cluster: &mut Cluster) -> Result<()> {
    let own = cluster.port;
    let is_lost = |port| port == own || is_taken(port);
    if cluster.reader_port.is_some_and(is_lost) {
        cluster.reader_port = Some(beside_endpoint(cluster)?);
    }
    for at in 0..cluster.endpoints.len() {
        if is_lost(cluster.endpoints[at].port) {
            cluster.endpoints[at].port = next(cluster)?;
        }
    }
    for at in 0..cluster.exposure.proxies.len() {
        if is_lost(cluster.exposure.proxies[at].port) {
            cluster.exposure.proxies[at].port = next(cluster)?;
        }
    }
    Ok(())
}

/// The ports of the reader endpoint, the custom ones and those of DB proxies.
pub fn of_further_endpoints(cluster: &Cluster) -> impl Iterator<Item = u16> {
    cluster
        .endpoints
        .iter()
        .map(|endpoint| endpoint.port)
        .chain(cluster.reader_port)
        .chain(cluster.exposure.proxies.iter().map(|entry| entry.port))
}

/// Whether another program has a port.
pub fn is_taken(port: u16) -> bool {
    let bound = TcpListener::bind(("127.0.0.1", port));
    bound.is_err_and(|error| error.kind() == ErrorKind::AddrInUse)
}

/// Gives other ports to daemons whose own another program has by now, unless they run. Whom it concerns; then the cluster has to be
/// stored. Everybody asks for a daemon by its name, so nobody else has to know.
pub fn replace_taken(cluster: &mut Cluster, runs: impl Fn(&str) -> bool) -> Result<Vec<String>> {
    let mut replaced = Vec::new();
    for at in 0..cluster.storage.len() {
        let node = &cluster.storage[at];
        if !runs(&node.name) && is_taken(node.port) {
            replaced.push(node.name.clone());
            cluster.storage[at].port = next(cluster)?;
        }
    }
    for at in 0..cluster.instances.len() {
        let instance = &cluster.instances[at];
        if !instance.retired && !runs(&instance.name) && is_taken(instance.port) {
            replaced.push(instance.name.clone());
            cluster.instances[at].port = next(cluster)?;
        }
    }
    let port_of = |address: &String| Some(address.parse::<SocketAddr>().ok()?.port());
    let is_lost = |name: &str, address: &String| !runs(name) && port_of(address).is_some_and(is_taken);
    let lost = cluster.metrics.iter().filter(|(name, address)| is_lost(name, address));
    let lost: Vec<String> = lost.map(|(name, _)| name.clone()).collect();
    for name in lost {
        let port = next(cluster)?;
        cluster.metrics.insert(name.clone(), format!("127.0.0.1:{port}"));
        replaced.push(name);
    }
    Ok(replaced)
}

/// Ports that belong to the cluster, whether something listens or not.
pub(super) fn of(cluster: &Cluster) -> Vec<u16> {
    let storage = cluster.storage.iter().map(|node| node.port);
    let instances = cluster.instances.iter().map(|instance| instance.port);
    let metrics = cluster.metrics.values().filter_map(|address| {
        let address: SocketAddr = address.parse().ok()?;
        Some(address.port())
    });
    storage
        .chain(instances)
        .chain([cluster.port])
        .chain(of_further_endpoints(cluster))
        .chain(metrics)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_has_one_reservation_at_a_time() {
        // No cluster chooses this port.
        let reserved = try_reserve(1).unwrap();
        assert!(try_reserve(reserved.port).is_none());
    }

    #[test]
    fn daemons_listen_below_the_ports_of_outgoing_connections() {
        let last = |local_port_range: &str| usual_ports(local_port_range).last;
        assert_eq!(last("32768\t60999\n"), 32_767);
        assert_eq!(last("20000 60999"), 19_999);
        assert_eq!(last("1024 65535"), PORT_MIN, "no room below: at least a valid port");
        assert_eq!(last(""), PORT_MAX);
    }
}
