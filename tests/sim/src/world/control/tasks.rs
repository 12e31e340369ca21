//! What takes the simulated agent some time: the steps of failovers and restarts, and questions to the store and the storage nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use planner::failover::{Cause, Input, STORE_TIMEOUT, Step};
use planner::restart::{self, Precondition};
use planner::{Assigned, Change, Failover, Generation, Plan, ProcessState, QuorumSurvey, Refusal, Restart};
use units::SegmentId;

use super::ControlledWorld;
use super::witness::Evidence;
use crate::checker::Violation;
use crate::names::{node_name, node_named};
use crate::world::network::End;

/// How long the agent waits for a storage node.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(150);

/// Something that the agent has begun.
pub(super) enum Task {
    /// The store's answer is on its way. `assigned` is from before the question.
    FollowingStore {
        answer_at: Duration,
        assigned: Assigned,
        named: String,
    },
    FailingOver(Box<FailoverTask>),
    CheckingRestart {
        name: String,
        observed_at: Generation,
        round: Box<Round>,
    },
    ShuttingDown {
        restart: Restart,
        exit_at: Duration,
    },
}

pub(super) struct FailoverTask {
    failover: Failover,
    is_automatic: bool,
    began_at: Duration,
    step: Step,
    /// When the step takes effect.
    due_at: Duration,
    /// From when the volume's descriptor was read.
    round: Option<Round>,
}

/// One round of questions to the storage nodes.
pub(super) struct Round {
    survey: QuorumSurvey,
    asked_at: Duration,
    /// When each node answers at the earliest.
    answers_at: BTreeMap<String, Duration>,
    evidence: Evidence,
}

impl ControlledWorld {
    pub(super) fn begin_failover(&mut self, cause: Cause) {
        let is_automatic = cause == Cause::WriterDied;
        let (failover, step) = Failover::begin(cause);
        self.agent.tasks.push(Task::FailingOver(Box::new(FailoverTask {
            failover,
            is_automatic,
            began_at: self.now(),
            step,
            due_at: self.now(),
            round: None,
        })));
    }

    pub(super) fn request_restart(&mut self, name: String) {
        let (desired, volumes) = (self.desired(), [self.world.metadata.newest().clone()]);
        let survey = match restart::precondition(&desired, &self.observed(), &name) {
            Some(_) if !self.is_store_up() => return,
            Some(Precondition::WriteQuorum) => self.survey(),
            Some(Precondition::WriteQuorumsWithoutNode) => restart::survey_without(&desired, &volumes, &name),
            None => QuorumSurvey::new(&[], []),
        };
        let task = Task::CheckingRestart {
            name,
            observed_at: self.agent.assigned.generation,
            round: Box::new(self.begin_round(survey)),
        };
        self.agent.tasks.push(task);
    }

    pub(super) fn advance_tasks(&mut self) -> Result<(), Violation> {
        for task in std::mem::take(&mut self.agent.tasks) {
            let unfinished = self.advance_task(task)?;
            if self.agent_down_until.is_some() {
                break;
            }
            self.agent.tasks.extend(unfinished);
        }
        Ok(())
    }

    /// Returns what is left of the task.
    fn advance_task(&mut self, task: Task) -> Result<Option<Task>, Violation> {
        match task {
            Task::FollowingStore { answer_at: due_at, .. } | Task::ShuttingDown { exit_at: due_at, .. }
                if self.now() < due_at =>
            {
                Ok(Some(task))
            }
            Task::FollowingStore { assigned, named, .. } => {
                if let Some(plan) = planner::follow_named_writer(&assigned, &named) {
                    self.report.failovers_completed_later += u64::from(self.carry_out(&plan)?.is_ok());
                }
                Ok(None)
            }
            Task::FailingOver(task) => Ok(self.advance_failover(task)?.map(Task::FailingOver)),
            Task::CheckingRestart {
                name,
                observed_at,
                mut round,
            } => match self.advance_round(&mut round, true) {
                None => Ok(Some(Task::CheckingRestart {
                    name,
                    observed_at,
                    round,
                })),
                Some(Ok(())) => self.begin_restart(name, observed_at, &round.evidence),
                Some(Err(_)) => {
                    self.report.restarts_refused += 1;
                    Ok(None)
                }
            },
            Task::ShuttingDown { restart, .. } => self.end_restart(restart).map(|()| None),
        }
    }

    fn begin_restart(
        &mut self,
        name: String,
        observed_at: Generation,
        evidence: &Evidence,
    ) -> Result<Option<Task>, Violation> {
        let observed_at = self.distort_generation(observed_at);
        let Ok((plan, restart)) = restart::begin(&self.desired(), &self.agent.assigned, &name, observed_at) else {
            return Ok(None);
        };
        if self.carry_out(&plan)?.is_err() {
            self.request_restart(name);
            return Ok(None);
        }
        self.witness_restart(&name, evidence)?;
        let exit_at = self.soon(2, 120);
        Ok(Some(Task::ShuttingDown { restart, exit_at }))
    }

    fn end_restart(&mut self, restart: Restart) -> Result<(), Violation> {
        self.report.restarts += 1;
        if self.instances.contains_key(&restart.name) {
            self.end_process(&restart.name, ProcessState::Died);
        } else {
            self.world.stop_node(node_named(&restart.name), false);
            self.nodes_shut_down.insert(node_named(&restart.name));
        }
        self.look()?;
        self.carry_out_current(&Plan::of(&self.agent.assigned, Change::EndRestart(restart)))
    }

    fn advance_failover(&mut self, mut task: Box<FailoverTask>) -> Result<Option<Box<FailoverTask>>, Violation> {
        if self.now() < task.due_at {
            return Ok(Some(task));
        }
        let input = match task.step.clone() {
            Step::ConfirmQuorum => match self.confirm_quorum(&mut task) {
                Some(verdict) => Input::Quorum(self.distort_verdict(verdict)),
                None => return Ok(Some(task)),
            },
            Step::AskReader(name) => Input::Reader(self.reader_status(&name)),
            Step::Drain(_) => Input::Done,
            Step::ShutDown(writer) => {
                self.end_process(&writer, ProcessState::Died);
                Input::Done
            }
            Step::ConfigureInstance => Input::Configured(self.next_instance_name()),
            Step::ReadWriter { .. } | Step::NameWriter { .. } if !self.is_store_up() => store_failure(),
            Step::ReadWriter { .. } => Input::Named(Some(self.named.clone())),
            Step::NameWriter { name, replaces } => self.name_writer(&task, name, replaces)?,
            Step::Commit(_) | Step::Abandon(_) => unreachable!("the last step is taken at once"),
        };
        if self.strikes(40) {
            self.kill_agent();
            return Ok(None);
        }
        task.step = (task.failover).step(&self.desired(), &self.agent.assigned, input, self.now());
        task.due_at = match &task.step {
            Step::Commit(plan) => return self.carry_out_current(plan).and_then(|()| self.end_failover()),
            Step::Abandon(refusal) => {
                self.report.failovers_withheld += u64::from(matches!(refusal, Refusal::NoWriteQuorum { .. }));
                return self.end_failover();
            }
            Step::Drain(_) | Step::ShutDown(_) => self.soon(2, 150),
            Step::ReadWriter { after } => self.now() + *after,
            _ => self.soon(1, 10),
        };
        Ok(Some(task))
    }

    fn end_failover(&mut self) -> Result<Option<Box<FailoverTask>>, Violation> {
        if self.agent_down_until.is_none() {
            self.carry_out_current(&Plan::of(&self.agent.assigned, Change::EndFailover))?;
        }
        Ok(None)
    }

    fn confirm_quorum(&mut self, task: &mut FailoverTask) -> Option<Result<(), Refusal>> {
        if task.round.is_none() && self.is_store_up() {
            task.round = Some(self.begin_round(self.survey()));
        }
        match &mut task.round {
            Some(round) => self.advance_round(round, false),
            None => (task.began_at + STORE_TIMEOUT < self.now()).then(|| Err(Refusal::StoreUnavailable(String::new()))),
        }
    }

    /// The request may be lost on its way to the store, or the answer on its way back. The store may then stay down.
    fn name_writer(&mut self, task: &FailoverTask, name: String, replaces: Option<String>) -> Result<Input, Violation> {
        if self.strikes(100) || replaces.as_ref() != Some(&self.named) {
            return Ok(store_failure());
        }
        if task.is_automatic {
            self.witness_automatic_failover(task.began_at)?;
        }
        let round = task.round.as_ref().expect("the descriptor was read");
        self.witness_reader_given_up(&name, &round.evidence)?;
        self.named = name;
        if !self.strikes(200) {
            return Ok(Input::Done);
        }
        self.report.unknown_outcomes += 1;
        if self.strikes(300) {
            self.take_store_down();
        }
        Ok(store_failure())
    }

    fn survey(&self) -> QuorumSurvey {
        let nodes = (0..self.world.nodes.len()).map(node_name);
        QuorumSurvey::new(std::slice::from_ref(self.world.metadata.newest()), nodes)
    }

    fn begin_round(&mut self, survey: QuorumSurvey) -> Round {
        let answers_at = survey.pending().map(|node| (node.to_owned(), self.soon(1, 20)));
        Round {
            answers_at: answers_at.collect(),
            asked_at: self.now(),
            evidence: Evidence::new(self.world.metadata.newest(), self.all_voting_segments()),
            survey,
        }
    }

    /// Delivers the answers that are due, and returns the verdict if there is one.
    fn advance_round(&self, round: &mut Round, is_for_restart: bool) -> Option<Result<(), Refusal>> {
        round.evidence.note_voting(self.all_voting_segments());
        let is_late = round.asked_at + ANSWER_TIMEOUT <= self.now();
        round.answers_at.retain(|name, answer_at| {
            let node = node_named(name);
            let voting = self.voting_segments(node);
            // A node without a process refuses the connection at once.
            let is_over = *answer_at <= self.now() && (voting.is_some() || is_late || !self.world.nodes[node].up);
            if is_over {
                let voting = if is_for_restart {
                    self.distort_answer(node, voting)
                } else {
                    voting
                };
                round.survey.note_answer(name, voting);
            }
            !is_over
        });
        round.survey.verdict()
    }

    fn all_voting_segments(&self) -> BTreeSet<SegmentId> {
        let nodes = 0..self.world.nodes.len();
        nodes.filter_map(|node| self.voting_segments(node)).flatten().collect()
    }

    /// The node's segments that can acknowledge writes, or `None` if the instances' host cannot reach it in both directions.
    fn voting_segments(&self, index: usize) -> Option<BTreeSet<SegmentId>> {
        let (node, here, there) = (&self.world.nodes[index], End::AnyWriter, End::Node(index));
        let is_cut = |pair| self.world.cuts.get(&pair).is_some_and(|until| self.now() < *until);
        if !node.up || node.frozen.is_some() || is_cut((here, there)) || is_cut((there, here)) {
            return None;
        }
        let segments = node.segments.iter();
        let voting = segments.filter(|(_, segment)| segment.vouches() && !segment.is_copying());
        Some(voting.map(|(id, _)| *id).collect())
    }
}

fn store_failure() -> Input {
    Input::StoreFailed("no answer".to_owned())
}
