//! How the processes of a directory reach storage nodes, other hosts and other regions.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
pub use host_link::Role;
use host_link::{HostLink, PeerRegion};
use node_link::{Addresses, Distance, Location};

use crate::global;
use crate::hosts::{self, DEFAULT_PORT, Hosts};
use crate::layout::{Cluster, Layout};
use crate::regions::Regions;

/// The socket on which a storage node or a proxy receives connections of other hosts from the gateway.
pub fn direct_socket(layout: &Layout, daemon: &str) -> PathBuf {
    layout.directory().join("run").join(format!("{daemon}.link"))
}

/// The socket on which the agent serves hosts that want to join.
pub fn join_socket(layout: &Layout) -> PathBuf {
    layout.home().directory().join("run/join.sock")
}

/// The socket on which the agent serves the agents of other regions.
pub fn region_socket(layout: &Layout) -> PathBuf {
    layout.home().directory().join("run/region.sock")
}

/// The folder with this host's keys and certificates.
pub fn certificates_folder(layout: &Layout) -> PathBuf {
    layout.home().secret_file("hosts")
}

/// The first of the addresses on which this host's gateway listens.
pub fn gateway_address(layout: &Layout) -> Result<SocketAddr> {
    let hosts = Hosts::load(layout)?.context("a single host has no gateway")?;
    let port = hosts.members.get(&hosts.own).map_or(DEFAULT_PORT, |own| own.port);
    let address = layout.network()?.listen.first().copied();
    Ok((address.unwrap_or(Ipv4Addr::LOCALHOST.into()), port).into())
}

/// Whether this host's gateway accepts connections.
pub fn is_gateway_listening(layout: &Layout) -> Result<bool> {
    Ok(TcpStream::connect_timeout(&gateway_address(layout)?, Duration::from_secs(1)).is_ok())
}

impl Layout {
    /// Connections to and from other hosts for a process of this role. A single host may get others while the process runs.
    pub fn host_link(&self, role: Role) -> HostLink {
        let home = self.home();
        let link = HostLink::new(certificates_folder(self), role, move || {
            let members = Hosts::load(&home)
                .map_err(to_io)?
                .into_iter()
                .flat_map(|hosts| hosts.members);
            Ok(members.map(|(name, host)| (name, (host.address, host.port))).collect())
        });
        let home = self.home();
        link.with_regions(move |name| find_region(&home, name).map_err(to_io))
    }

    /// Where a process of this role finds the storage nodes. The files are read for each connection.
    pub fn addresses(&self, role: Role) -> Addresses {
        let home = self.home();
        Addresses::known_to(move |node| locate(&home, node, role).map_err(to_io))
    }
}

fn find_region(home: &Layout, name: &str) -> Result<Option<PeerRegion>> {
    let found = Regions::load(home)?.and_then(|mut regions| Some((regions.peers.remove(name)?, regions.own)));
    let Some((peer, own)) = found else {
        return Ok(None);
    };
    Ok(Some(PeerRegion {
        own_region: own.name,
        cluster: peer.cluster,
        trusted: peer.trusted,
        hosts: peer.hosts,
        shared_clusters: global::shared_with(home, name)?,
    }))
}

fn locate(home: &Layout, node: &str, role: Role) -> Result<Location> {
    let entry = Cluster::load(home).map(|cluster| cluster.storage.into_iter().find(|entry| entry.name == node));
    let entry = entry.inspect_err(|error| tracing::warn!(node, "node.find: {error:#}"));
    let Some(hosts) = Hosts::load(home)? else {
        return Ok(entry
            .ok()
            .flatten()
            .map_or(Location::Recorded, |entry| Location::Local(entry.address())));
    };
    // A recorded address may be the loopback address of another host, so it is no fallback here.
    let entry = entry?.with_context(|| format!("this host knows no {node}"))?;
    Ok(match hosts::name_of(&entry.host) {
        host if host == hosts.own => Location::Local(entry.address()),
        host => {
            let zone_of = |host: &str| hosts.members.get(host).map(|member| &member.zone);
            let distance = match zone_of(host) == zone_of(&hosts.own) {
                true => Distance::SameZone,
                false => Distance::OtherZone,
            };
            Location::Remote(home.host_link(role), host.to_owned(), distance)
        }
    })
}

/// Keeps the whole chain of causes.
pub fn to_io(error: anyhow::Error) -> io::Error {
    io::Error::other(format!("{error:#}"))
}
