//! Renews this host's certificates, and takes its part in a rotation of the certificate authority.

use std::time::{Duration, SystemTime};

use anyhow::Result;
use cluster_records::authority;
use cluster_records::hosts::Hosts;
use cluster_records::layout::Layout;

use super::state::Shared;

const INTERVAL: Duration = Duration::from_secs(1);

/// Runs for as long as the agent does. A lasting failure is logged once.
pub(super) async fn run(first: Shared) {
    let mut last_failure = None;
    loop {
        let (layout, has_store) = (first.borrow().layout.clone(), first.borrow().has_control_process());
        let failure = maintain(layout, has_store)
            .await
            .err()
            .map(|error| format!("{error:#}"));
        if let Some(reason) = failure.as_ref().filter(|_| failure != last_failure) {
            tracing::warn!("certificates.maintain: {reason}");
        }
        last_failure = failure;
        tokio::time::sleep(INTERVAL).await;
    }
}

async fn maintain(layout: Layout, has_store: bool) -> Result<()> {
    let Some(hosts) = Hosts::load(&layout)? else {
        return Ok(());
    };
    let work = move || {
        authority::renew(&layout, &hosts.own, SystemTime::now())?;
        if has_store {
            authority::synchronize(&layout, &hosts.own, &layout.store()?.recent())?;
        }
        Ok(())
    };
    tokio::task::spawn_blocking(work).await?
}
