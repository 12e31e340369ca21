//! The requests of a rolling upgrade, one of which ends this agent in favour of a new one.

use std::time::Duration;

use anyhow::Result;
use cluster_records::upgrade::UpgradeRequest;
use control_api::require;
use operations::upgrade::Inventory;
use tokio::sync::Notify;

use super::state::{Shared, all};

/// The time for the reply to leave before the agent stops serving.
const REPLY_DELAY: Duration = Duration::from_millis(50);

static REPLACEMENT: Notify = Notify::const_new();

pub(super) async fn carry_out(first: &Shared, request: UpgradeRequest) -> Result<Inventory> {
    let (home, is_install) = (first.borrow().layout.home(), matches!(request, UpgradeRequest::Install));
    let inventory = super::blocking::run(move || operations::upgrade::serve(&home, request)).await?;
    if is_install {
        let is_busy = |agent: &Shared| {
            let agent = agent.borrow();
            agent.failing_over || agent.switching || agent.going_down
        };
        require!(!all(first).iter().any(is_busy), Busy, "a cluster is failing over, starting or stopping"; "try again");
        REPLACEMENT.notify_one();
    }
    Ok(inventory)
}

/// Completes when this agent has to make way for the staged program.
pub(super) async fn replacement_requested() {
    REPLACEMENT.notified().await;
    tracing::info!("agent.replace");
    tokio::time::sleep(REPLY_DELAY).await;
}
