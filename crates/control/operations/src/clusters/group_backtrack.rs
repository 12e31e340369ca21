//! The backtrack of a cluster with several writers. The request is in their group's record, and any of them carries it out.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use cluster_records::layout::{Cluster, Layout};
use cluster_records::writer_slots::{self, Conflict, Group, Point};
use compute::status::{InstanceState, InstanceStatus};
use control_api::{error, fail, require};
use daemon_clients::probe::instance_status;
use daemon_clients::wait::Wait;

use super::timelines::ForkPoint;

/// How long the job waits for the writers. The request stays in force after that.
const TIMEOUT: Duration = Duration::from_secs(90);
/// How long it waits for the other writers once one is available.
const OTHERS_TIMEOUT: Duration = Duration::from_secs(30);

/// Records the request of the job with this `id`, unless an earlier attempt has. A resumed job makes no new one.
pub(super) async fn request(
    layout: &Layout,
    cluster: &Cluster,
    id: &str,
    to: &ForkPoint,
    is_first_owner: bool,
) -> Result<()> {
    if group(layout, cluster).await?.backtrack_job.as_deref() == Some(id) {
        return Ok(());
    }
    require!(is_first_owner, Cancelled, "the backtrack was interrupted before it was requested, and nothing has changed";
        "run it again");
    let to = Point {
        volume: to.volume.clone(),
        epoch: to.epoch,
        lsn: to.lsn,
    };
    match writer_slots::update(layout, cluster, |group| group.request_backtrack(id, to.clone())).await {
        Err(error) if error.is::<Conflict>() => {
            fail!(Busy, "another backtrack is under way"; "try again when it has ended")
        }
        recorded => recorded
            .map(drop)
            .context(error!(Unavailable, "it is not known whether the backtrack is recorded";
            "`borealis backtrack --list` shows it")),
    }
}

/// Waits until these writers serve the new state. Returns the status of one that does, or that fails to start.
pub(super) async fn wait(layout: &Layout, cluster: &Cluster, writers: &[String]) -> Result<InstanceStatus> {
    let working = if cluster.is_stopped {
        InstanceState::Stopped
    } else {
        InstanceState::Available
    };
    let (wait, mut first_at) = (Wait::up_to(TIMEOUT).with_costly_probes(), None);
    while wait.pause_async().await {
        let group = group(layout, cluster).await?;
        if let Some(refusal) = group.refusal {
            fail!(Unavailable, "{refusal}"; "the cluster goes on where it was; `borealis status` shows which storage nodes answer");
        }
        let mut settled = Vec::new();
        for name in writers.iter().filter(|_| group.backtrack.is_none()) {
            let status = instance_status(layout, name).await.unwrap_or_default();
            let is_current = status.epoch.and_then(|epoch| group.slot_of(epoch)).is_some();
            settled.extend((is_current && (status.state == working || status.failure.is_some())).then_some(status));
        }
        let is_complete = settled.len() == writers.len();
        if let Some(status) = settled.into_iter().min_by_key(|status| status.epoch)
            && (is_complete
                || status.failure.is_some()
                || OTHERS_TIMEOUT < first_at.get_or_insert_with(Instant::now).elapsed())
        {
            return Ok(status);
        }
    }
    fail!(Timeout, "no writer serves the backtracked state yet"; "they keep trying; `borealis status` shows what is missing")
}

async fn group(layout: &Layout, cluster: &Cluster) -> Result<Group> {
    Ok(writer_slots::group(layout, cluster).await?.unwrap_or_default())
}
