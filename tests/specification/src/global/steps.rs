//! Everything that can happen in a region.

use super::configuration::{Bug, GlobalModel};
use super::state::{Duty, Intent, Log, REGIONS_MAX, RegionId, Set, State, TermId, Zombie};

/// One atomic step of a region.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    /// A peer's history arrives, with the regions that it knew to be removed.
    Merge(TermId, Set),
    /// A new epoch fences the previous one and drops the flush in flight. To keep it equals `Sync` and then `Recover`.
    Recover,
    /// The epoch stores its duty.
    Begin {
        /// Its number exceeds those of all terms, including the ones that the region does not know.
        is_highest: bool,
    },
    /// The writer sends a commit to its segments.
    Commit,
    /// The receiver sends this commit from the feed to its segments.
    Receive(u8),
    /// The flush in flight reaches a write quorum.
    Sync,
    /// The target's report arrives, and the primary stores the target's term.
    HandOver(RegionId),
    /// The volume is kept as a clone, and replaced by a fork at this LSN.
    Rewind(u8),
    /// The volume is kept as a clone, and replaced by a copy of a term's source up to this LSN.
    Seed(TermId, u8),
    /// A superseded epoch takes its next step.
    WakeZombie,
    /// An operator requests a switchover to this region.
    RequestSwitchover(RegionId),
    /// An operator or a timeout cancels the switchover.
    Cancel,
    /// An operator requests a failover.
    RequestFailover,
    /// An operator removes this region.
    Remove(RegionId),
}

impl GlobalModel {
    pub(super) fn regions(&self) -> impl Iterator<Item = RegionId> + use<> {
        (0..self.regions_count).map(RegionId)
    }

    pub(super) fn initial(&self) -> State {
        let state = State {
            terms_count: 1,
            remaining: self.orders,
            ..State::default()
        };
        self.regions().fold(state, |state, at| {
            self.next(&state, at, Step::Begin { is_highest: false })
        })
    }

    /// The steps that a region eventually takes once messages flow.
    pub(super) fn fair_steps(&self, state: &State, at: RegionId, offer: &mut impl FnMut(Step)) {
        let region = &state[at];
        for term in state.term_ids().filter(|_| region.duty != Duty::Detached) {
            for removed in (0..1 << REGIONS_MAX)
                .filter(|set| state[term].sent_with.has(*set))
                .map(Set)
            {
                if self.merged(state, region.record, term, removed) != region.record {
                    offer(Step::Merge(term, removed));
                }
            }
        }
        match region.duty {
            Duty::Detached => {}
            Duty::Undecided => offer(Step::Begin { is_highest: false }),
            Duty::Rewind(to) => offer(Step::Rewind(to)),
            Duty::Write if self.is(Bug::DeposedPrimaryContinues) => {}
            duty if !self.permits(state, at, duty) => offer(Step::Recover),
            Duty::HandOver(to) if self.has_caught_up(state, at, to, region.log) => offer(Step::HandOver(to)),
            _ => {}
        }
        let term = &state[region.record.volume];
        let feed = if self.is(Bug::StreamOutlivesTerm) {
            Some(state[term.primary].log)
        } else {
            term.feed
        };
        match (region.in_flight, feed.and_then(|feed| feed.after(region.log.end()))) {
            (Some(_), _) => offer(Step::Sync),
            (None, Some(commit)) if region.duty == Duty::Receive => offer(Step::Receive(commit)),
            _ => {}
        }
    }

    /// Crashes, requests and choices, which need never happen.
    pub(super) fn optional_steps(&self, state: &State, at: RegionId, offer: &mut impl FnMut(Step)) {
        let (region, remaining) = (&state[at], state.remaining);
        let record = region.record;
        match region.duty {
            Duty::Detached => return,
            Duty::Undecided => offer(Step::Begin { is_highest: true }),
            Duty::Write if region.in_flight.is_none() && 0 < remaining.commits => offer(Step::Commit),
            Duty::Rewind(_) => {
                // The best history may have changed while the copy was made.
                let ranks = self.rank(&state[record.volume])..=self.rank(&state[record.best]);
                for term in state.term_ids().filter(|term| *term != record.volume) {
                    if let Some(feed) = state[term].feed.filter(|_| ranks.contains(&self.rank(&state[term]))) {
                        (state[term].start..=feed.end()).for_each(|end| offer(Step::Seed(term, end)));
                    }
                }
            }
            _ => {}
        }
        offer(Step::Recover);
        if region.zombie.is_some() {
            offer(Step::WakeZombie);
        }
        match record.intent {
            Some(Intent::Switchover(_)) => return offer(Step::Cancel),
            Some(Intent::Failover) => return,
            None if record.removed.has(at.0) => return,
            None => {}
        }
        let is_primary = state[record.best].primary == at;
        if !is_primary && 0 < remaining.failovers {
            offer(Step::RequestFailover);
        }
        for other in self.regions().filter(|other| !record.removed.has(other.0)) {
            if is_primary && other != at && 0 < remaining.switchovers {
                offer(Step::RequestSwitchover(other));
            }
            if is_primary == (other != at) && 0 < remaining.removals {
                offer(Step::Remove(other));
            }
        }
    }

    pub(super) fn next(&self, before: &State, at: RegionId, step: Step) -> State {
        let mut state = *before;
        let region = &before[at];
        match step {
            Step::Merge(term, removed) => state[at].record = self.merged(before, region.record, term, removed),
            Step::Recover => self.recover(&mut state, at),
            Step::Begin { is_highest } => state[at].duty = self.begin(&mut state, at, region.log, is_highest),
            Step::Commit => state[at].in_flight = Some(new_commit(&mut state)),
            Step::Receive(commit) => state[at].in_flight = Some(commit),
            Step::Sync => {
                let commit = state[at].in_flight.take().expect("a flush is in flight");
                state[at].log = region.log.with(commit);
                if region.duty == Duty::Write {
                    state.acknowledged.insert(commit);
                    state[region.record.volume].log = before[region.record.volume].log.with(commit);
                }
            }
            Step::HandOver(to) => {
                self.begin_term(&mut state, at, to, region.log, false);
                state[at].duty = Duty::Undecided;
            }
            Step::Rewind(to) => self.replace_volume(&mut state, at, region.log.through(to)),
            Step::Seed(term, end) => {
                let source = before[term].feed.expect("the term has a source");
                self.replace_volume(&mut state, at, source.through(end));
                state[at].record.seed = (!self.is(Bug::SeedKeepsOldHistory)).then_some(term);
            }
            Step::WakeZombie => self.wake_zombie(&mut state, at),
            Step::RequestSwitchover(to) => {
                state.remaining.switchovers -= 1;
                state[at].record.intent = Some(Intent::Switchover(to));
            }
            Step::Cancel => state[at].record.intent = None,
            Step::RequestFailover => {
                state.remaining.failovers -= 1;
                state[at].record.intent = Some(Intent::Failover);
            }
            Step::Remove(other) => {
                state.remaining.removals -= 1;
                state[at].record.removed.insert(other.0);
            }
        }
        self.send(&mut state, at);
        state
    }

    fn has_caught_up(&self, state: &State, at: RegionId, to: RegionId, log: Log) -> bool {
        let reported = state[state[at].record.best].reported[usize::from(to.0)];
        reported.is_some_and(|highest| log.end() <= highest || self.is(Bug::EarlyHandOver))
    }

    fn recover(&self, state: &mut State, at: RegionId) {
        let region = &mut state[at];
        let survives = match region.duty {
            Duty::Write => self.is(Bug::UnfencedOldPrimary) && region.record.intent.is_some(),
            Duty::HandOver(_) => self.is(Bug::StaleEpochDecides),
            Duty::Undecided => self.is(Bug::UnchangedDecisionNotStored),
            _ => false,
        };
        if survives {
            region.zombie = Some(Zombie {
                duty: region.duty,
                log: region.log,
            });
        }
        (region.duty, region.in_flight) = (Duty::Undecided, None);
    }

    fn wake_zombie(&self, state: &mut State, at: RegionId) {
        let Zombie { duty, log } = state[at].zombie.take().expect("the region has a zombie");
        match duty {
            Duty::Write if 0 < state.remaining.commits => {
                let commit = new_commit(state);
                state.acknowledged.insert(commit);
            }
            Duty::HandOver(to) if self.permits(state, at, duty) && self.has_caught_up(state, at, to, log) => {
                self.begin_term(state, at, to, log, false);
            }
            Duty::Undecided if self.permits(state, at, Duty::Write) => {
                self.begin(state, at, log, false);
            }
            _ => {}
        }
    }

    fn replace_volume(&self, state: &mut State, at: RegionId, log: Log) {
        let region = &mut state[at];
        if !self.is(Bug::NoSurplusClone) {
            region.surplus = region.surplus.union(region.log.commits());
        }
        (region.log, region.duty) = (log, Duty::Undecided);
    }

    /// A region sends its record, and its log or its report, after every step.
    fn send(&self, state: &mut State, at: RegionId) {
        let region = state[at];
        let log = |bug| {
            region
                .in_flight
                .filter(|_| self.is(bug))
                .map_or(region.log, |commit| region.log.with(commit))
        };
        state[region.record.best].sent_with.insert(region.record.removed.0);
        let term = &mut state[region.record.volume];
        let reported = &mut term.reported[usize::from(at.0)];
        match region.duty {
            Duty::Write => term.feed = Some(log(Bug::FeedBeyondDurable)),
            Duty::Receive => *reported = Some(log(Bug::ReportBeyondDurable).end()).max(*reported),
            _ => {}
        }
        // Forgetting the reports that no hand-over can use any more merges equivalent states.
        for term in state.term_ids() {
            let record = state[state[term].primary].record;
            let may_switch = 0 < state.remaining.switchovers || matches!(record.intent, Some(Intent::Switchover(_)));
            if !may_switch || self.rank(&state[term]) < self.rank(&state[record.best]) {
                state[term].reported = [None; REGIONS_MAX];
            }
        }
    }
}

fn new_commit(state: &mut State) -> u8 {
    state.remaining.commits -= 1;
    state.remaining.commits + 1
}
