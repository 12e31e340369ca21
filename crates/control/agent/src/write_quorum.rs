//! Checks that a new writer could open the volume, before an instance that serves reads is given up for it.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use tokio::task::JoinSet;
use volume::VolumeDescriptor;
use wire_format::Request;

use cluster_config::asking::{ask_node, credentials, descriptor};
use cluster_config::layout::{Cluster, Layout};

/// How long the control process may be unavailable during a failover.
pub(super) const CONTROL_LIMIT: Duration = Duration::from_secs(5);
pub(super) const CONTROL_HINT: &str =
    "hint:  `borealis start control` starts it, `borealis logs control` shows what is wrong";
/// The pause between two attempts to reach it.
pub(super) const CONTROL_POLL: Duration = Duration::from_millis(20);

/// Succeeds as soon as a write quorum of every protection group has answered, without waiting for the other nodes.
pub(super) async fn require(layout: &Layout) -> Result<()> {
    let Some(descriptor) = read_descriptor(layout).await? else {
        return Ok(());
    };
    let first = Cluster::load(&layout.home())?;
    let (credentials, volume) = (credentials(layout, &first)?, descriptor.volume);
    let mut answers = JoinSet::new();
    for node in &first.storage {
        let (credentials, port) = (credentials.clone(), node.port);
        answers.spawn(async move { ask_node(&credentials, port, &Request::VolumeStatus { volume }).await });
    }
    let mut voting = BTreeSet::new();
    while let Some(answer) = answers.join_next().await {
        let segments = answer?
            .into_iter()
            .filter(|node| node.stopped.is_none())
            .flat_map(|node| node.segments);
        voting.extend(
            segments
                .filter(|status| status.vouches && !status.copying)
                .map(|status| status.segment),
        );
        if descriptor
            .groups
            .iter()
            .all(|group| group.membership().writable(&voting))
        {
            return Ok(());
        }
    }
    let missing = descriptor.listed().filter(|member| !voting.contains(&member.segment));
    let missing: BTreeSet<&str> = missing.map(|member| member.node.as_str()).collect();
    bail!(
        "the volume has no write quorum, so a new writer could not start (unavailable: {})\n\
         hint:  `borealis status` shows the storage nodes; start or replace those first",
        Vec::from_iter(missing).join(", ")
    )
}

async fn read_descriptor(layout: &Layout) -> Result<Option<VolumeDescriptor>> {
    let deadline = Instant::now() + CONTROL_LIMIT;
    loop {
        match descriptor(&layout.control()).await {
            Ok(descriptor) => return Ok(descriptor),
            Err(error) if deadline < Instant::now() => {
                bail!("without the control process no writer can be named: {error:#}\n{CONTROL_HINT}")
            }
            Err(_) => tokio::time::sleep(CONTROL_POLL).await,
        }
    }
}
