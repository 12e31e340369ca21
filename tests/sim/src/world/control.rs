//! Histories in which the real [`planner`] supervises the instances of a [`World`].
//!
//! A simulated agent observes and carries out, as the real one does. The writers that it starts run the real volume recovery on the
//! world's storage nodes, which suffer their usual faults, and the world's checker verifies that no acknowledged commit is lost.
//!
//! Invariant: nothing here decides. [`witness`] judges the planner by what happened, and shares no code with it.

mod agent;
mod bugs;
mod faults;
mod instances;
mod tasks;
mod witness;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use planner::Assigned;

use super::event::Event;
use super::{END, END_LATEST, FAULTS_FROM, World};
use crate::Broken;
use crate::checker::Violation;
use crate::injected_bugs::Focus;
use crate::names::WriterId;
use crate::outcome::{PlannerReport, Report};
use crate::tally::Fault;
use agent::Agent;
use instances::{Instance, Phase, Process};

/// The resolution of the agent's and the instances' time.
const TICK: Duration = Duration::from_millis(2);
/// Faults last longer than in other histories, because the failure detector needs a second for a verdict.
const CALM_FROM: Duration = Duration::from_millis(2600);
const READERS_MAX: u64 = 3;
const FIRST_WRITER: &str = "instance-1";
/// The world's faults that start, freeze or kill a writer without the agent's knowledge.
const FAULTS_EXCLUDED: [Fault; 4] = [
    Fault::OpenerDuelled,
    Fault::WriterPaused,
    Fault::WriterKilled,
    Fault::MetadataWentBack,
];

/// A world with a control plane.
pub(crate) struct ControlledWorld {
    world: World,
    bug: Option<Broken>,
    agent: Agent,
    /// The agent is dead until then.
    agent_down_until: Option<Duration>,
    /// The roles in the cluster's file, from which the next agent starts.
    file: Assigned,
    instances: BTreeMap<String, Instance>,
    /// The storage nodes that an agent has shut down, and that stay down until one starts them.
    nodes_shut_down: BTreeSet<usize>,
    shuts_down_for_failover: bool,
    /// The writer according to the metadata store.
    named: String,
    store_down_until: Duration,
    next_fault_at: Duration,
    report: PlannerReport,
}

impl ControlledWorld {
    pub(crate) fn new(seed: u64, bug: Option<Broken>) -> ControlledWorld {
        let mut world = World::new(seed, None, Focus::Anything);
        world.events.retain(|_, event| !matches!(event, Event::Supervise));
        world.weather.calm_from = CALM_FROM;
        world.weather.keep_survivable_without(&FAULTS_EXCLUDED);
        let readers = (1..=world.random.below(READERS_MAX + 1)).map(|number| format!("reader-{number}"));
        let file = Assigned {
            writer: Some(FIRST_WRITER.to_owned()),
            readers: readers.collect(),
            ..Assigned::default()
        };
        let mut instances = BTreeMap::new();
        for name in file.writer.iter().chain(&file.readers) {
            let mut instance = Instance::any(&mut world.random);
            let phase = match file.is_writer(name) {
                true => Phase::Recovering(WriterId(0)),
                false => Phase::Serving,
            };
            instance.process = Some(Process::new(world.next_number(), phase));
            instances.insert(name.clone(), instance);
        }
        ControlledWorld {
            bug,
            agent: Agent::new(&file),
            agent_down_until: None,
            file,
            instances,
            nodes_shut_down: BTreeSet::new(),
            shuts_down_for_failover: world.random.chance(300),
            named: FIRST_WRITER.to_owned(),
            store_down_until: Duration::ZERO,
            next_fault_at: FAULTS_FROM,
            report: PlannerReport::default(),
            world,
        }
    }

    /// Runs the history until everything has settled.
    pub(crate) fn run(mut self) -> Result<Report, (Duration, Violation)> {
        let mut end = END;
        loop {
            while self.world.now < end {
                let now = self.world.now + TICK;
                self.world.run_until(now)?;
                self.world.now = now;
                self.tick().map_err(|violation| (now, violation))?;
            }
            match self.require_settled().and_then(|()| self.world.healed()) {
                Ok(()) => break,
                Err(_) if end < END_LATEST => end *= 2,
                Err(violation) => return Err((end, violation)),
            }
        }
        let (timelines, flushes) = self.world.checker.totals();
        Ok(Report {
            steps: self.world.steps,
            events: self.world.messages + self.world.ticks,
            timelines,
            flushes,
            pages: self.world.pages_read,
            planner: self.report,
            tally: self.world.tally,
            history: self.world.history,
            ..Report::default()
        })
    }

    fn tick(&mut self) -> Result<(), Violation> {
        // A node also starts when its host comes back from a crash.
        self.nodes_shut_down.retain(|node| !self.world.nodes[*node].up);
        self.inject_fault()?;
        self.advance_instances()?;
        self.advance_agent()?;
        self.advance_tasks()
    }

    fn now(&self) -> Duration {
        self.world.now
    }

    /// A time between so many milliseconds from now.
    fn soon(&mut self, least_ms: u64, most_ms: u64) -> Duration {
        self.now() + self.world.random.millis(least_ms, most_ms)
    }

    /// Whether a fault of this probability strikes now.
    fn strikes(&mut self, in_thousand: u64) -> bool {
        self.world.faulty() && self.world.random.chance(in_thousand)
    }

    fn is_store_up(&self) -> bool {
        self.store_down_until <= self.now()
    }
}
