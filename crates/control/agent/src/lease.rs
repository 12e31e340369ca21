//! Releases the read lease of a writer that has died on this host, so that its successor need not wait for it to expire.

use anyhow::Result;
use cluster_records::layout::{Cluster, Layout};
use daemon_clients::probe::{ask_node_all, caller};

/// Must be called after the instance's process has died, and before it is restarted. It waits for no storage node.
pub(crate) fn release(layout: &Layout, instance: &str) {
    if let Err(error) = try_release(layout, instance) {
        tracing::warn!(
            instance,
            "lease.release: the next writer waits for it to expire: {error:#}"
        );
    }
}

fn try_release(layout: &Layout, instance: &str) -> Result<()> {
    let Some(request) = compute::lease::revoke(&layout.directory().join("run"), instance)? else {
        return Ok(());
    };
    let caller = caller(layout)?;
    for node in Cluster::load(&layout.home())?.storage {
        let (caller, requests) = (caller.clone(), [request.clone()]);
        tokio::task::spawn_local(async move {
            if let Err(error) = ask_node_all(&caller, &node.name, &requests).await {
                tracing::debug!(node = node.name, %error, "lease.release");
            }
        });
    }
    Ok(())
}
