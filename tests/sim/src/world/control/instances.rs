//! The processes of simulated instances. One that the metadata store names takes an epoch and runs the real volume recovery.

use std::time::Duration;

use planner::failover::{REPLAY_BACKLOG_MAX, ServingReader};
use planner::{ProcessState, Unfitness};
use units::{ByteCount, Lsn};

use super::{ControlledWorld, TICK};
use crate::checker::Violation;
use crate::names::WriterId;
use crate::random::Random;
use crate::world::writer::Stage;

/// One instance, with or without a process.
pub(super) struct Instance {
    pub(super) promotion_tier: u8,
    cache_size: ByteCount,
    /// An operator has stopped it until then.
    pub(super) stopped_until: Duration,
    pub(super) process: Option<Process>,
    /// How its last process ended, until the agent has seen that.
    pub(super) exit: Option<ProcessState>,
}

/// One process of an instance.
pub(super) struct Process {
    pub(super) pid: u64,
    pub(super) phase: Phase,
    /// The present agent started it, and so learns its exit code.
    pub(super) is_child: bool,
    pub(super) frozen_until: Option<Duration>,
    /// An operator has frozen it.
    pub(super) is_paused: bool,
    /// Until then it works, but does not answer health checks.
    pub(super) slow_until: Duration,
    /// Until then it is too far behind to be promoted.
    pub(super) lagging_until: Duration,
    /// It grows whenever the process runs.
    pub(super) cpu_time: Duration,
    /// When it last acknowledged a commit.
    pub(super) committed_at: Option<Duration>,
}

/// What a process is doing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Phase {
    /// It reads its role from the cluster's file at this time.
    Starting(Duration),
    /// It is a reader that waits for a writer.
    Subscribing,
    /// It is a reader that serves reads.
    Serving,
    /// It asks the metadata store for an epoch.
    Claiming,
    Recovering(WriterId),
    /// It is a writer, whose log is durable up to this LSN.
    Writing(WriterId, Lsn),
}

impl Instance {
    pub(super) fn any(random: &mut Random) -> Instance {
        Instance {
            promotion_tier: random.below(2) as u8,
            cache_size: ByteCount(random.below(3) << 20),
            stopped_until: Duration::ZERO,
            process: None,
            exit: None,
        }
    }
}

impl Process {
    pub(super) fn new(pid: u64, phase: Phase) -> Process {
        Process {
            pid,
            phase,
            is_child: true,
            frozen_until: None,
            is_paused: false,
            slow_until: Duration::ZERO,
            lagging_until: Duration::ZERO,
            cpu_time: Duration::ZERO,
            committed_at: None,
        }
    }

    /// Its part in the world, if it holds an epoch.
    pub(super) fn writer(&self) -> Option<WriterId> {
        match self.phase {
            Phase::Recovering(writer) | Phase::Writing(writer, _) => Some(writer),
            _ => None,
        }
    }
}

impl ControlledWorld {
    pub(super) fn process(&self, name: &str) -> Option<&Process> {
        self.instances.get(name)?.process.as_ref()
    }

    pub(super) fn process_mut(&mut self, name: &str) -> Option<&mut Process> {
        self.instances.get_mut(name)?.process.as_mut()
    }

    pub(super) fn instance_mut(&mut self, name: &str) -> &mut Instance {
        self.instances.get_mut(name).expect("the cluster has the instance")
    }

    pub(super) fn start_instance(&mut self, name: &str) {
        let process = Process::new(self.world.next_number(), Phase::Starting(self.soon(5, 60)));
        let previous = self.instance_mut(name).process.replace(process);
        assert!(previous.is_none(), "{name} was started twice");
    }

    /// Ends the instance's process, if it has one.
    pub(super) fn end_process(&mut self, name: &str, exit: ProcessState) {
        let instance = self.instance_mut(name);
        let Some(process) = instance.process.take() else {
            return;
        };
        instance.exit = Some(if process.is_child { exit } else { ProcessState::Died });
        if let Some(writer) = process.writer() {
            self.world.writers[writer].stage = Stage::Over;
        }
    }

    /// What the agent learns when it asks a reader.
    pub(super) fn reader_status(&self, name: &str) -> Result<ServingReader, Unfitness> {
        match self.process(name) {
            None => Err(Unfitness::Silent),
            Some(process) if process.frozen_until.is_some() => Err(Unfitness::Frozen("it is frozen".to_owned())),
            Some(process) if self.now() < process.slow_until => Err(Unfitness::Silent),
            Some(process) if process.phase != Phase::Serving => Err(Unfitness::Starting),
            Some(process) => Ok(ServingReader {
                cache_size: Some(self.instances[name].cache_size),
                replay_backlog: (self.now() < process.lagging_until).then_some(ByteCount(2 * REPLAY_BACKLOG_MAX.0)),
            }),
        }
    }

    pub(super) fn advance_instances(&mut self) -> Result<(), Violation> {
        let now = self.now();
        for name in Vec::from_iter(self.instances.keys().cloned()) {
            let Some(process) = self.process_mut(&name) else {
                continue;
            };
            let has_thawed = process.frozen_until.take_if(|until| *until <= now).is_some();
            if process.frozen_until.is_some() {
                continue;
            }
            process.is_paused = false;
            process.cpu_time += TICK / 10;
            let phase = process.phase;
            if let Some(writer) = process.writer().filter(|_| has_thawed) {
                self.world.wake(writer)?;
            }
            match self.next_phase(&name, phase) {
                Ok(next) => {
                    let process = self.process_mut(&name).expect("it has not ended");
                    if matches!((phase, next), (Phase::Writing(_, before), Phase::Writing(_, after)) if before < after)
                    {
                        process.committed_at = Some(now);
                    }
                    process.phase = next;
                }
                Err(exit) => self.end_process(&name, exit),
            }
        }
        Ok(())
    }

    /// What the process does next, or how it exits.
    fn next_phase(&mut self, name: &str, phase: Phase) -> Result<Phase, ProcessState> {
        let is_named = self.named == name;
        Ok(match phase {
            Phase::Starting(until) if self.now() < until => phase,
            Phase::Starting(_) if self.file.readers.contains(name) => Phase::Subscribing,
            Phase::Starting(_) => Phase::Claiming,
            Phase::Subscribing | Phase::Serving if is_named && self.is_store_up() => Phase::Claiming,
            Phase::Subscribing if self.is_writing(&self.named) => Phase::Serving,
            Phase::Subscribing | Phase::Serving => phase,
            Phase::Claiming if !self.is_store_up() => phase,
            Phase::Claiming if !is_named => return Err(ProcessState::Replaced),
            Phase::Claiming => {
                let writer = WriterId(self.world.writers.len());
                let (epoch, revision, descriptor) = self.world.metadata.take_epoch();
                self.world.begin_opening(epoch, revision, descriptor);
                Phase::Recovering(writer)
            }
            Phase::Recovering(writer) | Phase::Writing(writer, _) => match &self.world.writers[writer].stage {
                Stage::Recovering(_) => phase,
                Stage::Writing(shipper) => Phase::Writing(writer, shipper.durable()),
                Stage::Over if phase == Phase::Recovering(writer) => Phase::Claiming,
                Stage::Over if is_named => return Err(ProcessState::Died),
                Stage::Over => return Err(ProcessState::Replaced),
            },
        })
    }

    pub(super) fn is_writing(&self, name: &str) -> bool {
        self.process(name)
            .is_some_and(|process| matches!(process.phase, Phase::Writing(..)))
    }
}
