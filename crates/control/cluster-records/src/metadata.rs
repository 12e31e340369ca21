//! Where this host keeps its part of the metadata store, and how the store is doing.

use anyhow::Result;
use control_api::require;
use metadata_store::{Backend, Files, Peer, Site, StoreStatus, Topology};

use crate::hosts::{self, Hosts};
use crate::layout::Layout;
use crate::records;

/// The name of the daemon that runs this host's etcd member.
pub const ETCD: &str = "etcd";

/// The store's files.
pub fn files(layout: &Layout) -> Files {
    Files {
        redb: layout.metadata_file(),
        etcd: layout.home().directory().join(ETCD),
    }
}

/// What the control process needs to know about its host.
pub fn site(layout: &Layout) -> Site {
    let home = layout.home();
    let topology = move || match Hosts::load(&home) {
        Ok(hosts) => Ok(hosts.map(|hosts| topology(&home, hosts))),
        Err(error) => Err(std::io::Error::other(format!("{error:#}"))),
    };
    Site {
        files: files(layout),
        topology: Box::new(topology),
    }
}

/// The store as this host's control process sees it. It fails only if that process does not answer.
pub fn describe(layout: &Layout) -> Result<StoreStatus> {
    Ok(layout.store()?.status().map_err(records::explain)?)
}

/// Refuses the removal of a host without which the store would be unavailable.
pub fn check_removal(layout: &Layout, host: &str) -> Result<()> {
    let status = describe(layout)?;
    require!(status.is_available, Unavailable, "the metadata store is unavailable";
        "start its hosts, or run `borealis metadata recover` if they are lost");
    if status.members.iter().any(|member| member.host == host) {
        require!(status.backend == Backend::Etcd, InvalidState, "{host} has the only copy of the metadata store";
            "add hosts until each of the three zones has one that is not draining, so that the store moves to etcd");
        require!(status.survives(|member| member == host), InvalidState, "the metadata store would lose its majority without {host}";
            "start the unreachable members that `borealis metadata` shows, or run `borealis host drain {host}` first");
    }
    Ok(())
}

fn topology(home: &Layout, hosts: Hosts) -> Topology {
    let peers = hosts.members.into_iter().map(|(name, host)| {
        let peer = Peer {
            zone: host.zone,
            is_draining: host.is_draining,
            socket: hosts::remote_socket(home, &name, "control"),
        };
        (name, peer)
    });
    Topology {
        own: hosts.own,
        hosts: peers.collect(),
    }
}
