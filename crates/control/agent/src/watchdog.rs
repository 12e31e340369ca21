//! Feeds the [failure detector](planner::detector), and kills a daemon that has failed. The agent then handles that like any crash.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use compute::status::{InstanceState, InstanceStatus, Role};
use compute::task::Task;
use planner::detector::{self, Detector, INTERVAL, Observation};
use planner::progress::WriterStatus;
use rustix::process::Signal;
use supervision::Process;
use tokio::sync::oneshot;

use super::auto_pause::Rounds;
use super::component::Component;
use super::metrics::FAILURES_DETECTED;
use super::planning::daemon_kind;
use super::progress::writer_status;
use super::slots::InvalidSlots;
use super::state::{Agent, all};
use cluster_config::agent_settings::AgentConfig;
use cluster_records::layout::Layout;
use daemon_clients::daemon::Kind;
use daemon_clients::frozen::{self, Frozen};
use daemon_clients::probe::{ProbeError, instance_status_without_timeout};

/// How often the daemons of a paused cluster are examined while none of them is frozen.
const PAUSED_INTERVAL: Duration = Duration::from_secs(5);

/// Watches the daemons of all clusters for as long as the agent runs.
pub(super) async fn run(first: Rc<RefCell<Agent>>) {
    let mut watches: BTreeMap<u32, Watch> = BTreeMap::new();
    let (mut rounds, mut with_frozen) = (Rounds::new(PAUSED_INTERVAL), BTreeSet::new());
    loop {
        tokio::time::sleep(INTERVAL).await;
        let mut previous = std::mem::take(&mut watches);
        all(&first).iter().for_each(|agent| agent.borrow_mut().follow_pause());
        let suspect = std::mem::take(&mut with_frozen);
        for agent in rounds.begin_including(&first, |agent| suspect.contains(&agent.cluster.identity.id)) {
            let agent = &mut *agent.borrow_mut();
            let desired = agent.desired();
            for component in &mut agent.components {
                component.unresponsive = None;
                let is_watched = detector::is_watched(&desired, &component.name);
                if let Some(process) = component.process().filter(|_| is_watched) {
                    let mut watch = previous.remove(&process.pid()).unwrap_or_default();
                    let frozen = frozen::find(process);
                    with_frozen.extend(frozen.iter().map(|_| agent.cluster.identity.id.clone()));
                    let has_server = component.kind == Kind::Instance && !agent.was_auto_paused;
                    let is_silent =
                        has_server && watch.poll_silence(&agent.layout, &component.name, &mut agent.invalid_slots);
                    if agent
                        .cluster
                        .writer()
                        .is_some_and(|writer| writer.name == component.name)
                    {
                        agent.own_writer = watch.progress;
                    }
                    watch.examine(&agent.layout, component, process, frozen, is_silent);
                    watches.insert(process.pid(), watch);
                }
            }
        }
    }
}

/// The watchdog's state for one process.
#[derive(Default)]
struct Watch {
    detector: Detector,
    /// The health check in flight. It has no timeout, so that a late answer still counts.
    health_check: Option<(oneshot::Receiver<Result<InstanceStatus, ProbeError>>, Task)>,
    /// The database server, if the instance was available at its last answer.
    server: Option<Process>,
    progress: WriterStatus,
}

impl Watch {
    fn examine(
        &mut self,
        layout: &Layout,
        component: &mut Component,
        process: Process,
        frozen: Option<Frozen>,
        is_silent: bool,
    ) {
        let name = &component.name;
        let was_unresponsive = self.detector.is_unresponsive();
        self.detector.observe(match &frozen {
            Some(frozen) => Observation::Frozen {
                pid: frozen.process.pid(),
                cpu_time: frozen.process.cpu_time(),
            },
            None if is_silent => Observation::Silent {
                is_asleep: process.is_asleep(),
                cpu_time: process.cpu_time(),
            },
            None => Observation::Healthy,
        });
        if !self.detector.is_unresponsive() {
            return;
        }
        let why = frozen.map_or("it does not answer health checks".to_owned(), |frozen| {
            frozen.to_string()
        });
        if !was_unresponsive {
            tracing::warn!(cluster = layout.name(), name, "process.unresponsive: {why}");
        }
        if let Some(failure) = timeout_of(layout, component.kind).and_then(|timeout| self.detector.failure(timeout)) {
            tracing::error!(cluster = layout.name(), name, ?failure, "process.kill: {why}");
            FAILURES_DETECTED.add(failure as usize, 1);
            self.detector = Detector::default();
            if let Err(error) = process.signal_tree(Signal::KILL) {
                tracing::error!(name, %error, "process.kill");
            }
        }
        component.unresponsive = Some(why);
    }

    /// Whether the instance owes an answer. Sends the next health check once the last one is over.
    fn poll_silence(&mut self, layout: &Layout, name: &str, slots: &mut InvalidSlots) -> bool {
        let answer = self.health_check.as_mut().map(|(answer, _)| answer.try_recv());
        if let Some(Ok(Ok(status))) = &answer {
            self.progress = writer_status(status);
        }
        match answer {
            // Between two servers an instance blocks legitimately, for example while it checks the settings.
            Some(Err(oneshot::error::TryRecvError::Empty)) => {
                return self.server.is_some_and(|server| server.is_alive());
            }
            Some(Ok(Ok(status))) if status.state == InstanceState::Available => {
                self.server = status.postmaster_pid.and_then(Process::of);
                if status.role == Some(Role::Writer) {
                    slots.observe(&status.replication_slots);
                }
            }
            _ => self.server = None,
        }
        let ((sender, answer), layout, name) = (oneshot::channel(), layout.clone(), name.to_owned());
        let task = Task::spawn(async move { drop(sender.send(instance_status_without_timeout(&layout, &name).await)) });
        self.health_check = Some((answer, task));
        false
    }
}

/// The failure timeout for this kind of daemon, or `None` if it is never killed.
fn timeout_of(layout: &Layout, kind: Kind) -> Option<Duration> {
    let config = AgentConfig::load(&layout.home()).unwrap_or_else(|error| {
        tracing::error!("agent.configure: the default failure timeout applies: {error:#}");
        AgentConfig::default()
    });
    detector::timeout_for(daemon_kind(kind), config.failure_timeout()?)
}
