//! What nobody needs any more goes: clusters whose removal broke off, volumes that were left a window ago, the segments of
//! discarded volumes, and the credentials of restores that have everything.
//!
//! Invariant: the agent has a segment removed only if the metadata store calls its volume discarded.
//! With several hosts, each removes its own folders, and the coordinator does the rest.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::Result;
use compute::fleet::is_short_of_room;
use compute::system::now_us;
use control_api::clusters::Event;
use metadata_store::message::AbandonedVolume;
use units::Epoch;
use volume::VolumeDescriptor;
use wire_format::{Request, Response};

use super::auto_pause::Rounds;
use super::clusters::finish_removal;
use super::state::{Agent, Shared, all};
use super::{blocking, rendering};
use backup_service::sources;
use cluster_config::desired::shared::Watcher;
use cluster_records::files::remove_file;
use cluster_records::layout::{Cluster, Layout, Stage};
use cluster_records::previous_volumes::is_previous;
use daemon_clients::probe::{ask_node, ask_node_all, caller};

const PAUSE: Duration = Duration::from_secs(2);
/// How long a discarded volume is remembered at least: a fork that was given up may still have questions on their way.
const REMEMBERED_FOR: Duration = Duration::from_secs(120);
/// How far the clock of another host is assumed to differ at most.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(3600);
/// A superseded volume stays this long, so that the readers can move to its successor,
const SUPERSEDED_AGE_MIN: Duration = Duration::from_secs(10);
/// and this long while the backup may still need the end of its log.
const SUPERSEDED_AGE_MAX: Duration = Duration::from_secs(600);

/// When this agent first saw each abandoned volume of a cluster, by the volume's number.
type FirstSeen = BTreeMap<u64, Instant>;

/// Runs for as long as the agent does.
pub(super) async fn run(first: Shared) {
    let (mut seen_at, mut rounds) = (BTreeMap::new(), Rounds::default());
    let mut abandoned = BTreeMap::<Option<String>, FirstSeen>::new();
    loop {
        tokio::time::sleep(PAUSE).await;
        // `status` reports a control process that is unavailable.
        if !first.borrow().has_control_process() {
            continue;
        }
        let (is_coordinator, mut previous) = (first.borrow().is_coordinator(), std::mem::take(&mut abandoned));
        // Abandoned volumes give way as soon as a disk is nearly full.
        let has_abandoned = |agent: &Agent| previous.get(&agent.layout.key()).is_none_or(|seen| !seen.is_empty());
        for agent in rounds.begin_including(&first, has_abandoned) {
            let (layout, stage) = (agent.borrow().layout.clone(), agent.borrow().cluster.stage());
            let collected = match stage {
                Stage::Removed if !agent.borrow().cluster.exists() => Ok(()),
                Stage::Removed => finish_removal(&first, &agent).await,
                Stage::Ready if is_coordinator => {
                    let seen = previous.remove(&layout.key()).unwrap_or_default();
                    let seen = abandoned.entry(layout.key()).or_insert(seen);
                    match super::writers::collect(&agent).await {
                        Ok(false) => discard_left(&layout, seen).await,
                        is_backtracking => is_backtracking.map(drop),
                    }
                }
                Stage::Ready | Stage::Unfinished | Stage::Newborn => Ok(()),
            };
            collected.unwrap_or_else(|error| tracing::warn!(cluster = layout.name(), "cluster.collect: {error:#}"));
        }
        if !is_coordinator {
            continue;
        }
        rounds.carry_over(previous, &mut abandoned);
        let (layout, cluster) = (first.borrow().layout.clone(), first.borrow().cluster.clone());
        let removed = remove_discarded(&layout, &cluster, &mut seen_at).await;
        removed.unwrap_or_else(|error| tracing::warn!("volume.collect: {error:#}"));
        let removed = remove_ways(&first, &layout).await;
        removed.unwrap_or_else(|error| tracing::warn!("restore.collect: {error:#}"));
    }
}

/// In this order: a restore has its way before its layers, and those before its cluster is finished.
async fn remove_ways(first: &Shared, layout: &Layout) -> Result<()> {
    let files = sources::files(layout)?;
    if files.is_empty() || has_unfinished_cluster(first).await? {
        return Ok(());
    }
    let caller = caller(layout)?;
    let cluster = first.borrow().cluster.clone();
    for node in &cluster.storage {
        let status = ask_node(&caller, &node.name, &Request::Status).await;
        if !status.is_ok_and(|status| status.segments.iter().all(|segment| segment.unfetched_bytes == 0)) {
            return Ok(());
        }
    }
    files.iter().try_for_each(|file| remove_file(file))
}

/// With several hosts this host's files may be behind, so the store is asked, and the list of storage nodes is brought up to date.
async fn has_unfinished_cluster(first: &Shared) -> Result<bool> {
    if first.borrow().hosts.is_none() {
        return Ok(all(first)
            .iter()
            .any(|agent| agent.borrow().cluster.stage() == Stage::Unfinished));
    }
    let store = first.borrow().layout.store()?;
    let view = blocking::run(move || Watcher::default().read(&store)).await?;
    rendering::refresh(first).await?;
    let mut additional = view.clusters.values().filter_map(|desired| desired.additional());
    Ok(additional.any(|cluster| cluster.stage == Stage::Unfinished))
}

/// Discards the oldest volume that the cluster has left, if that was a window ago or a disk is nearly full.
async fn discard_left(layout: &Layout, seen: &mut FirstSeen) -> Result<()> {
    let control = layout.control();
    let histories = control.histories().await?;
    let first_seen = |number| (number, seen.get(&number).copied().unwrap_or_else(Instant::now));
    *seen = histories.left.iter().map(|left| first_seen(left.number)).collect();
    let (superseded, backtracked): (Vec<_>, Vec<_>) =
        histories.left.iter().partition(|left| left.leaving.is_superseded);
    if let Some(oldest) = superseded.first() {
        discard_superseded(layout, oldest, seen[&oldest.number].elapsed()).await?;
    }
    let (Some(first), Some(present)) = (backtracked.first(), &histories.present.descriptor) else {
        return Ok(());
    };
    let present = VolumeDescriptor::parse(present)?;
    let Some(oldest) = backtracked.iter().find(|left| !is_previous(&left.leaving, &present)) else {
        return discard_previous(layout, first, &present).await;
    };
    let kept_until_us = oldest.leaving.at_us + 1_000_000 * present.retention_seconds;
    let overdue = now_us()
        .unsigned_abs()
        .checked_sub(kept_until_us)
        .map(Duration::from_micros);
    let is_expired = match layout.hosts_file().try_exists()? {
        // Another host's clock may have dated the backtrack.
        true => present.retention_seconds <= seen[&oldest.number].elapsed().as_secs() || Some(CLOCK_SKEW_MAX) < overdue,
        false => overdue.is_some(),
    };
    if is_expired || is_short_of_room(&control.storage().await?.nodes, &present) {
        control.discard_left(oldest.number).await?;
        tracing::warn!(
            cluster = layout.name(),
            is_expired,
            "volume.discard: a history that a backtrack left is not kept any more"
        );
    }
    Ok(())
}

/// A volume from before an upgrade does not expire, but it is not worth a full disk.
async fn discard_previous(layout: &Layout, left: &AbandonedVolume, present: &VolumeDescriptor) -> Result<()> {
    let control = layout.control();
    if !is_short_of_room(&control.storage().await?.nodes, present) {
        return Ok(());
    }
    control.discard_left(left.number).await?;
    let message = "the oldest volume from before an upgrade is discarded, because a storage node's disk is nearly full";
    let (store, event) = (
        layout.store()?,
        Event::now(layout.name(), "upgrade-volume-discarded", message),
    );
    blocking::run(move || cluster_records::events::record(&store, &event)).await
}

/// Discards a volume that a secondary region or the first of several writers has replaced, once the backup has continued on a later one.
async fn discard_superseded(layout: &Layout, left: &AbandonedVolume, age: Duration) -> Result<()> {
    let (control, descriptor) = (layout.control(), VolumeDescriptor::parse(&left.descriptor)?);
    let (roster, path) = (control.storage().await?, descriptor.path()?);
    let is_held = roster
        .backup_hold
        .is_some_and(|hold| path.visible_end(Epoch::from_raw(hold.epoch)).is_some());
    // The backup of several writers continues on another writer's volume.
    let kept_for = if is_held && !Cluster::load(layout)?.has_several_writers() {
        SUPERSEDED_AGE_MAX
    } else {
        SUPERSEDED_AGE_MIN
    };
    if kept_for <= age || is_short_of_room(&roster.nodes, &descriptor) {
        control.discard_left(left.number).await?;
        tracing::info!(cluster = layout.name(), volume = %descriptor.volume, is_held, "volume.discard: it was superseded");
    }
    Ok(())
}

/// A discarded volume is forgotten once every node has told that it has nothing of it.
async fn remove_discarded(layout: &Layout, cluster: &Cluster, seen_at: &mut BTreeMap<u64, Instant>) -> Result<()> {
    let control = layout.control();
    let mut volumes = BTreeMap::new();
    for discarded in control.discarded().await? {
        volumes.insert(VolumeDescriptor::parse(&discarded.descriptor)?.volume, discarded.number);
        seen_at.entry(discarded.number).or_insert_with(Instant::now);
    }
    if volumes.is_empty() {
        return Ok(());
    }
    let (caller, mut is_all_gone) = (caller(layout)?, true);
    for node in &cluster.storage {
        let status = ask_node(&caller, &node.name, &Request::Status).await;
        let held = status.iter().flat_map(|status| &status.segments);
        let removals = held
            .filter(|held| volumes.contains_key(&held.volume))
            .map(|held| Request::RemoveSegment {
                segment: held.segment,
                epoch: held.promised,
            });
        let removals: Vec<Request> = removals.collect();
        is_all_gone &= status.is_ok() && removals.is_empty();
        if !removals.is_empty() {
            let answers = ask_node_all(&caller, &node.name, &removals).await.unwrap_or_default();
            let removed = answers
                .iter()
                .filter(|answer| **answer == Response::SegmentRemoved)
                .count();
            tracing::info!(node = node.name, removed, asked = removals.len(), "volume.collect");
        }
    }
    for number in volumes.into_values().filter(|_| is_all_gone) {
        if REMEMBERED_FOR <= seen_at[&number].elapsed() {
            control.forget_discarded(number).await?;
            seen_at.remove(&number);
        }
    }
    Ok(())
}
