//! Who takes the clients of the reader endpoint and of the custom ones just now.

use std::time::Duration;

use compute::status::InstanceState;
use control_plane::message::Instance;
use proxy::Members;
use tokio::sync::watch;

use crate::asking::instance_status;
use crate::layout::{Cluster, InstanceEntry, Layout};

/// Between two looks at the cluster.
pub const PAUSE: Duration = Duration::from_millis(100);
/// A reader that lags more gets no new clients.
pub const LAG_MS_MAX: u64 = 30_000;

/// Keeps the proxy informed, for ever. `falls_back`: the writer stands in while no reader is available.
pub async fn follow(layout: Layout, falls_back: bool, told: watch::Sender<Vec<Members>>) {
    loop {
        match Cluster::load(&layout) {
            Ok(cluster) => {
                let now = of(&layout, &cluster, falls_back).await;
                told.send_if_modified(|known| std::mem::replace(known, now) != *known);
            }
            Err(error) => tracing::debug!("proxy.members: the last ones stand: {error:#}"),
        }
        tokio::time::sleep(PAUSE).await;
    }
}

async fn of(layout: &Layout, cluster: &Cluster, falls_back: bool) -> Vec<Members> {
    if cluster.reader_port.is_none() && cluster.endpoints.is_empty() {
        return Vec::new();
    }
    // All at once: one that hangs does not add its patience to that of the others.
    let ask = |entry: &InstanceEntry| {
        let (layout, name) = (layout.clone(), entry.name.clone());
        tokio::spawn(async move { instance_status(&layout, &name).await })
    };
    let asked: Vec<_> = cluster
        .instances
        .iter()
        .filter(|entry| !entry.retired)
        .map(|entry| (entry, ask(entry)))
        .collect();
    let mut available = Vec::new();
    for (entry, answer) in asked {
        if matches!(answer.await, Ok(Some(status)) if status.state == InstanceState::Available && status.lag_ms <= Some(LAG_MS_MAX))
        {
            available.push(entry);
        }
    }
    let members = |port: u16, is_member: &dyn Fn(&InstanceEntry) -> bool| {
        let chosen = available.iter().filter(|entry| is_member(entry));
        Members {
            listen: format!("127.0.0.1:{port}"),
            available: chosen
                .map(|entry| Instance {
                    name: entry.name.clone(),
                    address: format!("127.0.0.1:{}", entry.port),
                })
                .collect(),
        }
    };
    let takes_writer = falls_back && !available.iter().any(|entry| entry.reader);
    let reader = cluster
        .reader_port
        .map(|port| members(port, &|entry| entry.reader || takes_writer));
    let custom = cluster
        .endpoints
        .iter()
        .map(|endpoint| members(endpoint.port, &|entry| endpoint.members.has(&entry.name)));
    custom.chain(reader).collect()
}
