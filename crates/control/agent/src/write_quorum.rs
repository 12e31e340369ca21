//! Asks the storage nodes on behalf of the planner's [`QuorumSurvey`].

use std::collections::BTreeSet;
use std::time::Instant;

use anyhow::Result;
use cluster_records::layout::{Cluster, Layout};
use compute::fleet::storage_node;
use daemon_clients::probe::{ask_node, caller, descriptor, volumes};
use planner::failover::{STORE_RETRY_PAUSE, STORE_TIMEOUT};
use planner::{Desired, QuorumSurvey, Refusal};
use tokio::task::JoinSet;
use units::SegmentId;
use volume::rescue::can_recover;
use wire_format::Request;
use wire_format::message::NodeStatus;

use super::planning::explain;

/// Fails unless a new writer could recover the cluster's volume.
pub(super) async fn require(layout: &Layout) -> Result<()> {
    Ok(confirm(layout).await?.map_err(explain)?)
}

/// Whether a new writer could recover the cluster's volume. A volume that does not exist yet needs no quorum.
pub(super) async fn confirm(layout: &Layout) -> Result<Result<(), Refusal>> {
    let volume = match read_store(async || descriptor(&layout.control()).await).await {
        Ok(Some(volume)) => volume,
        other => return Ok(other.map(drop)),
    };
    let host = Cluster::load(&layout.home())?;
    let nodes = host.storage.iter().map(|node| node.name.clone());
    let request = Request::VolumeStatus { volume: volume.volume };
    conduct(layout, &host, &mut QuorumSurvey::new(&[volume], nodes), request).await
}

/// Like [`confirm`], for a writer that was lost with its host. Only a writer changes members, so it is enough that its successor
/// could regain the write quorum: by undoing a membership change, or by rebuilding the segments of nodes that were given up.
pub(super) async fn confirm_recoverable(layout: &Layout) -> Result<Result<(), Refusal>> {
    let volume = match read_store(async || descriptor(&layout.control()).await).await {
        Ok(Some(volume)) => volume,
        other => return Ok(other.map(drop)),
    };
    let mut undone = volume.clone();
    undone.groups.iter_mut().for_each(|group| group.joining = None);
    let host = Cluster::load(&layout.home())?;
    let mut survey = QuorumSurvey::new(&[undone], host.storage.iter().map(|node| node.name.clone()));
    let request = Request::VolumeStatus { volume: volume.volume };
    let Err(refusal) = conduct(layout, &host, &mut survey, request).await? else {
        return Ok(Ok(()));
    };
    let roster = read_store(async || Ok(layout.control().storage().await?)).await;
    Ok(roster.and_then(|roster| {
        let nodes = Vec::from_iter(roster.nodes.iter().filter_map(storage_node));
        can_recover(&volume, &nodes, survey.voting())
            .then_some(())
            .ok_or(refusal)
    }))
}

/// Fails unless the volumes of all clusters keep their write quorums without this storage node.
pub(super) async fn require_without(layout: &Layout, desired: &Desired, node: &str) -> Result<()> {
    let volumes = read_store(async || volumes(layout).await).await.map_err(explain)?;
    let host = Cluster::load(&layout.home())?;
    // Only the status of a single volume says whether the node lacks its keys.
    for (_, volume) in volumes {
        let request = Request::VolumeStatus { volume: volume.volume };
        let mut survey = planner::restart::survey_without(desired, &[volume], node);
        conduct(layout, &host, &mut survey, request).await?.map_err(explain)?;
    }
    Ok(())
}

/// Asks all nodes at once, and returns as soon as the survey has a verdict.
async fn conduct(
    layout: &Layout,
    host: &Cluster,
    survey: &mut QuorumSurvey,
    request: Request,
) -> Result<Result<(), Refusal>> {
    let caller = caller(layout)?;
    let mut answers = JoinSet::new();
    for name in Vec::from_iter(survey.pending().map(str::to_owned)) {
        if !host.storage.iter().any(|node| node.name == name) {
            // The node was removed meanwhile.
            survey.note_answer(&name, None);
            continue;
        }
        let (caller, request) = (caller.clone(), request.clone());
        answers.spawn(async move { (name.clone(), ask_node(&caller, &name, &request).await) });
    }
    loop {
        if let Some(verdict) = survey.verdict() {
            return Ok(verdict);
        }
        let (name, answer) = answers.join_next().await.expect("an answer is outstanding")?;
        let status = answer.inspect_err(|error| tracing::warn!(name, %error, "quorum.survey"));
        survey.note_answer(&name, status.ok().map(voting_segments));
    }
}

fn voting_segments(node: NodeStatus) -> BTreeSet<SegmentId> {
    let segments = node.segments.iter().filter(|_| node.stopped.is_none());
    let voting = segments.filter(|status| status.vouches && !status.copying);
    voting.map(|status| status.segment).collect()
}

/// Retries while the control process restarts.
async fn read_store<T>(read: impl AsyncFn() -> Result<T>) -> Result<T, Refusal> {
    let deadline = Instant::now() + STORE_TIMEOUT;
    loop {
        match read().await {
            Ok(value) => return Ok(value),
            Err(error) if deadline < Instant::now() => return Err(Refusal::StoreUnavailable(format!("{error:#}"))),
            Err(_) => tokio::time::sleep(STORE_RETRY_PAUSE).await,
        }
    }
}
