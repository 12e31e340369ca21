//! Which of a cluster's volumes the backup reads. With several writers, it follows the one that has served longest.

use anyhow::{Result, bail, ensure};
use archive::Left;
use cluster_records::layout::{Cluster, Layout};
use cluster_records::{global, writer_slots};
use compute::async_commits::NOT_DURABLE;
use compute::pin::Pin;
use compute::status::InstanceState;
use daemon_clients::auto_pause::is_instance_paused;
use daemon_clients::probe::instance_status;
use daemon_clients::writers::Source;
use metadata_store::message::{AbandonedVolume, Histories};
use units::{Lsn, VolumeId};
use volume::VolumeDescriptor;

/// The layout whose volume is read next. Every commit that was acknowledged by now lies at or below the LSN, if a writer tells it.
pub(super) async fn choose(layout: &Layout) -> Result<(Layout, Option<Lsn>)> {
    let cluster = Cluster::load(layout)?;
    if cluster.writer().is_none() && !cluster.has_several_writers() {
        return Ok((layout.clone(), None));
    }
    let source = Source::of(layout, &cluster).await?;
    source.catch_up().await?;
    let acknowledged = acknowledged(layout, &source.name).await;
    ensure!(
        acknowledged.is_some() || !source.has_peers(),
        "{} has stopped answering",
        source.name
    );
    Ok((source.layout, acknowledged))
}

async fn acknowledged(layout: &Layout, writer: &str) -> Option<Lsn> {
    // A pin would make a paused writer contact its segments again. Without commits, its status is just as recent.
    if is_instance_paused(layout, writer)
        && let Ok(status) = instance_status(layout, writer).await
        && status.state == InstanceState::Stopped
        && let Some(durable) = status.durable_lsn.and_then(|lsn| lsn.parse().ok())
    {
        return Some(durable);
    }
    match Pin::take(&layout.feed_socket(writer)).await {
        Ok(pin) => Some(pin.durable),
        // The backup continues with what is durable, but must not claim to be complete up to now.
        Err(error) => (error.kind() == NOT_DURABLE).then_some(Lsn::MAX),
    }
}

/// The volumes that backtracks have left, oldest first.
pub(super) async fn left(layout: &Layout) -> Result<Vec<Left>> {
    let left = |left: &AbandonedVolume| {
        Ok(Left {
            volume: VolumeDescriptor::parse(&left.descriptor)?.volume,
            end: Lsn::from_raw(left.leaving.end),
            next_from: Lsn::from_raw(left.leaving.to),
        })
    };
    abandoned(layout).await?.iter().map(left).collect()
}

/// See [`archive::Source::is_parallel_since`].
pub(super) async fn is_parallel_since(layout: &Layout, at_us: u64) -> Result<bool> {
    Ok(Cluster::load(layout)?.has_several_writers()
        && abandoned(layout).await?.iter().all(|left| left.leaving.at_us < at_us))
}

/// A present or an abandoned volume.
pub(super) async fn descriptor_of(layout: &Layout, volume: VolumeId) -> Result<VolumeDescriptor> {
    for slot in writer_slots::layouts(layout, &Cluster::load(layout)?).await? {
        let Histories { present, left, .. } = slot.control().histories().await?;
        for text in present
            .descriptor
            .into_iter()
            .chain(left.into_iter().map(|left| left.descriptor))
        {
            let descriptor = VolumeDescriptor::parse(&text)?;
            if descriptor.volume == volume {
                return Ok(descriptor);
            }
        }
    }
    bail!("the timeline that a backtrack abandoned is no longer kept")
}

/// Only a region's superseded volume has log that its successor lacks.
async fn abandoned(layout: &Layout) -> Result<Vec<AbandonedVolume>> {
    let mut left = layout.control().histories().await?.left;
    left.retain(|left| !left.leaving.is_superseded || global::file(layout).exists());
    Ok(left)
}
