//! Discards the volumes that a cluster's writers no longer need. The writers themselves change their group.

use anyhow::Result;
use cluster_records::layout::{Stage, WriterMode};
use cluster_records::writer_slots;

use super::state::Shared;

/// Returns whether a backtrack is pending, which may need an abandoned volume. Of a removed cluster, all volumes are discarded.
pub(super) async fn collect(agent: &Shared) -> Result<bool> {
    let (layout, cluster) = (agent.borrow().layout.clone(), agent.borrow().cluster.clone());
    if cluster.writers == WriterMode::Single {
        return Ok(false);
    }
    // In this order: the group has a slot before the slot exists.
    let slots = writer_slots::additional(&layout).await?;
    let group = match cluster.stage() {
        Stage::Removed => None,
        _ => writer_slots::group(&layout, &cluster).await?,
    };
    for slot in slots
        .into_iter()
        .filter(|slot| group.as_ref().is_none_or(|group| !group.needs(*slot)))
    {
        writer_slots::layout_of(&layout, slot)
            .control()
            .remove_cluster()
            .await?;
        tracing::info!(
            cluster = layout.name(),
            slot = slot.0,
            "volume.discard: its writer no longer needs it"
        );
    }
    if group.is_none() && cluster.stage() == Stage::Ready {
        agent.borrow_mut().change(|cluster| {
            cluster.writers = WriterMode::Single;
            Ok(())
        })?;
    }
    Ok(group.is_some_and(|group| group.backtrack.is_some()))
}
