//! Watches the writers of other hosts, and replaces one that the storage nodes no longer hear, as [`planner::silence`] decides.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, bail};
use cluster_records::layout::{Cluster, InstanceEntry, Layout, Stage};
use cluster_records::{global, hosts};
use compute::status::Quorum;
use daemon_clients::probe::{ask_node_all, caller, descriptor, instance_status};
use planner::reachability::REPORT_INTERVAL;
use planner::silence::{Examination, Verdict, is_suspect, presumed_silence, unheard_for};
use tokio::task::{JoinHandle, JoinSet, spawn_local};
use tokio::time::sleep;
use volume::VolumeDescriptor;
use wire_format::lease::LEASE_TERM;
use wire_format::{Request, Response};

use super::metrics::SILENT_WRITERS;
use super::state::{Agent, Shared, all};
use super::{failover, peers};

/// How often a single host looks whether it has invited another.
const IDLE_INTERVAL: Duration = Duration::from_secs(2);

/// Runs for as long as the agent does. Each cluster is examined by a task of its own.
pub(super) async fn run(first: Shared) {
    let mut examinations = BTreeMap::<String, JoinHandle<()>>::new();
    loop {
        let interval = first.borrow().hosts.as_ref().map_or(IDLE_INTERVAL, |_| REPORT_INTERVAL);
        sleep(interval).await;
        examinations.retain(|_, task| !task.is_finished());
        for agent in all(&first) {
            let (id, suspect) = (
                agent.borrow().cluster.identity.id.clone(),
                agent.borrow().suspect_writer().cloned(),
            );
            if let Some(writer) = suspect {
                examinations
                    .entry(id)
                    .or_insert_with(|| spawn_local(examine(agent, writer)));
            }
        }
    }
}

/// Returns when the writer was replaced, or is no longer suspect.
async fn examine(agent: Shared, writer: InstanceEntry) {
    let (mut examination, mut last_error) = (Examination::default(), None);
    while agent
        .borrow()
        .suspect_writer()
        .is_some_and(|one| one.name == writer.name)
    {
        let pause = replace_if_due(&agent, &writer, &mut examination).await;
        let error = pause.as_ref().err().map(|error| format!("{error:#}"));
        if let Some(error) = error.as_ref().filter(|_| error != last_error) {
            tracing::warn!(
                cluster = agent.borrow().layout.name(),
                writer = writer.name,
                "writer.silent: it is not replaced: {error}"
            );
        }
        last_error = error;
        sleep(pause.unwrap_or(REPORT_INTERVAL)).await;
    }
}

/// Returns the pause before the next attempt. The examination begins again after a survey that fails.
async fn replace_if_due(agent: &Shared, writer: &InstanceEntry, examination: &mut Examination) -> Result<Duration> {
    let (layout, so_far) = (agent.borrow().layout.clone(), std::mem::take(examination));
    let unheard = match descriptor(&layout.control()).await? {
        Some(volume) => survey(agent, &layout, writer, &volume).await?,
        // A receiver that is seeding has no lease, and its successor continues the copy.
        None if global::other_primary(&layout)?.is_some() => agent.borrow().silence_of(hosts::name_of(&writer.host)),
        None => bail!("its volume is being created"),
    };
    *examination = so_far;
    let verdict = {
        let agent = agent.borrow();
        if agent.suspect_writer().is_none_or(|one| one.name != writer.name) {
            return Ok(REPORT_INTERVAL);
        }
        examination.step(
            unheard,
            &agent.placement_for_takeover(),
            agent.own_host(),
            agent.began.elapsed(),
        )
    };
    match verdict {
        Verdict::Wait(pause) => return Ok(pause),
        Verdict::TakeOver(cause) => failover::begin(agent, cause).await?,
    };
    tracing::warn!(
        cluster = layout.name(),
        writer = writer.name,
        ?unheard,
        "writer.silent: it was replaced"
    );
    SILENT_WRITERS.increment();
    Ok(REPORT_INTERVAL)
}

/// For how long no write quorum has heard the writer. It waits for no node once that is a lease term.
async fn survey(
    agent: &Shared,
    layout: &Layout,
    writer: &InstanceEntry,
    volume: &VolumeDescriptor,
) -> Result<Duration> {
    let (group, caller, mut answers) = (&volume.groups[0], caller(layout)?, JoinSet::new());
    for node in Cluster::load(&layout.home())?.storage {
        let is_member = group.all_members().iter().any(|member| member.node == node.name);
        if is_member && hosts::name_of(&node.host) != hosts::name_of(&writer.host) {
            let (caller, requests) = (caller.clone(), [Request::LeaseStatus { volume: volume.volume }]);
            answers.spawn(async move { (ask_node_all(&caller, &node.name, &requests).await, node) });
        }
    }
    let mut silences = BTreeMap::new();
    while unheard_for(group, &silences) < LEASE_TERM
        && let Some(answer) = answers.join_next().await
    {
        let (answer, node) = answer?;
        match answer.as_deref() {
            Ok([Response::LeaseStatus(segments)]) => {
                silences.extend(
                    segments
                        .iter()
                        .map(|one| (one.segment, Duration::from_millis(one.silent_ms))),
                );
            }
            other => {
                tracing::debug!(?other, "writer.silent: a storage node gave no answer");
                let [writer_host, node_host] = [&writer.host, &node.host].map(hosts::name_of);
                let presume = |claims_quorum| {
                    presumed_silence(
                        &agent.borrow().peers.reachability(),
                        writer_host,
                        node_host,
                        claims_quorum,
                        peers::now(),
                    )
                };
                // The writer is asked only if its answer matters, which it never does if its host is lost.
                let presumed = match presume(false) {
                    Some(_) => presume(claims_quorum(layout, writer).await),
                    None => None,
                };
                let members = group
                    .all_members()
                    .into_iter()
                    .filter(|member| member.node == node.name);
                silences.extend(members.filter_map(|member| Some((member.segment, presumed?))));
            }
        }
    }
    Ok(unheard_for(group, &silences))
}

async fn claims_quorum(layout: &Layout, writer: &InstanceEntry) -> bool {
    let status = instance_status(layout, &writer.name).await;
    status.is_ok_and(|status| status.quorum.write == Quorum::Ok)
}

impl Agent {
    /// The writer of another host whose own agent cannot be relied on to replace it.
    fn suspect_writer(&self) -> Option<&InstanceEntry> {
        let writer = self.cluster.writer().filter(|writer| !self.is_local(&writer.host))?;
        let host = hosts::name_of(&writer.host);
        let is_meant_to_run = || {
            let mut daemons = self.remote_daemons().into_iter();
            daemons.any(|(.., listed)| listed.name == writer.name && listed.is_enabled())
        };
        let is_suspect = is_suspect(
            &self.peers.reachability(),
            host,
            self.writer_since.elapsed(),
            is_meant_to_run,
            peers::now(),
        );
        let has_volume = matches!(self.cluster.stage(), Stage::Newborn | Stage::Ready);
        let may_act = has_volume && self.has_settings && !self.going_down;
        (is_suspect && may_act).then_some(writer)
    }
}
