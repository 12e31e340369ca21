//! Lets the periodic tasks of a host recognize a paused cluster without waking its processes.

use cluster_records::hosts::{self, Hosts};
use cluster_records::layout::{Cluster, Layout};
use compute::pause_marker::PauseMarker;
use rustix::process::Signal;
use supervision::Process;

/// Makes the proxy of a paused or steady cluster read the cluster's state at once. A proxy of an earlier release ignores it.
pub const REFRESH_SIGNAL: Signal = Signal::URG;

/// Whether an instance on this host is paused.
pub fn is_instance_paused(layout: &Layout, name: &str) -> bool {
    PauseMarker::beside(&layout.status_socket(name)).is_set()
}

/// Whether the cluster runs instances on this host, and all of them are paused.
pub fn is_paused_here(layout: &Layout, cluster: &Cluster, hosts: Option<&Hosts>) -> bool {
    let mut running = cluster
        .instances
        .iter()
        .filter(|one| !one.retired && hosts::is_local(hosts, &one.host) && !cluster.stopped.contains(&one.name))
        .peekable();
    cluster.scaling.capacity.is_some()
        && cluster.serves()
        && running.peek().is_some()
        && running.all(|one| is_instance_paused(layout, &one.name))
}

/// Sends [`REFRESH_SIGNAL`] to the cluster's proxy on this host, if it runs.
pub fn refresh_proxy(layout: &Layout) {
    if let Some(proxy) = Process::from_file(&layout.pid_file("proxy"), layout.directory())
        && let Err(error) = proxy.signal(REFRESH_SIGNAL)
    {
        tracing::warn!(%error, "proxy.refresh: the proxy notices the change later");
    }
}
