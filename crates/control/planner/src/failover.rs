//! One failover: confirm the write quorum, choose the next writer, drain the present one, and record the name.
//!
//! The name in the metadata store decides: that instance takes the next epoch, which fences the previous writer.
//!
//! Invariants:
//! - Without a confirmed write quorum nothing is drained or promoted, so the readers keep serving reads.
//! - Readers of a higher tier are not asked if a lower tier has a fit one.
//! - The name is replaced by compare-and-swap. After an unknown outcome it is read again.
//! - An automatic failover never overrides an interrupted promotion, whose writer may be committing already.

use std::cmp::Reverse;
use std::time::Duration;

use units::ByteCount;

use crate::change::{Change, Plan};
use crate::refusal::{Refusal, Unfitness};
use crate::state::{Assigned, Desired};

/// A reader with more log to replay would take longer than a new writer takes to start.
pub const REPLAY_BACKLOG_MAX: ByteCount = ByteCount(64 << 20);
/// How long the metadata store may be unavailable during a failover.
pub const STORE_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause between two attempts to reach it.
pub const STORE_RETRY_PAUSE: Duration = Duration::from_millis(20);

/// Why a failover takes place.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Cause {
    /// The writer's process has ended.
    WriterDied,
    /// The writer has died or is [silent](crate::silence), and other hosts may be replacing it at the same time.
    WriterLost {
        /// That writer. The failover replaces no other.
        writer: String,
        /// The readers that may take over.
        readers: Vec<String>,
        /// A new instance takes over if none of them can.
        may_start_instance: bool,
    },
    /// It is planned, by an operator or to move the writer off its host.
    Requested {
        /// The reader to promote. Without one the planner chooses.
        target: Option<String>,
    },
    /// The writer [needs a larger host](crate::relocation), which has no reader. A new instance takes over.
    Relocation {
        /// That host.
        host: String,
    },
}

/// What the agent has to do next. Each variant names the [`Input`] that answers it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// Run a [`QuorumSurvey`](crate::QuorumSurvey) of the cluster's volume: [`Input::Quorum`].
    ConfirmQuorum,
    /// Ask this reader for its status: [`Input::Reader`].
    AskReader(String),
    /// Let this writer's transactions end, and hold new ones: [`Input::Done`].
    Drain(String),
    /// Let this writer's transactions end, and shut it down: [`Input::Done`].
    ShutDown(String),
    /// Write the settings of a new instance: [`Input::Configured`].
    ConfigureInstance,
    /// Read the writer's name from the metadata store: [`Input::Named`] or [`Input::StoreFailed`].
    ReadWriter {
        /// How long to wait first.
        after: Duration,
    },
    /// Record the writer's name in the metadata store: [`Input::Done`] or [`Input::StoreFailed`].
    NameWriter {
        /// The next writer.
        name: String,
        /// The name that the store must still have.
        replaces: Option<String>,
    },
    /// The store names the next writer. Commit this plan, which changes the roles, and end the failover.
    Commit(Plan),
    /// End the failover without changing the roles.
    Abandon(Refusal),
}

/// The result of a [`Step`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Input {
    /// The survey's verdict.
    Quorum(Result<(), Refusal>),
    /// The reader's status, or why it has none.
    Reader(Result<ServingReader, Unfitness>),
    /// The name of the new instance.
    Configured(String),
    /// The writer according to the metadata store.
    Named(Option<String>),
    /// The request to the metadata store failed with this error, and may have taken effect.
    StoreFailed(String),
    /// The step is complete.
    Done,
}

/// The status of a reader that serves reads.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct ServingReader {
    /// The size of its page cache, if it has one.
    pub cache_size: Option<ByteCount>,
    /// The durable log that it has not replayed, if that is known.
    pub replay_backlog: Option<ByteCount>,
}

/// The state of one failover. It is not stored: [`follow_named_writer`](crate::follow_named_writer) completes an interrupted one.
#[derive(Clone, Debug)]
pub struct Failover {
    cause: Cause,
    stage: Stage,
    passed_over: Vec<Refusal>,
}

#[derive(Clone, Debug)]
enum Stage {
    ConfirmingQuorum,
    Choosing {
        asked: Candidate,
        choice: Choice,
    },
    /// The next writer is this reader, or else a new instance.
    Draining(Option<String>),
    Configuring,
    Naming(Naming),
    Ended,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Candidate {
    tier: u8,
    name: String,
}

#[derive(Clone, Debug)]
struct Choice {
    /// The readers that have not been asked, with the next one last.
    remaining: Vec<Candidate>,
    best: Option<(Candidate, ServingReader)>,
}

#[derive(Clone, Debug)]
struct Naming {
    name: String,
    is_reader: bool,
    deadline: Duration,
}

impl Cause {
    /// The cause after an agent has seen its own writer die.
    pub fn of_death(assigned: &Assigned, has_other_hosts: bool) -> Cause {
        match assigned.writer.clone().filter(|_| has_other_hosts) {
            Some(writer) => Cause::WriterLost {
                writer,
                readers: assigned.readers.iter().cloned().collect(),
                may_start_instance: false,
            },
            None => Cause::WriterDied,
        }
    }
}

/// Plans the beginning of a requested failover.
pub fn admit(assigned: &Assigned) -> Result<Plan, Refusal> {
    match assigned.is_writer_held {
        true => Err(Refusal::Busy),
        false => Ok(Plan::of(assigned, Change::BeginFailover)),
    }
}

impl Failover {
    /// A failover for which [`Change::BeginFailover`] was committed, and its first step.
    pub fn begin(cause: Cause) -> (Failover, Step) {
        let failover = Failover {
            cause,
            stage: Stage::ConfirmingQuorum,
            passed_over: Vec::new(),
        };
        (failover, Step::ConfirmQuorum)
    }

    /// Takes the result of the previous step, and returns the next one. `now` is of any monotonic clock.
    pub fn step(&mut self, desired: &Desired, assigned: &Assigned, input: Input, now: Duration) -> Step {
        let step = match (std::mem::replace(&mut self.stage, Stage::Ended), input) {
            (Stage::ConfirmingQuorum, Input::Quorum(Err(refusal))) => Step::Abandon(refusal),
            (Stage::ConfirmingQuorum, Input::Quorum(Ok(()))) => match self.candidates(desired, assigned) {
                Ok(remaining) => self.choose(desired, assigned, Choice { remaining, best: None }, now),
                Err(refusal) => Step::Abandon(refusal),
            },
            (Stage::Choosing { asked, mut choice }, Input::Reader(status)) => {
                match status.and_then(require_caught_up) {
                    Ok(status) => choice.consider(asked, status),
                    Err(reason) => self.pass_over(asked, reason),
                }
                self.choose(desired, assigned, choice, now)
            }
            (Stage::Draining(reader), Input::Done) => self.hand_over(reader, now),
            (Stage::Configuring, Input::Configured(name)) => self.begin_naming(name, false, now),
            (Stage::Naming(naming), Input::Named(named)) => self.replace_name(assigned, naming, named),
            (Stage::Naming(naming), Input::Done) => naming.commit(assigned),
            (Stage::Naming(naming), Input::StoreFailed(error)) if naming.deadline < now => {
                Step::Abandon(Refusal::StoreUnavailable(error))
            }
            (stage @ Stage::Naming(_), Input::StoreFailed(_)) => {
                self.stage = stage;
                let after = STORE_RETRY_PAUSE;
                Step::ReadWriter { after }
            }
            (stage, input) => unreachable!("{input:?} does not answer the step of {stage:?}"),
        };
        self.check(assigned, &step);
        step
    }

    /// The readers that were found unfit, for the log.
    pub fn passed_over(&self) -> &[Refusal] {
        &self.passed_over
    }

    /// The readers to ask, with the first one last.
    fn candidates(&self, desired: &Desired, assigned: &Assigned) -> Result<Vec<Candidate>, Refusal> {
        let writer = assigned.writer.as_ref().and_then(|name| desired.daemons.get(name));
        let names: Vec<&String> = match &self.cause {
            Cause::Requested { target: Some(name) } if assigned.readers.contains(name) => vec![name],
            Cause::Requested { target: Some(name) } => return Err(Refusal::NotAReader(name.clone())),
            _ if !desired.promotes_readers => Vec::new(),
            // Only a new server inherits the unlogged tables that a clean shutdown has left.
            Cause::Requested { target: None } if writer.is_some_and(|writer| writer.is_stopped) => Vec::new(),
            Cause::Requested { target: None } | Cause::WriterDied => assigned.readers.iter().collect(),
            Cause::Relocation { .. } => Vec::new(),
            Cause::WriterLost { readers, .. } => readers.iter().collect(),
        };
        let candidate = |name: &String| Candidate {
            tier: desired
                .daemons
                .get(name)
                .map_or(u8::MAX, |reader| reader.promotion_tier),
            name: name.clone(),
        };
        let mut candidates: Vec<Candidate> = names.into_iter().map(candidate).collect();
        candidates.sort_by_key(|candidate| Reverse(candidate.clone()));
        Ok(candidates)
    }

    /// Asks the next reader that could be the best, or else acts on the choice.
    fn choose(&mut self, desired: &Desired, assigned: &Assigned, mut choice: Choice, now: Duration) -> Step {
        while let Some(asked) = choice.next_candidate() {
            if desired.is_active(&asked.name) {
                let step = Step::AskReader(asked.name.clone());
                self.stage = Stage::Choosing { asked, choice };
                return step;
            }
            self.pass_over(asked, Unfitness::Inactive);
        }
        let reader = choice.best.map(|(best, _)| best.name);
        match (&self.cause, &reader) {
            (
                Cause::WriterDied
                | Cause::WriterLost {
                    may_start_instance: false,
                    ..
                },
                None,
            ) => Step::Abandon(Refusal::NoFitReader),
            (Cause::WriterDied | Cause::WriterLost { .. }, _) => self.hand_over(reader, now),
            (Cause::Requested { target: Some(_) }, None) => {
                Step::Abandon(self.passed_over.pop().expect("the target was passed over"))
            }
            (Cause::Requested { .. } | Cause::Relocation { .. }, _) => self.drain(desired, assigned, reader, now),
        }
    }

    fn pass_over(&mut self, Candidate { name, .. }: Candidate, reason: Unfitness) {
        self.passed_over.push(Refusal::Unfit { name, reason });
    }

    fn drain(&mut self, desired: &Desired, assigned: &Assigned, reader: Option<String>, now: Duration) -> Step {
        let Some(writer) = assigned.writer.clone().filter(|writer| desired.is_active(writer)) else {
            return self.hand_over(reader, now);
        };
        let shuts_down = (reader.is_none() || !desired.promotes_readers) && desired.shuts_down_for_failover;
        self.stage = Stage::Draining(reader);
        match shuts_down {
            true => Step::ShutDown(writer),
            false => Step::Drain(writer),
        }
    }

    fn hand_over(&mut self, reader: Option<String>, now: Duration) -> Step {
        let Some(reader) = reader else {
            self.stage = Stage::Configuring;
            return Step::ConfigureInstance;
        };
        self.begin_naming(reader, true, now)
    }

    fn begin_naming(&mut self, name: String, is_reader: bool, now: Duration) -> Step {
        self.stage = Stage::Naming(Naming {
            name,
            is_reader,
            deadline: now + STORE_TIMEOUT,
        });
        Step::ReadWriter { after: Duration::ZERO }
    }

    fn replace_name(&mut self, assigned: &Assigned, naming: Naming, named: Option<String>) -> Step {
        match named {
            Some(named) if named == naming.name => naming.commit(assigned),
            Some(named) if self.cause == Cause::WriterDied && assigned.readers.contains(&named) => {
                Step::Commit(Plan::of(assigned, Change::Promote(named)))
            }
            Some(named) if matches!(&self.cause, Cause::WriterLost { writer, .. } if *writer != named) => {
                Step::Abandon(Refusal::Superseded(named))
            }
            replaces => {
                let name = naming.name.clone();
                self.stage = Stage::Naming(naming);
                Step::NameWriter { name, replaces }
            }
        }
    }

    fn check(&self, assigned: &Assigned, step: &Step) {
        assert!(assigned.is_writer_held);
        let is_last = matches!(step, Step::Commit(_) | Step::Abandon(_));
        assert_eq!(is_last, matches!(self.stage, Stage::Ended));
        if self.cause == Cause::WriterDied {
            assert!(!matches!(self.stage, Stage::Draining(_) | Stage::Configuring));
        }
    }
}

/// The lowest tier wins, then the largest page cache, then the first name.
impl Choice {
    fn next_candidate(&mut self) -> Option<Candidate> {
        let best_tier = self.best.as_ref().map(|(best, _)| best.tier);
        self.remaining
            .pop_if(|next| best_tier.is_none_or(|tier| tier == next.tier))
    }

    fn consider(&mut self, candidate: Candidate, status: ServingReader) {
        if self
            .best
            .as_ref()
            .is_none_or(|(_, best)| best.cache_size < status.cache_size)
        {
            self.best = Some((candidate, status));
        }
    }
}

impl Naming {
    fn commit(self, assigned: &Assigned) -> Step {
        let change = match self.is_reader {
            true => Change::Promote(self.name),
            false => Change::ReplaceWriter(self.name),
        };
        Step::Commit(Plan::of(assigned, change))
    }
}

fn require_caught_up(status: ServingReader) -> Result<ServingReader, Unfitness> {
    match status.replay_backlog {
        Some(backlog) if REPLAY_BACKLOG_MAX < backlog => Err(Unfitness::Lagging(backlog)),
        _ => Ok(status),
    }
}

#[cfg(test)]
mod tests;
