//! Connects pause and resume to the cluster's files: the settings for an instance process, and the writer for a proxy.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use cluster_config::parameters;
use cluster_records::layout::{Cluster, Layout, Stage};
use compute::config::{PausePolicy, PauseSettings};
use compute::pausing::protocol::request_resume;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

/// After this time a request is repeated if clients are still held, because the writer may have changed.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// The least time between two requests. Clients are also held for other reasons than a pause, such as a failover.
const REQUEST_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) fn policy(layout: Layout) -> PausePolicy {
    PausePolicy::new(move || settings(&layout).map_err(|error| io::Error::other(format!("{error:#}"))))
}

/// Asks the writer to resume whenever the proxy holds clients, with one request for all of them.
pub(crate) async fn resume_on_demand(layout: Layout, demand: Arc<Notify>) {
    loop {
        demand.notified().await;
        let resumed = timeout(REQUEST_TIMEOUT, resume(&layout)).await;
        if let Err(error) = resumed.map_err(anyhow::Error::from).flatten() {
            tracing::debug!("proxy.wake: {error:#}");
        }
        sleep(REQUEST_INTERVAL).await;
    }
}

async fn resume(layout: &Layout) -> Result<()> {
    let cluster = Cluster::load(layout)?;
    let writer = cluster.writer().context("the cluster has no writer")?;
    if let Some(mut resuming) = request_resume(&layout.status_socket(&writer.name), Duration::ZERO).await? {
        resuming.closed().await;
    }
    Ok(())
}

fn settings(layout: &Layout) -> Result<Option<PauseSettings>> {
    let cluster = Cluster::load(layout)?;
    let Some(seconds) = cluster.scaling.capacity.and_then(|range| range.pause_after_seconds) else {
        return Ok(None);
    };
    let readers = cluster
        .readers()
        .filter(|reader| !cluster.stopped.contains(&reader.name));
    let readers: Vec<String> = readers.map(|reader| reader.name.clone()).collect();
    let mut obstacles = Vec::new();
    for name in cluster.writer().map(|writer| &writer.name).into_iter().chain(&readers) {
        let class = parameters::read(layout, cluster.engine, Some(name))?.class;
        if cluster.scaling.range_of(class.as_deref()).is_none() {
            obstacles.push(format!("the fixed instance class of {name}"));
        }
    }
    if cluster.stage() != Stage::Ready {
        obstacles.push("the creation of the cluster".to_owned());
    }
    Ok(Some(PauseSettings {
        after: Duration::from_secs(seconds),
        readers,
        obstacles,
    }))
}
