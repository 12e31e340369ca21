//! Connects a cluster's proxy to those of the other hosts and regions.

use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::time::Duration;

use cluster_records::hosts::Hosts;
use cluster_records::layout::Layout;
use cluster_records::links::direct_socket;
use cluster_records::programs::Programs;
use host_link::{Role, Service, split_host};
use proxy::{Dialling, Incoming, Network, Regions, Topology};
use rustix::net::sockopt;
use tokio::sync::{mpsc, watch};

/// Authenticated connections that wait for the proxy.
const INCOMING_MAX: usize = 128;
/// Keepalives find a connection that the other end has given up during a short partition.
const KEEPALIVE_PAUSE: Duration = Duration::from_secs(10);

/// Returns the way to the other proxies, and their connections. It starts to listen once there are several hosts.
pub(crate) fn connect(
    layout: &Layout,
    topology: watch::Receiver<Option<Topology>>,
    regions: watch::Receiver<Option<Regions>>,
) -> (Network, mpsc::Receiver<Incoming>) {
    let (link, own_key, known) = (layout.host_link(Role::Proxy), layout.key(), regions.clone());
    let (accepted, incoming) = mpsc::channel(INCOMING_MAX);
    tokio::task::spawn_local(accept(layout.clone(), topology.clone(), accepted));
    let dial = move |host: &str| -> Dialling {
        let key = match split_host(host) {
            (None, _) => Some(own_key.clone()),
            (Some(_), _) => known
                .borrow()
                .as_ref()
                .and_then(|known| known.cluster_key_at(host).cloned()),
        };
        let (link, host) = (link.clone(), host.to_owned());
        Box::pin(async move {
            let cluster = key.ok_or_else(|| io::Error::other("its region has not been heard yet"))?;
            prepare(link.dial(&host, &Service::Proxy { cluster }).await?)
        })
    };
    (
        Network {
            topology,
            regions,
            dial: Box::new(dial),
            keeper_socket: keeper_socket(layout),
            upgrade_marker: Programs::of(&layout.home()).previous,
        },
        incoming,
    )
}

/// Holds the clients of this host's proxies while those restart. It runs in the gateway.
pub(crate) async fn keep_clients(layout: Layout) {
    if let Err(error) = proxy::keeper::serve(&keeper_socket(&layout)).await {
        tracing::error!(%error, "keeper.listen: a proxy that restarts will close its forwarded clients");
    }
}

/// A single host has no gateway. During an upgrade its control process, which restarts before the proxies, holds their clients.
pub(crate) fn keep_clients_during_upgrade(layout: &Layout) -> anyhow::Result<()> {
    if Programs::of(&layout.home()).previous.exists() && Hosts::load(layout)?.is_none() {
        tokio::task::spawn_local(keep_clients(layout.clone()));
    }
    Ok(())
}

fn keeper_socket(layout: &Layout) -> PathBuf {
    layout.home().directory().join("run/keeper.sock")
}

async fn accept(layout: Layout, mut topology: watch::Receiver<Option<Topology>>, accepted: mpsc::Sender<Incoming>) {
    if topology.wait_for(Option::is_some).await.is_err() {
        return;
    }
    let (link, service) = (layout.host_link(Role::Proxy), Service::Proxy { cluster: layout.key() });
    let mut listener = match link.listen(&direct_socket(&layout, "proxy"), service) {
        Ok(listener) => listener,
        Err(error) => return tracing::error!(%error, "proxy.listen: other hosts cannot forward clients to this one"),
    };
    while let Ok(permit) = accepted.reserve().await {
        let stream = listener.accept().await;
        let host = stream.peer().host.clone();
        let address = stream
            .socket()
            .peer_addr()
            .map_or(IpAddr::from(Ipv4Addr::UNSPECIFIED), |peer| peer.ip());
        match prepare(stream) {
            Ok(stream) => permit.send(Incoming { host, address, stream }),
            Err(error) => tracing::warn!(host, %error, "proxy.peer"),
        }
    }
}

fn prepare(stream: host_link::Stream) -> io::Result<Box<dyn proxy::Stream>> {
    // The timeout would also end the connection of a client that reads slowly. The proxies' heartbeats find a dead host.
    stream.set_user_timeout(None)?;
    sockopt::set_socket_keepalive(stream.socket(), true)?;
    sockopt::set_tcp_keepidle(stream.socket(), KEEPALIVE_PAUSE)?;
    sockopt::set_tcp_keepintvl(stream.socket(), KEEPALIVE_PAUSE)?;
    Ok(Box::new(stream))
}
