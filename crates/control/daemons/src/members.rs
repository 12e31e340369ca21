//! Who takes the clients of the reader endpoint and of the custom ones just now.

use std::time::Duration;

use compute::status::{InstanceState, InstanceStatus};
use metadata_store::message::Instance;
use proxy::Members;
use tokio::sync::watch;

use cluster_config::layout::{Cluster, InstanceEntry, Layout};
use cluster_config::probe::instance_status;

/// Between two looks at the cluster.
pub const PAUSE: Duration = Duration::from_millis(100);
/// A reader that lags more gets no new clients while a fresher instance exists.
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
    let mut answers = Vec::new();
    for (entry, answer) in asked {
        if let Ok(Ok(status)) = answer.await {
            answers.push((entry, status));
        }
    }
    let available = eligible(&answers);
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

/// The instances that may get new clients. If none is fresh, those that have lost their writer keep reads available.
fn eligible<'a>(answers: &[(&'a InstanceEntry, InstanceStatus)]) -> Vec<&'a InstanceEntry> {
    let (mut fresh, mut without_writer) = (Vec::new(), Vec::new());
    for (entry, status) in answers {
        let is_available = status.state == InstanceState::Available;
        // Only a writer has no lag. A reader that was named the writer serves reads until it has opened the volume.
        if is_available && status.lag_ms.is_none_or(|lag| lag <= LAG_MS_MAX) {
            fresh.push(*entry);
        } else if status.hears_writer == Some(false) && (is_available || !entry.reader) {
            without_writer.push(*entry);
        }
    }
    if fresh.is_empty() { without_writer } else { fresh }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stale_reader_gets_clients_only_if_it_has_no_writer_and_no_instance_is_fresher() {
        let entry = |port, reader| InstanceEntry {
            identity: Default::default(),
            name: String::new(),
            port,
            reader,
            retired: false,
            tier: None,
            host: None,
        };
        let status = |state, lag_ms, hears_writer| InstanceStatus {
            state,
            lag_ms,
            hears_writer,
            ..InstanceStatus::default()
        };
        let (writer, reader) = (entry(1, false), entry(2, true));
        let ports = |of_writer, lag_ms, hears_writer| {
            let answers = [
                (&writer, status(of_writer, None, None)),
                (
                    &reader,
                    status(InstanceState::Available, Some(lag_ms), Some(hears_writer)),
                ),
            ];
            eligible(&answers).iter().map(|entry| entry.port).collect::<Vec<_>>()
        };
        assert_eq!(ports(InstanceState::Available, LAG_MS_MAX, false), [1, 2]);
        assert_eq!(ports(InstanceState::Available, LAG_MS_MAX + 1, false), [1]);
        assert_eq!(ports(InstanceState::Starting, LAG_MS_MAX + 1, false), [2]);
        assert!(ports(InstanceState::Starting, LAG_MS_MAX + 1, true).is_empty());
    }
}
