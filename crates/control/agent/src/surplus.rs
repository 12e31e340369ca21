//! Creates the clones that receivers request for their surplus commits. With several hosts, the coordinator does it.

use std::time::Duration;

use anyhow::Result;
use cluster_records::layout::Layout;
use cluster_records::{global, regions};
use tokio::time::sleep;

use super::state::{Shared, all};

const INTERVAL: Duration = Duration::from_secs(1);
/// Each failed attempt may leave a job and its events.
const RETRY_PAUSE: Duration = Duration::from_secs(15);

/// Runs for as long as the agent does.
pub(super) async fn run(first: Shared) {
    let regions = regions::file(&first.borrow().layout);
    loop {
        sleep(INTERVAL).await;
        if !regions.exists() || !first.borrow().has_control_process() || !first.borrow().is_coordinator() {
            continue;
        }
        for agent in all(&first) {
            let layout = agent.borrow().layout.clone();
            if let Err(error) = serve(layout.clone()).await {
                tracing::warn!(cluster = layout.name(), "surplus.clone: {error:#}");
                sleep(RETRY_PAUSE).await;
            }
        }
    }
}

async fn serve(layout: Layout) -> Result<()> {
    let request = global::load(&layout)?.and_then(|record| record.surplus_request);
    match request.is_some_and(|request| !request.is_fulfilled) {
        true => super::blocking::run(move || operations::keep_surplus(&layout)).await,
        false => Ok(()),
    }
}
