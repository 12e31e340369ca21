//! Replaces and drains storage nodes.
//!
//! The metadata store keeps a node's desired state, and the writers move its segments whether or not the caller waits.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use cluster_records::layout::{Layout, StorageEntry};
use compute::status::ChangeStatus;
use control_api::storage::{
    DrainStorageNode, KeepStorageNode, Relocation, RelocationState, ReplaceStorageNode, StorageNode,
};
use control_api::{Plan, fail, require};
use daemon_clients::wait::Wait;
use daemon_clients::{daemon, probe};
use metadata_store::message::DesiredNodeState;
use units::SegmentId;
use volume::placement::has_other_node;
use wire_format::Request;

use super::nodes::{control_unavailable, describe, find, roster, segments};
use crate::context::{Change, Context, block_on};

/// How long a relocation may show no progress before the operation reports that.
const IDLE_REPORT_DELAY: Duration = Duration::from_secs(10);
/// How long a writer may find no node for a segment before the operation fails. It polls every node once a second.
const SPARE_TIMEOUT: Duration = Duration::from_secs(5);
const MIB: u64 = 1 << 20;

impl Change for ReplaceStorageNode {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let name = &running_node(context, &self.name)?.name;
        let held = block_on(segments_to_replace(context, name))?;
        let count = held.iter().map(|(_, segments)| segments.len()).sum();
        Ok(Plan::new(format!("rebuild {} of {name}", segments(count))))
    }

    fn apply(self, context: &Context<'_>) -> Result<Relocation> {
        let node = running_node(context, &self.name)?;
        let state = block_on(replace(context, &node, self.waits))?;
        Ok(Relocation { name: self.name, state })
    }
}

impl Change for DrainStorageNode {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let name = &running_node(context, &self.name)?.name;
        block_on(require_registered(context.home, name))?;
        let count = probe::copies_count(&block_on(probe::kept_volumes(context.home))?, name);
        let segments = segments(count);
        Ok(Plan::new(format!(
            "move {segments} away from {name}, and assign it no others"
        )))
    }

    fn apply(self, context: &Context<'_>) -> Result<Relocation> {
        let node = running_node(context, &self.name)?;
        let state = block_on(drain(context, &node, self.waits))?;
        Ok(Relocation { name: self.name, state })
    }
}

impl Change for KeepStorageNode {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        find(&context.host()?, &self.name)?;
        block_on(require_registered(context.home, &self.name))?;
        Ok(Plan::new(format!(
            "cancel any replacement or draining of {}",
            self.name
        )))
    }

    fn apply(self, context: &Context<'_>) -> Result<StorageNode> {
        let node = describe(find(&context.host()?, &self.name)?);
        block_on(async {
            set_desired_state(context.home, &node.name, DesiredNodeState::Keep).await?;
            for (layout, _) in probe::volumes(context.home).await? {
                if !layout.is_home() {
                    set_desired_state(&layout, &node.name, DesiredNodeState::Keep).await?;
                }
            }
            Ok(())
        })?;
        Ok(node)
    }
}

/// The storage node of this name, on a host that is running.
fn running_node(context: &Context<'_>, name: &str) -> Result<StorageEntry> {
    let node = find(&context.host()?, name)?.clone();
    daemon::list(context.home)?;
    Ok(node)
}

async fn require_registered(layout: &Layout, name: &str) -> Result<()> {
    require!(roster(layout).await?.nodes.iter().any(|node| node.name == name),
        InvalidState, "{name} has never registered with the control process"; "`borealis start {name}` starts it");
    Ok(())
}

async fn set_desired_state(layout: &Layout, name: &str, state: DesiredNodeState) -> Result<()> {
    require_registered(layout, name).await?;
    let stored = layout.control().wish(name.to_owned(), state).await;
    stored.with_context(control_unavailable)
}

/// The clusters that have segments to replace on a node, each with the identifiers of those segments.
///
/// A node that has returned with an empty disk may have received segments since. It keeps those that no other node could take.
async fn segments_to_replace(context: &Context<'_>, name: &str) -> Result<Vec<(Layout, BTreeSet<String>)>> {
    let volumes = probe::volumes(context.home).await.with_context(control_unavailable)?;
    require!(!volumes.is_empty(), InvalidState, "there is no volume yet"; "try again when `borealis status` shows one");
    // The node is asked second, so that a segment that is created in between does not seem to be missing.
    let stored = stored_segments(context, name).await?;
    let mut listed = volumes.iter().flat_map(|(_, volume)| volume.listed());
    let has_lost_segments = listed.any(|member| member.node == name && !stored.contains_key(&member.segment));
    let nodes = Vec::from_iter(
        roster(context.home)
            .await?
            .nodes
            .iter()
            .filter_map(compute::fleet::storage_node),
    );
    let (mut replaced, mut kept_count) = (Vec::new(), 0);
    for (layout, volume) in &volumes {
        let mut leaving = BTreeSet::new();
        for group in &volume.groups {
            for member in group.all_members().iter().filter(|member| member.node == name) {
                let is_intact = stored.get(&member.segment) == Some(&true);
                if has_lost_segments && is_intact && !has_other_node(group, member, &nodes) {
                    kept_count += 1;
                } else {
                    leaving.insert(member.segment.to_string());
                }
            }
        }
        replaced.extend((!leaving.is_empty()).then(|| (layout.clone(), leaving)));
    }
    if 0 < kept_count {
        context.note(format!(
            "{name} keeps {} that it has not lost, because its zone has no spare",
            segments(kept_count)
        ));
    }
    Ok(replaced)
}

/// The segments that a node has, each with whether it is intact. A node that does not answer has none.
async fn stored_segments(context: &Context<'_>, name: &str) -> Result<BTreeMap<SegmentId, bool>> {
    match probe::ask_node(&probe::caller(context.home)?, name, &Request::Status).await {
        Ok(status) => Ok(status.segments.iter().map(|one| (one.segment, one.vouches)).collect()),
        Err(error) => {
            if let Some(fault) = error.fault() {
                context.note(format!("{name} does not answer: {fault}"));
            }
            Ok(BTreeMap::new())
        }
    }
}

async fn replace(context: &Context<'_>, node: &StorageEntry, waits: bool) -> Result<RelocationState> {
    let name = &node.name;
    let held = segments_to_replace(context, name).await?;
    if held.is_empty() {
        return Ok(RelocationState::NotNeeded);
    }
    for (layout, segments) in &held {
        let state = DesiredNodeState::Replace(segments.iter().cloned().collect());
        set_desired_state(layout, name, state).await?;
    }
    if !waits {
        return Ok(RelocationState::InProgress);
    }
    let replaced: BTreeSet<String> = held.into_iter().flat_map(|(_, segments)| segments).collect();
    watch(context, node, async || {
        let mut state = RelocationState::Completed;
        for (layout, held) in probe::copies_of_clusters(context.home, name).await? {
            if !held.is_disjoint(&replaced) {
                let nodes = roster(&layout).await?.nodes;
                if !nodes
                    .iter()
                    .any(|node| node.name == *name && node.wish == DesiredNodeState::Keep)
                {
                    return Ok(RelocationState::InProgress);
                }
                state = RelocationState::Cancelled;
            }
        }
        Ok(state)
    })
    .await
}

async fn drain(context: &Context<'_>, node: &StorageEntry, waits: bool) -> Result<RelocationState> {
    let (home, name) = (context.home, &node.name);
    set_desired_state(home, name, DesiredNodeState::Drain).await?;
    if !waits {
        return Ok(RelocationState::InProgress);
    }
    watch(context, node, async || {
        let volumes = probe::volumes(home).await?;
        Ok(
            match probe::copies_count(volumes.iter().map(|(_, volume)| volume), name) {
                0 => RelocationState::Completed,
                _ => RelocationState::InProgress,
            },
        )
    })
    .await?;
    let mut reported_at = None;
    let wait = Wait::indefinitely().with_costly_probes();
    while let count @ 1.. = probe::copies_count(&probe::kept_volumes(home).await?, name) {
        if reported_at.is_none_or(|at: Instant| IDLE_REPORT_DELAY < at.elapsed()) {
            context.step(format!(
                "  waiting for {} of abandoned timelines; `borealis backtrack --list` shows when those expire",
                segments(count)
            ));
            reported_at = Some(Instant::now());
        }
        wait.pause_async().await;
    }
    Ok(RelocationState::Completed)
}

/// Reports what the writers do with a node's segments, for as long as the relocation is in progress.
async fn watch(
    context: &Context<'_>,
    node: &StorageEntry,
    mut current_state: impl AsyncFnMut() -> Result<RelocationState>,
) -> Result<RelocationState> {
    let StorageEntry { name, zone, .. } = node;
    let (mut reported, mut active_at, mut without_spare_since) = (BTreeSet::new(), Instant::now(), None);
    let wait = Wait::indefinitely().with_costly_probes();
    loop {
        match current_state().await? {
            RelocationState::InProgress => {}
            ended => return Ok(ended),
        }
        let (changes, lacks_spare) = changes_of(context.home, name).await?;
        let mut lines: Vec<String> = changes.iter().map(describe_change).collect();
        if !lines.is_empty() {
            active_at = Instant::now();
        } else if IDLE_REPORT_DELAY < active_at.elapsed() {
            lines
                .push("waiting for the writer, which moves the segments; `borealis status` shows its state".to_owned());
        }
        for line in lines {
            if reported.insert(line.clone()) {
                context.step(format!("  {line}"));
            }
        }
        without_spare_since = lacks_spare.then(|| without_spare_since.unwrap_or_else(Instant::now));
        if without_spare_since.is_some_and(|since| SPARE_TIMEOUT < since.elapsed()) {
            fail!(InvalidState, "no other storage node in zone {zone} can take the segments of {name}";
                "`borealis storage add --zone {zone}` adds one, and the move then continues automatically; `borealis storage \
                 list` shows nodes that are unavailable, drained or full; `borealis storage keep {name}` cancels the move");
        }
        wait.pause_async().await;
    }
}

/// The moves away from a node that the writers report, and whether one of them finds no node to move to.
async fn changes_of(home: &Layout, name: &str) -> Result<(Vec<ChangeStatus>, bool)> {
    let (mut changes, mut lacks_spare) = (Vec::new(), false);
    for (layout, cluster) in home.clusters()? {
        if let Some(writer) = cluster.writer()
            && let Ok(status) = probe::instance_status(&layout, &writer.name).await
        {
            changes.extend(status.changes.into_iter().filter(|change| change.leaving == name));
            lacks_spare |= status.without_spare.iter().any(|node| node == name);
        }
    }
    Ok((changes, lacks_spare))
}

/// The percentage is rounded down to tens, so that a long move reports about ten lines.
fn describe_change(change: &ChangeStatus) -> String {
    let (copied, expected) = (change.copied_bytes, change.copied_bytes_expected);
    let share = match (10 * copied).checked_div(expected) {
        Some(tenths) => format!(", {}% of {} MiB", 10 * tenths.min(10), expected.div_ceil(MIB)),
        None => String::new(),
    };
    let why = change.why.as_ref().map_or(String::new(), |why| format!(" ({why})"));
    format!(
        "group {}, from {} to {}: {}{share}{why}",
        change.group, change.leaving, change.joining, change.activity
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_is_reported_in_steps_of_ten_percent() {
        let line = |copied_bytes, copied_bytes_expected| {
            describe_change(&ChangeStatus {
                group: 3,
                leaving: "storage-3".to_owned(),
                joining: "storage-7".to_owned(),
                activity: "copying".to_owned(),
                copied_bytes,
                copied_bytes_expected,
                why: None,
            })
        };
        assert_eq!(
            line(29 * MIB, 100 * MIB),
            "group 3, from storage-3 to storage-7: copying, 20% of 100 MiB"
        );
        assert_eq!(line(0, 0), "group 3, from storage-3 to storage-7: copying");
    }
}
