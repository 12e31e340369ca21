//! The gateway: the daemon behind the one port through which other hosts reach this host.
//!
//! It passes connections for storage nodes and proxies to those daemons, makes the Unix sockets of remote daemons appear in the local
//! directory, and relays the requests of joining hosts to the agent. Other regions use the same port.
//!
//! Invariants:
//! - No storage traffic and no client's traffic flows through it, so its restart interrupts neither.
//! - Another host can reach only the sockets in the routing table. No path is built from what a peer sends.
//! - A forwarded connection is never forwarded again. Another region cannot open a tunnel.

mod changes;
pub mod config;
mod foreign;
mod forward;
mod incoming;
pub mod metrics;
mod peer;
mod routes;
mod state;
mod tunnel;

use std::fmt::Display;
use std::fs::DirBuilder;
use std::net::SocketAddr;
use std::os::unix::fs::DirBuilderExt;
use std::rc::Rc;

use anyhow::{Context, Result};
use cluster_config::admission;
use cluster_records::layout::Layout;
use cluster_records::links::{gateway_address, join_socket};
use host_link::Role;
use tokio::net::TcpListener;
use tokio::sync::watch;

use changes::Changes;
use config::{POLL_INTERVAL, RESCAN_INTERVAL};
use metrics::{GATEWAY, HOST_REACHABLE};
use routes::Sources;
use state::Gateway;

/// Runs the gateway, inside a `LocalSet`, until `stop` becomes true.
pub async fn run(layout: &Layout, metrics_address: Option<SocketAddr>, mut stop: watch::Receiver<bool>) -> Result<()> {
    let gateway = Rc::new(Gateway::new(layout.host_link(Role::Gateway), join_socket(layout)));
    let etcd = layout.directory().join("etcd");
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(&etcd)
        .with_context(|| format!("create {}", etcd.display()))?;
    for listener in admission::access(&layout.network()?).bind(gateway_address(layout)?)? {
        tracing::info!(address = %listener.local_addr()?, "gateway.listen");
        tokio::task::spawn_local(incoming::serve(gateway.clone(), TcpListener::from_std(listener)?));
    }
    let measured = telemetry::metrics::serve(metrics_address, GATEWAY, |scrape| {
        for (host, peer) in gateway.peers.borrow().iter() {
            scrape.set(&HOST_REACHABLE, &[host], peer.is_reachable().into());
        }
    });
    tokio::select! {
        never = measured => match never {},
        () = follow(layout, &gateway) => {}
        _ = stop.wait_for(|is_stopping| *is_stopping) => {}
    }
    Ok(())
}

/// Applies changes of the directory's files. While they cannot be read, the last routes stay in effect.
async fn follow(layout: &Layout, gateway: &Gateway) {
    let (mut sources, mut last_failure) = (Sources::default(), None);
    let warn = |error: &dyn Display| tracing::warn!(%error, "gateway.watch: the files are polled instead");
    let mut changes = Changes::new().inspect_err(|error| warn(error)).ok();
    loop {
        changes.take_if(|changes| changes.watch(layout).inspect_err(|error| warn(error)).is_err());
        let applied = sources.reload(layout).and_then(|routes| {
            if let Some(routes) = routes {
                gateway.set_routes(routes);
            }
            gateway.bind_forwards()
        });
        let failure = applied.err().map(|error| format!("{error:#}"));
        if let Some(reason) = failure.as_ref().filter(|_| failure != last_failure) {
            tracing::error!("gateway.configure: {reason}");
        }
        last_failure = failure;
        match &changes {
            Some(watched) if last_failure.is_none() => {
                if let Ok(Err(error)) = tokio::time::timeout(RESCAN_INTERVAL, watched.next()).await {
                    warn(&error);
                    changes = None;
                }
            }
            _ => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}

#[cfg(test)]
mod tests;
