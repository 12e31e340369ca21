//! Samples the writers of other hosts, and replaces one that does not serve clients, as [`planner::progress`] decides.

use std::collections::BTreeMap;
use std::time::Duration;

use cluster_records::hosts;
use cluster_records::layout::{InstanceEntry, Stage};
use compute::status::InstanceStatus;
use control_api::clusters::Event;
use daemon_clients::daemon::Listed;
use daemon_clients::probe::instance_status;
use planner::progress::{ANSWER_TIMEOUT, Disk, Sample, Symptom, WriterStatus};
use planner::reachability::REPORT_INTERVAL;
use planner::silence::SUSPECT_AFTER;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::{sleep, timeout};
use units::Lsn;

use super::disk_probe::DiskProbe;
use super::metrics::FAILED_WRITERS;
use super::peers::now;
use super::state::{Agent, Shared, all};
use super::{failover, write_quorum};

/// How often a single host looks whether it has invited another.
const IDLE_INTERVAL: Duration = Duration::from_secs(2);

/// Runs for as long as the agent does. Each sample has a task of its own.
pub(super) async fn run(first: Shared) {
    while first.borrow().host_names().count() < 2 {
        sleep(IDLE_INTERVAL).await;
    }
    let disk = DiskProbe::start(first.borrow().layout.directory().join("run/disk-probe"));
    let mut samples = BTreeMap::<String, JoinHandle<()>>::new();
    loop {
        sleep(REPORT_INTERVAL).await;
        first.borrow().peers.observe_own_host(disk.state());
        samples.retain(|_, task| !task.is_finished());
        for agent in all(&first) {
            let id = agent.borrow().cluster.identity.id.clone();
            samples.entry(id).or_insert_with(|| spawn_local(examine(agent)));
        }
    }
}

pub(super) fn writer_status(status: &InstanceStatus) -> WriterStatus {
    let durable = status.durable_lsn.as_ref().and_then(|lsn| lsn.parse().ok());
    WriterStatus {
        is_available: status.accepts_clients(),
        stalled_for: Duration::from_millis(status.stalled_ms),
        // A receiver starts no server.
        failed_starts_count: if status.is_receiver {
            0
        } else {
            status.failed_starts_count
        },
        durable: durable.map_or(0, Lsn::raw),
    }
}

async fn examine(agent: Shared) {
    let suspect = agent.borrow().troubled_writer().map(|(writer, _)| writer.name.clone());
    let Some(writer) = suspect else {
        let agent = &mut *agent.borrow_mut();
        let own = agent.is_own_writer_troubled().then_some(Symptom::Stalled);
        return agent.writer_watch.record(own, own.is_none(), now());
    };
    let layout = agent.borrow().layout.clone();
    let answer = timeout(ANSWER_TIMEOUT, instance_status(&layout, &writer)).await;
    let status = answer.ok().and_then(Result::ok).as_ref().map(writer_status);
    // A report that has arrived meanwhile may have ended the suspicion.
    let sample = agent
        .borrow()
        .troubled_writer()
        .map(|(_, sample)| Sample { status, ..sample });
    let symptom = sample.and_then(|sample| agent.borrow_mut().writer_watch.diagnose(sample));
    let lacks_quorum = symptom.is_some_and(Symptom::may_follow_writer) && write_quorum::require(&layout).await.is_err();
    let verdict = {
        let agent = &mut *agent.borrow_mut();
        if agent.last_writer().as_ref() != Some(&writer) {
            return;
        }
        let could_do_better = !lacks_quorum && agent.peers.own().disk == Disk::Working;
        agent.writer_watch.record(symptom, could_do_better, now());
        agent.writer_watch.verdict(
            &agent.placement_for_takeover(),
            agent.own_host(),
            agent.seconders_count(),
        )
    };
    let Some((symptom, cause)) = verdict else { return };
    if let Err(error) = failover::begin(&agent, cause).await {
        tracing::warn!(cluster = layout.name(), writer, %symptom, "writer.failed: it is not replaced: {error:#}");
        return sleep(ANSWER_TIMEOUT).await;
    }
    let message = format!("{writer} was replaced, because {symptom}");
    tracing::warn!(cluster = layout.name(), "writer.failed: {message}");
    FAILED_WRITERS.increment();
    let agent = &mut *agent.borrow_mut();
    agent.writer_watch.note_new_writer(Some(symptom));
    agent
        .unrecorded
        .push_back(Event::now(layout.name(), "writer-failed", message));
}

impl Agent {
    /// Whether the other hosts should examine this host's writer.
    pub(crate) fn is_own_writer_troubled(&self) -> bool {
        let is_failing = |name: &str| {
            self.component(name)
                .is_some_and(|one| one.is_failing(self.began.elapsed()))
        };
        let own = self.cluster.writer().filter(|writer| self.is_local(&writer.host));
        own.is_some_and(|writer| self.own_writer.is_troubled() || is_failing(&writer.name) || is_failing("proxy"))
    }

    /// Whether a host should not get this cluster's writer.
    pub(crate) fn avoids(&self, host: &str) -> bool {
        if host == self.own_host() {
            return self.peers.own().probation.is_running(now());
        }
        let is_on_probation = self.peers.read(host, |report| Some(report.condition.is_avoided));
        let has_writer = self
            .cluster
            .writer()
            .is_some_and(|writer| hosts::name_of(&writer.host) == host);
        is_on_probation == Some(true) || (has_writer && self.writer_watch.suspicion().is_some())
    }

    /// The writer of another host if there is a reason to ask it, and what the reports say about it.
    fn troubled_writer(&self) -> Option<(&InstanceEntry, Sample)> {
        let writer = self.cluster.writer().filter(|writer| !self.is_local(&writer.host))?;
        let (host, id) = (hosts::name_of(&writer.host), &self.cluster.identity.id);
        let may_act = self.has_settings && !self.going_down && !self.cluster.has_several_writers();
        if !may_act || self.cluster.stage() != Stage::Ready || self.cluster.is_stopped {
            return None;
        }
        let mut sample = Sample {
            is_agent_silent: SUSPECT_AFTER <= self.silence_of(host),
            is_one_way: self.peers.reachability().is_one_way(host, now()),
            ..Sample::default()
        };
        let is_suspect = self.peers.read(host, |report| {
            let daemon = |name: &str| report.daemons.get(id)?.iter().find(|one| one.name == name);
            let is_failing = |daemon: &Listed| daemon.failing && daemon.is_enabled();
            if !sample.is_agent_silent {
                sample.disk = report.disk;
                sample.is_failing = daemon(&writer.name).is_some_and(is_failing);
                sample.is_proxy_failing = daemon("proxy").is_some_and(|proxy| is_failing(proxy) && proxy.pid.is_none());
            }
            let has_fault = sample.is_agent_silent || sample.is_one_way || sample.disk != Disk::Working;
            Some(daemon(&writer.name).is_none_or(Listed::is_enabled) && (has_fault || report.troubled.contains(id)))
        });
        is_suspect.unwrap_or(sample.is_agent_silent).then_some((writer, sample))
    }

    /// The other hosts that reach this one, and find the writer unreachable.
    fn seconders_count(&self) -> usize {
        let Some(writer) = self.cluster.writer() else { return 0 };
        let reachability = self.peers.reachability();
        let seconds = |host| {
            self.peers.read(host, |report| {
                report.unreachable_writers.get(&writer.identity.id).map(drop)
            })
        };
        reachability.connected(now()).filter_map(seconds).count()
    }
}
