//! Histories of three to six hosts, whose agents replace a lost writer with the planner's real state machines.
//!
//! The volume is reduced to what agents see of it: epochs, leases and write quorums. The other histories check its data.

mod agent;
mod site;

use std::collections::BTreeMap;
use std::time::Duration;

use crate::injected_bugs::Broken;
use crate::outcome::{Promise, Report};
use crate::random::Random;
use agent::Agent;
use site::{Defect, Site, Violation};

const TICK: Duration = Duration::from_millis(50);
const FAULTS_COUNT: usize = 12;
/// While a connected majority can write and nothing else changes, some writer commits within this time. It has room for the turns
/// of all hosts, and for a writer that was named just before the last fault.
const PROGRESS_BOUND: Duration = Duration::from_secs(40);

struct History {
    site: Site,
    /// The agents that run, by their hosts.
    agents: BTreeMap<String, Agent>,
}

pub(crate) fn run(seed: u64, broken: Option<Broken>) -> Result<Report, (Duration, Violation)> {
    let mut history = History {
        site: Site::new(Random::new(seed), broken),
        agents: BTreeMap::new(),
    };
    history.run().map_err(|violation| (history.site.now, violation))?;
    Ok(history.site.report)
}

impl History {
    fn run(&mut self) -> Result<(), Violation> {
        for _ in 0..FAULTS_COUNT {
            // Most faults meet the reaction to the one before.
            let duration = match self.site.random.below(4) {
                0 => PROGRESS_BOUND,
                1 => TICK,
                _ => self.site.random.millis(100, 8000),
            };
            self.pass(duration)?;
            self.inject_fault();
        }
        self.site.heal();
        self.pass(PROGRESS_BOUND)?;
        match self.agents.iter().find(|(_, agent)| !agent.has_settled(&self.site)) {
            Some((host, _)) => Err(Promise::PlansEnd.broken(format!("the agent of {host} has not settled"))),
            None => Ok(()),
        }
    }

    fn pass(&mut self, duration: Duration) -> Result<(), Violation> {
        let end = self.site.now + duration;
        while self.site.now < end {
            self.tick()?;
        }
        // One more failover may have begun before the fault.
        if self.site.hosts.len() + 1 < std::mem::take(&mut self.site.takeovers_count) {
            return Err(Promise::PlansEnd.broken(format!("the writer keeps moving: {}", self.site.describe())));
        }
        let has_given_up =
            self.site.writer_defect() == Some(Defect::Start) && self.agents.values().any(Agent::has_tried);
        if duration == PROGRESS_BOUND
            && !has_given_up
            && self.site.has_connected_majority()
            && self.site.committing_since.is_none()
        {
            return Err(Promise::SomeWriterCommits.broken(self.site.describe()));
        }
        Ok(())
    }

    fn tick(&mut self) -> Result<(), Violation> {
        let site = &mut self.site;
        site.advance(TICK);
        for (name, host) in &site.hosts {
            if !host.is_on || site.now < host.agent_starts_at {
                self.agents.remove(name);
            } else if !self.agents.contains_key(name) {
                self.agents.insert(name.clone(), Agent::start(name, site));
            }
        }
        let reports = BTreeMap::from_iter(
            self.agents
                .iter()
                .map(|(host, agent)| (host.clone(), agent.report(site))),
        );
        self.agents
            .values_mut()
            .try_for_each(|agent| agent.tick(site, &reports))
    }

    fn inject_fault(&mut self) {
        let site = &mut self.site;
        let name = if site.random.chance(500) {
            site.store.writer_host().to_owned()
        } else {
            site.any_host()
        };
        let pause = site.random.millis(100, 8000);
        match site.random.below(17) {
            0 | 1 => site.power_off(&name),
            2 => site.host(&name).running.clear(),
            3 => {
                site.host(&name).agent_starts_at = site.now + pause;
                site.report.planner.agent_deaths += 1;
            }
            4..=6 => site.partition(&name),
            7 => site.store_latency_max = pause / 8,
            8 => site.store_returns_at = site.now + pause,
            9 => self
                .agents
                .get_mut(&name)
                .into_iter()
                .for_each(|agent| agent.clock_offset += pause),
            10 => site.host(&name).defect = Some(Defect::Disk),
            11 => site.host(&name).defect = Some(Defect::Start),
            12 => site.host(&name).defect = Some(Defect::ClosedPort),
            // A bad setting reaches all hosts.
            13 => site
                .hosts
                .values_mut()
                .for_each(|host| host.defect = Some(Defect::Start)),
            _ => site.heal(),
        }
    }
}
