//! The simulated agent: it observes, asks the planner, and carries out the plans.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use planner::detector::{self, Detector, INTERVAL, Observation};
use planner::failover::Cause;
use planner::{Assigned, Change, Daemon, DaemonKind, Desired, Mode, Observed, Plan, ProcessState, StalePlan};

use super::ControlledWorld;
use super::instances::Instance;
use super::tasks::Task;
use crate::checker::Violation;
use crate::names::{node_name, node_named};

const LOOK_INTERVAL: Duration = Duration::from_millis(50);
const ROLES_INTERVAL: Duration = Duration::from_millis(300);
/// The shortest timeout that the detector can apply.
const FAILURE_TIMEOUT: Duration = INTERVAL;

/// What dies with the agent.
#[derive(Default)]
pub(super) struct Agent {
    pub(super) assigned: Assigned,
    /// The daemons that a restart or a failover keeps down.
    pub(super) kept_down: BTreeSet<String>,
    pub(super) tasks: Vec<Task>,
    /// By process.
    detectors: BTreeMap<u64, Detector>,
    next_look_at: Duration,
    next_watch_at: Duration,
    next_roles_at: Duration,
}

impl Agent {
    pub(super) fn new(file: &Assigned) -> Agent {
        Agent {
            assigned: file.clone(),
            ..Agent::default()
        }
    }
}

/// Whether a periodic activity is due. If so, its next time is set.
fn is_due(next_at: &mut Duration, now: Duration, interval: Duration) -> bool {
    let is_due = *next_at <= now;
    if is_due {
        *next_at = now + interval;
    }
    is_due
}

impl ControlledWorld {
    pub(super) fn advance_agent(&mut self) -> Result<(), Violation> {
        let now = self.now();
        if self.agent_down_until.take_if(|until| *until <= now).is_some() {
            for instance in self.instances.values_mut() {
                instance.exit = None;
                instance.process.iter_mut().for_each(|process| process.is_child = false);
            }
        }
        if self.agent_down_until.is_some() {
            return Ok(());
        }
        if is_due(&mut self.agent.next_watch_at, now, INTERVAL) {
            self.watch()?;
        }
        let has_exit = self.instances.values().any(|instance| instance.exit.is_some());
        if is_due(&mut self.agent.next_look_at, now, LOOK_INTERVAL) || has_exit {
            self.look()?;
        }
        if is_due(&mut self.agent.next_roles_at, now, ROLES_INTERVAL) && self.is_store_up() {
            let task = Task::FollowingStore {
                answer_at: self.soon(1, 80),
                assigned: self.agent.assigned.clone(),
                named: self.named.clone(),
            };
            self.agent.tasks.push(task);
        }
        Ok(())
    }

    pub(super) fn kill_agent(&mut self) {
        self.report.agent_deaths += 1;
        self.agent = Agent::new(&self.file);
        self.agent_down_until = Some(self.soon(5, 300));
    }

    pub(super) fn desired(&self) -> Desired {
        let daemon = |name: &String, kind| Daemon {
            kind,
            is_stopped: self.agent.kept_down.contains(name),
            is_paused: false,
            promotion_tier: 0,
        };
        let mut daemons = BTreeMap::new();
        for name in (0..self.world.nodes.len()).map(node_name) {
            daemons.insert(name.clone(), daemon(&name, DaemonKind::Storage));
        }
        for (name, instance) in &self.instances {
            if instance.process.is_some() || instance.exit.is_some() || !self.agent.assigned.retired.contains(name) {
                let mut daemon = daemon(name, DaemonKind::Instance);
                daemon.is_stopped |= self.now() < instance.stopped_until;
                daemon.is_paused = instance.process.as_ref().is_some_and(|process| process.is_paused);
                daemon.promotion_tier = instance.promotion_tier;
                daemons.insert(name.clone(), daemon);
            }
        }
        Desired {
            mode: Mode::Serving,
            daemons,
            shuts_down_for_failover: self.shuts_down_for_failover,
            promotes_readers: true,
        }
    }

    /// The state of a storage node whose host has failed is unknown.
    pub(super) fn observed(&self) -> Observed {
        let mut observed = Observed::new();
        for (index, node) in self.world.nodes.iter().enumerate() {
            if node.up {
                observed.insert(node_name(index), ProcessState::Alive);
            } else if self.nodes_shut_down.contains(&index) {
                observed.insert(node_name(index), ProcessState::Down);
            }
        }
        for (name, instance) in &self.instances {
            let state = match instance.process {
                Some(_) => ProcessState::Alive,
                None => instance.exit.unwrap_or(ProcessState::Down),
            };
            observed.insert(name.clone(), state);
        }
        observed
    }

    pub(super) fn look(&mut self) -> Result<(), Violation> {
        let plan = planner::plan(&self.desired(), &self.agent.assigned, &self.observed());
        self.instances.values_mut().for_each(|instance| instance.exit = None);
        self.carry_out_current(&plan)?;
        if plan.changes.contains(&Change::BeginFailover) {
            self.begin_failover(Cause::WriterDied);
        }
        Ok(())
    }

    /// Carries out a plan that was made just now.
    pub(super) fn carry_out_current(&mut self, plan: &Plan) -> Result<(), Violation> {
        self.carry_out(plan)
            .map(|outcome| outcome.expect("nothing has intervened"))
    }

    /// Commits a plan and carries it out. The agent may die before its file has the new roles.
    pub(super) fn carry_out(&mut self, plan: &Plan) -> Result<Result<(), StalePlan>, Violation> {
        let previous = self.agent.assigned.writer.clone();
        if let Err(stale) = self.agent.assigned.commit(plan) {
            self.report.stale_plans += 1;
            return Ok(Err(stale));
        }
        for change in &plan.changes {
            match change {
                Change::Start(name) if self.instances.contains_key(name) => self.start_instance(name),
                Change::Start(name) => {
                    self.nodes_shut_down.remove(&node_named(name));
                    self.world.start_node(node_named(name))?;
                }
                Change::Promote(_) => {
                    self.report.promotions += 1;
                    self.kill_previous_writer(previous.as_deref());
                    if self.strikes(100) {
                        self.kill_agent();
                    }
                }
                Change::ReplaceWriter(name) => {
                    assert_eq!(*name, self.next_instance_name());
                    self.report.new_instances += 1;
                    self.instances
                        .insert(name.clone(), Instance::any(&mut self.world.random));
                    self.kill_previous_writer(previous.as_deref());
                }
                Change::BeginRestart(restart) => drop(self.agent.kept_down.insert(restart.name.clone())),
                Change::EndRestart(restart) => drop(self.agent.kept_down.remove(&restart.name)),
                Change::Retire(_) | Change::BeginFailover | Change::EndFailover => {}
            }
        }
        self.file.clone_from(&self.agent.assigned);
        self.file.is_writer_held = false;
        Ok(Ok(()))
    }

    pub(super) fn next_instance_name(&self) -> String {
        let writers = self.instances.keys().filter(|name| name.starts_with("instance-"));
        format!("instance-{}", writers.count() + 1)
    }

    /// A paused writer is left to find out that it is fenced.
    fn kill_previous_writer(&mut self, name: Option<&str>) {
        if let Some(name) = name.filter(|name| self.process(name).is_some_and(|process| !process.is_paused)) {
            self.end_process(name, ProcessState::Died);
        }
    }

    /// Feeds the failure detectors, and kills the instances that have failed.
    fn watch(&mut self) -> Result<(), Violation> {
        let (desired, now) = (self.desired(), self.now());
        let timeout = detector::timeout_for(DaemonKind::Instance, FAILURE_TIMEOUT);
        let mut previous = std::mem::take(&mut self.agent.detectors);
        for name in desired
            .daemons
            .keys()
            .filter(|name| detector::is_watched(&desired, name))
        {
            let Some(process) = self.process(name) else {
                continue;
            };
            let observation = match process.frozen_until {
                Some(_) => Observation::Frozen {
                    pid: process.pid as u32,
                    cpu_time: process.cpu_time,
                },
                None if now < process.slow_until => Observation::Silent {
                    is_asleep: false,
                    cpu_time: process.cpu_time,
                },
                None => Observation::Healthy,
            };
            let (pid, mut detector) = (process.pid, previous.remove(&process.pid).unwrap_or_default());
            detector.observe(self.distort_observation(observation));
            if timeout.and_then(|timeout| detector.failure(timeout)).is_some() {
                self.witness_kill(name)?;
                self.report.failures_detected += 1;
                self.end_process(name, ProcessState::Died);
            }
            self.agent.detectors.insert(pid, detector);
        }
        Ok(())
    }
}
