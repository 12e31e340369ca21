//! What happens to the instances, the agent and the metadata store, and what operators request meanwhile.

use std::time::Duration;

use planner::ProcessState;
use planner::failover::{self, Cause};

use super::ControlledWorld;
use crate::checker::Violation;
use crate::names::node_name;

impl ControlledWorld {
    pub(super) fn inject_fault(&mut self) -> Result<(), Violation> {
        if !self.world.faulty() || self.now() < self.next_fault_at {
            return Ok(());
        }
        self.next_fault_at = self.soon(20, 260);
        let (name, until) = (self.any_instance(), self.soon(100, 1500));
        match self.world.random.below(20) {
            0..=3 => self.end_process(&name, ProcessState::Died),
            kind @ 4..=6 => self.freeze(&name, until, kind == 6),
            7 | 8 => self
                .process_mut(&name)
                .into_iter()
                .for_each(|process| process.slow_until = until),
            9 => self
                .process_mut(&name)
                .into_iter()
                .for_each(|process| process.lagging_until = until),
            10 => self.kill_agent(),
            11 => self.take_store_down(),
            // Requests need an agent.
            _ if self.agent_down_until.is_some() => {}
            12 => {
                self.instance_mut(&name).stopped_until = self.soon(20, 400);
                self.end_process(&name, ProcessState::Died);
            }
            13 | 14 => self.request_failover(None)?,
            15 => self.request_failover(Some(name))?,
            16 => self.request_restart(name),
            _ => {
                for _ in 0..=self.world.random.below(3) {
                    let node = self.world.random.below(self.world.nodes.len() as u64);
                    self.request_restart(node_name(node as usize));
                }
            }
        }
        Ok(())
    }

    /// Some outages last longer than a failover waits.
    pub(super) fn take_store_down(&mut self) {
        let most_ms = if self.world.random.chance(100) { 8000 } else { 300 };
        self.store_down_until = self.soon(10, most_ms);
    }

    /// The writer in half of all cases.
    fn any_instance(&mut self) -> String {
        let index = self.world.random.below(2 * self.instances.len() as u64) as usize;
        let name = self.instances.keys().nth(index).or(self.file.writer.as_ref());
        name.map_or(super::FIRST_WRITER, String::as_str).to_owned()
    }

    fn freeze(&mut self, name: &str, until: Duration, is_requested: bool) {
        let Some(process) = self.process_mut(name) else {
            return;
        };
        (process.frozen_until, process.is_paused) = (Some(until), is_requested);
        if let Some(writer) = process.writer() {
            self.world.writers[writer].paused = true;
        }
    }

    fn request_failover(&mut self, target: Option<String>) -> Result<(), Violation> {
        if let Ok(plan) = failover::admit(&self.agent.assigned) {
            self.carry_out_current(&plan)?;
            self.begin_failover(Cause::Requested { target });
        }
        Ok(())
    }
}
