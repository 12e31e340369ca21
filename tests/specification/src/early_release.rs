//! Early lock release, as a model of its own with one server and a log that becomes durable in order.
//!
//! Each session runs one transaction and then answers. A value is represented by the log position of the latest commit that it was
//! derived from. The one property is that no value leaves the server while that position is not durable, apart from provisional replies.
//! A crash is not a step, because it can lose exactly what is not durable.

use crate::explorer::{Exploration, Graph, search};

const SESSIONS_MAX: usize = 3;
/// Each table has one row. A commit that has written only the last table writes no log.
const TABLES_COUNT: usize = 3;
const UNLOGGED: usize = TABLES_COUNT - 1;
const PROPERTY: &str = "whatever leaves the server is durable";

/// Each breaks one rule.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Bug {
    /// A reply does not wait for the marks.
    NoWaitBeforeReply,
    /// A commit marks its tables after it has become visible.
    MarkAfterRelease,
    /// A commit counts the suspensions before it publishes its position.
    CountBeforeMark,
    /// A suspension reads the latest position before it is counted.
    ReadBeforeSuspension,
    /// A suspension does not wait for the commits that are already visible.
    SuspensionDoesNotWait,
    /// A rollback forgets what the transaction has read.
    RollbackForgets,
    /// A commit without log does not wait for what it has read.
    UnloggedCommitDoesNotWait,
    /// An early commit is acknowledged without waiting for its own position.
    NoWaitAfterRelease,
}

/// One configuration.
#[derive(Clone, Copy, Debug)]
pub struct EarlyReleaseModel {
    /// Two or three.
    pub sessions_count: usize,
    /// The statements, replies and suspensions of each transaction.
    pub steps_count: u8,
    /// The rule that is broken.
    pub bug: Option<Bug>,
}

/// A step of the storage nodes, or of the session with this number.
#[derive(Clone, Copy, Debug)]
pub enum Step {
    /// The next commit becomes durable.
    Acknowledge,
    /// Reads a table's row.
    Read(usize, usize),
    /// Locks, reads and writes a table's row.
    Write(usize, usize),
    /// Begins a reply inside the transaction.
    Reply(usize),
    /// Sends a reply without waiting, in a transaction that has written.
    ReplyProvisionally(usize),
    /// Begins to suspend early release.
    Suspend(usize),
    /// Begins the commit.
    Commit(usize),
    /// Begins to release the locks of a commit that is waiting.
    ReleaseEarly(usize),
    /// Rolls back.
    Abort(usize),
    /// Takes the next step of what the session has begun.
    Continue(usize),
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
enum Phase {
    #[default]
    Working,
    /// It waits for `awaited`, and then sends a reply.
    Replying,
    /// It has taken the first of the two steps of a suspension.
    Suspending,
    /// It waits for `awaited`, and then sends every row without further checks.
    Suspended,
    /// It waits for `awaited`, and then makes its writes visible.
    Committing,
    /// It has taken the first of the two steps of an early release.
    Releasing,
    /// It has taken both, and makes its writes visible next.
    Released,
    /// Only with [`Bug::MarkAfterRelease`].
    Unmarked,
    /// It waits for `awaited`, and then sends its last reply.
    Answering,
    Done,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
struct Session {
    phase: Phase,
    steps_count: u8,
    used: [bool; TABLES_COUNT],
    written: [bool; TABLES_COUNT],
    /// What its results really depend on. No rule reads this.
    derived_from: u8,
    awaited: u8,
    is_suspending: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, Debug)]
struct State {
    sessions: [Session; SESSIONS_MAX],
    rows: [u8; TABLES_COUNT],
    is_locked: [bool; TABLES_COUNT],
    marks: [u8; TABLES_COUNT],
    logged: u8,
    durable: u8,
    has_leaked: bool,
}

impl EarlyReleaseModel {
    /// Visits every state. The flag says whether a session ever read a commit that was not durable; otherwise a success is vacuous.
    pub fn explore(&self) -> (Exploration<Step>, bool) {
        let mut initial = State::default();
        for unused in &mut initial.sessions[self.sessions_count..] {
            unused.phase = Phase::Done;
        }
        let graph = Graph {
            initial,
            actions: &|state, steps| self.steps(state, steps),
            next: &|state, step| {
                let mut next = self.next(*state, step);
                next.sessions.sort_unstable();
                next
            },
        };
        let mut has_read_early = false;
        let found = search(&graph, usize::MAX, |state| {
            let has_read = |one: &Session| one.phase == Phase::Working && state.durable < one.derived_from;
            has_read_early |= state.sessions.iter().any(has_read);
            state.has_leaked.then_some(PROPERTY)
        });
        (found, has_read_early)
    }

    fn is(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }

    fn steps(&self, state: &State, steps: &mut Vec<Step>) {
        steps.extend((state.durable < state.logged).then_some(Step::Acknowledge));
        for (number, session) in state.sessions.iter().enumerate() {
            let is_durable = session.awaited <= state.durable;
            match session.phase {
                Phase::Working => {
                    steps.extend([Step::Commit(number), Step::Abort(number)]);
                    if session.steps_count < self.steps_count {
                        for (table, is_locked) in state.is_locked.iter().enumerate() {
                            steps.push(Step::Read(number, table));
                            steps.extend((!is_locked).then_some(Step::Write(number, table)));
                        }
                        steps.extend([Step::Reply(number), Step::Suspend(number)]);
                        steps.extend(session.has_written().then_some(Step::ReplyProvisionally(number)));
                    }
                }
                Phase::Committing if !is_durable && session.has_log() => steps.push(Step::ReleaseEarly(number)),
                Phase::Replying | Phase::Suspended | Phase::Committing | Phase::Answering => {
                    steps.extend(is_durable.then_some(Step::Continue(number)));
                }
                Phase::Suspending | Phase::Releasing | Phase::Released | Phase::Unmarked => {
                    steps.push(Step::Continue(number));
                }
                Phase::Done => {}
            }
        }
    }

    fn next(&self, mut state: State, step: Step) -> State {
        let number = match step {
            Step::Acknowledge => {
                state.durable += 1;
                return state;
            }
            Step::Read(number, _) | Step::Write(number, _) | Step::Reply(number) | Step::ReplyProvisionally(number) => {
                number
            }
            Step::Suspend(number) | Step::Commit(number) | Step::ReleaseEarly(number) => number,
            Step::Abort(number) | Step::Continue(number) => number,
        };
        let mut session = state.sessions[number];
        session.steps_count += u8::from(session.phase == Phase::Working);
        match step {
            Step::Acknowledge | Step::ReplyProvisionally(_) => {}
            Step::Read(_, table) => session.read(&state, table),
            Step::Write(_, table) => {
                session.read(&state, table);
                (session.written[table], state.is_locked[table]) = (true, true);
            }
            Step::Reply(_) if self.is(Bug::NoWaitBeforeReply) => state.send(session.derived_from),
            Step::Reply(_) => (session.phase, session.awaited) = (Phase::Replying, session.dependency(&state)),
            Step::Suspend(_) if self.is(Bug::ReadBeforeSuspension) => {
                (session.phase, session.awaited) = (Phase::Suspending, state.latest());
            }
            Step::Suspend(_) => (session.phase, session.is_suspending) = (Phase::Suspending, true),
            Step::Commit(_) => self.commit(&mut state, &mut session),
            Step::ReleaseEarly(_) if self.is(Bug::CountBeforeMark) => {
                if !state.is_suspended() {
                    session.phase = Phase::Releasing;
                }
            }
            Step::ReleaseEarly(_) => {
                if !self.is(Bug::MarkAfterRelease) {
                    state.mark(&session);
                }
                session.phase = Phase::Releasing;
            }
            Step::Abort(_) => {
                let forgets = self.is(Bug::RollbackForgets);
                session.awaited = if forgets { 0 } else { session.dependency(&state) };
                session.end(&mut state);
            }
            Step::Continue(_) => self.continue_step(&mut state, &mut session),
        }
        state.sessions[number] = session;
        state
    }

    /// A commit with log waits for its own position, which is beyond all that it has read.
    fn commit(&self, state: &mut State, session: &mut Session) {
        if session.has_log() {
            state.logged += 1;
            (session.awaited, session.derived_from) = (state.logged, state.logged);
        } else {
            session.awaited = session.dependency(state);
        }
        (session.phase, session.used, session.steps_count) = (Phase::Committing, [false; TABLES_COUNT], 0);
        if !session.has_log() && self.is(Bug::UnloggedCommitDoesNotWait) {
            state.show(session);
            session.end(state);
        }
    }

    fn continue_step(&self, state: &mut State, session: &mut Session) {
        match session.phase {
            Phase::Replying => {
                state.send(session.derived_from);
                (session.phase, session.awaited) = (Phase::Working, 0);
            }
            Phase::Suspending => {
                if !self.is(Bug::ReadBeforeSuspension) && !self.is(Bug::SuspensionDoesNotWait) {
                    session.awaited = state.latest();
                }
                (session.phase, session.is_suspending) = (Phase::Suspended, true);
            }
            Phase::Suspended => {
                state.send(state.rows.into_iter().fold(session.derived_from, u8::max));
                (session.phase, session.awaited) = (Phase::Working, 0);
            }
            Phase::Releasing if self.is(Bug::CountBeforeMark) => {
                state.mark(session);
                session.phase = Phase::Released;
            }
            Phase::Releasing if state.is_suspended() => session.phase = Phase::Committing,
            Phase::Releasing => session.phase = Phase::Released,
            Phase::Released if self.is(Bug::MarkAfterRelease) => {
                state.show(session);
                session.phase = Phase::Unmarked;
            }
            Phase::Unmarked => {
                state.mark(session);
                session.end(state);
            }
            Phase::Committing | Phase::Released => {
                state.show(session);
                session.end(state);
                if self.is(Bug::NoWaitAfterRelease) {
                    session.awaited = 0;
                }
            }
            Phase::Answering => {
                state.send(session.derived_from);
                *session = Session::default();
                session.phase = Phase::Done;
            }
            Phase::Working | Phase::Done => unreachable!("it has begun nothing"),
        }
    }
}

impl Session {
    fn has_written(&self) -> bool {
        self.written.contains(&true)
    }

    fn has_log(&self) -> bool {
        self.written[..UNLOGGED].contains(&true)
    }

    fn read(&mut self, state: &State, table: usize) {
        (self.used[table], self.derived_from) = (true, self.derived_from.max(state.rows[table]));
    }

    fn dependency(&self, state: &State) -> u8 {
        let used = (0..TABLES_COUNT).filter(|table| self.used[*table]);
        used.map(|table| state.marks[table]).max().unwrap_or(0)
    }

    fn written_tables(&self) -> impl Iterator<Item = usize> {
        (0..TABLES_COUNT).filter(|table| self.written[*table])
    }

    fn end(&mut self, state: &mut State) {
        self.written_tables().for_each(|table| state.is_locked[table] = false);
        *self = Session {
            phase: Phase::Answering,
            derived_from: self.derived_from,
            awaited: self.awaited,
            ..Session::default()
        };
    }
}

impl State {
    fn latest(&self) -> u8 {
        self.marks.into_iter().fold(0, u8::max)
    }

    fn is_suspended(&self) -> bool {
        self.sessions.iter().any(|session| session.is_suspending)
    }

    fn mark(&mut self, session: &Session) {
        for table in session.written_tables() {
            self.marks[table] = self.marks[table].max(session.awaited);
        }
    }

    fn show(&mut self, session: &Session) {
        session
            .written_tables()
            .for_each(|table| self.rows[table] = session.derived_from);
    }

    fn send(&mut self, derived_from: u8) {
        self.has_leaked |= self.durable < derived_from;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn model(sessions_count: usize, steps_count: u8, bug: Option<Bug>) -> EarlyReleaseModel {
        EarlyReleaseModel {
            sessions_count,
            steps_count,
            bug,
        }
    }

    #[test]
    fn nothing_leaves_before_it_is_durable() {
        for model in [model(2, 4, None), model(3, 2, None)] {
            let (found, has_read_early) = model.explore();
            println!("{model:?}: {} states", found.states);
            assert!(found.exhaustive && has_read_early, "{model:?}: {:?}", found.violation);
        }
    }

    #[test]
    fn every_injected_bug_is_found() {
        for bug in [
            Bug::NoWaitBeforeReply,
            Bug::MarkAfterRelease,
            Bug::CountBeforeMark,
            Bug::ReadBeforeSuspension,
            Bug::SuspensionDoesNotWait,
            Bug::RollbackForgets,
            Bug::UnloggedCommitDoesNotWait,
            Bug::NoWaitAfterRelease,
        ] {
            let (found, _) = model(3, 2, Some(bug)).explore();
            assert!(found.violation.is_some(), "{bug:?} is not found");
        }
    }
}
