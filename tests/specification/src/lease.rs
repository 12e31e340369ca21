//! The read lease, as a model of its own with time and without log.
//!
//! Its one property is that no writer may answer a read once a later one may acknowledge a commit. Epochs count from 0, and
//! epoch 0 is the writer at the start. Times are the ticks that remain, which keeps the number of states finite. A delayed request
//! is not modelled, because it only shortens what its sender relies on.

use std::collections::{HashSet, VecDeque};

const EPOCHS_MAX: usize = 3;

/// Each breaks one rule.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Bug {
    /// The successor waits only for a read quorum.
    ReadQuorumIsExclusive,
    /// A segment grants the lease although it has promised a later epoch.
    GrantAfterPromise,
    /// The writer counts the term from the arrival of the reply.
    TermFromReply,
    /// A restarted node assumes that it has granted nothing.
    RestartForgetsGrants,
    /// A segment reports exclusivity before its promise is synced.
    ExclusiveBeforeSync,
    /// A lease is released while its server still has the deadline.
    ReleaseBeforeRevocation,
    /// A release also ends the grants of earlier epochs.
    ReleaseCoversPredecessors,
    /// The server keeps a deadline that the new members do not support.
    DeadlineKeptOverChange,
}

/// What may happen besides renewals, promises and the passing of time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Feature {
    /// Replies are delayed.
    Delays,
    /// Nodes restart, and lose their grants and unsynced promises.
    Restarts,
    /// Leases are revoked and released.
    Releases,
    /// Epoch 0 replaces the first segment by an additional one.
    MembershipChange,
}

/// One configuration.
#[derive(Clone, Copy, Debug)]
pub struct LeaseModel {
    /// The length of a list of members, the write quorum and the read quorum.
    pub quorums: [usize; 3],
    /// Two or three.
    pub epochs_count: usize,
    /// The term, in ticks.
    pub term: u8,
    /// See [`Feature`].
    pub features: &'static [Feature],
    /// The rule that is broken.
    pub bug: Option<Bug>,
}

/// The result of visiting every state.
#[derive(Debug, Default)]
pub struct Verdict {
    /// States visited, up to the names of interchangeable segments.
    pub states_count: usize,
    /// A description of the nearest state in which a stale read is possible.
    pub violation: Option<String>,
    /// Whether the first writer ever held the lease and the last one ever took over. Otherwise the success is vacuous.
    pub is_meaningful: bool,
}

/// One segment, and what each epoch knows about it.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
struct Segment {
    promised: usize,
    synced: usize,
    /// The grant that a restarted node assumes.
    assumed: u8,
    granted: [u8; EPOCHS_MAX],
    /// A reply in flight, with what remains of the term since its request.
    reply: [Option<u8>; EPOCHS_MAX],
    relied_on: [u8; EPOCHS_MAX],
    is_exclusive: [bool; EPOCHS_MAX],
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, Debug)]
enum Lists {
    #[default]
    Old,
    Both,
    New,
}

#[derive(Clone, Default, PartialEq, Eq, Hash, Debug)]
struct State {
    segments: Vec<Segment>,
    latest: usize,
    /// The members that epoch 0 counts, and those in the descriptor, which its successors count.
    counted: Lists,
    recorded: Lists,
    deadline: [u8; EPOCHS_MAX],
    is_revoked: [bool; EPOCHS_MAX],
}

impl LeaseModel {
    /// Visits the states, nearest first, up to the first violation.
    pub fn explore(&self) -> Verdict {
        let spare = usize::from(self.has(Feature::MembershipChange));
        let initial = State {
            segments: vec![Segment::default(); self.quorums[0] + spare],
            ..State::default()
        };
        let (mut visited, mut queue) = (HashSet::from([initial.clone()]), VecDeque::from([initial]));
        let (mut has_read, mut has_taken_over, mut violation) = (false, false, None);
        while let Some(state) = queue.pop_front() {
            let writer = (0..=state.latest)
                .rfind(|epoch| self.may_acknowledge(&state, *epoch))
                .unwrap_or(0);
            if state.deadline[..writer].iter().any(|left| 0 < *left) {
                violation = Some(format!("{state:?}"));
                break;
            }
            has_read |= 0 < state.deadline[0];
            has_taken_over |= writer + 1 == self.epochs_count;
            for mut next in self.successors(&state) {
                self.publish_deadlines(&mut next);
                next.segments[spare..self.quorums[0]].sort_unstable();
                if visited.insert(next.clone()) {
                    queue.push_back(next);
                }
            }
        }
        Verdict {
            states_count: visited.len(),
            violation,
            is_meaningful: has_read && has_taken_over,
        }
    }

    fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    fn is(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }

    fn is_quorum(&self, state: &State, epoch: usize, size: usize, counts: impl Fn(&Segment) -> bool) -> bool {
        let of_list = |first: usize| {
            size <= state.segments[first..][..self.quorums[0]]
                .iter()
                .filter(|one| counts(one))
                .count()
        };
        match if epoch == 0 { state.counted } else { state.recorded } {
            Lists::Old => of_list(0),
            Lists::Both => of_list(0) && of_list(1),
            Lists::New => of_list(1),
        }
    }

    fn may_acknowledge(&self, state: &State, epoch: usize) -> bool {
        let [_, write, read] = self.quorums;
        let size = if self.is(Bug::ReadQuorumIsExclusive) {
            read
        } else {
            write
        };
        epoch == 0 || self.is_quorum(state, epoch, size, |segment| segment.is_exclusive[epoch])
    }

    fn publish_deadlines(&self, state: &mut State) {
        for epoch in 0..=state.latest {
            let is_covered =
                |left: &u8| self.is_quorum(state, epoch, self.quorums[2], |one| *left <= one.relied_on[epoch]);
            let covered = (1..=self.term).rfind(is_covered).unwrap_or(0);
            state.deadline[epoch] = match state.is_revoked[epoch] || !self.may_acknowledge(state, epoch) {
                true => 0,
                false if self.is(Bug::DeadlineKeptOverChange) => covered.max(state.deadline[epoch]),
                false => covered,
            };
        }
    }

    fn successors(&self, state: &State) -> Vec<State> {
        let mut next = Vec::new();
        let mut step = |change: &dyn Fn(&mut State)| {
            let mut state = state.clone();
            change(&mut state);
            next.push(state);
        };
        step(&tick);
        if state.latest + 1 < self.epochs_count {
            step(&|state| state.latest += 1);
        }
        for epoch in (0..state.latest).filter(|_| self.has(Feature::Releases)) {
            step(&|state| state.is_revoked[epoch] = true);
        }
        if self.has(Feature::MembershipChange) {
            match (state.counted, state.recorded, state.latest) {
                (Lists::Old, ..) => step(&|state| state.counted = Lists::Both),
                (_, Lists::Old, 0) => step(&|state| state.recorded = Lists::Both),
                (_, Lists::Both, 0) => step(&|state| state.recorded = Lists::New),
                (_, Lists::New, _) => step(&|state| state.counted = Lists::New),
                _ => {}
            }
        }
        for (index, segment) in state.segments.iter().enumerate() {
            for changed in self.steps_of(state, *segment) {
                step(&|state| state.segments[index] = changed);
            }
        }
        next
    }

    fn steps_of(&self, state: &State, segment: Segment) -> Vec<Segment> {
        let mut next = Vec::new();
        let mut step = |change: &dyn Fn(&mut Segment)| {
            let mut changed = segment;
            change(&mut changed);
            if !self.has(Feature::Restarts) {
                changed.synced = changed.promised;
            }
            next.extend(Some(changed).filter(|changed| *changed != segment));
        };
        if self.has(Feature::Restarts) {
            let assumed = if self.is(Bug::RestartForgetsGrants) {
                0
            } else {
                self.term
            };
            step(&|one| one.synced = one.promised);
            step(&|one| (one.promised, one.granted, one.assumed) = (one.synced, [0; EPOCHS_MAX], assumed));
        }
        for epoch in 0..=state.latest {
            step(&|one| one.promised = one.promised.max(epoch));
            if segment.promised <= epoch || self.is(Bug::GrantAfterPromise) {
                step(&|one| self.renew(one, epoch));
            }
            if let Some(left) = segment.reply[epoch] {
                let left = if self.is(Bug::TermFromReply) { self.term } else { left };
                step(&|one| (one.reply[epoch], one.relied_on[epoch]) = (None, one.relied_on[epoch].max(left)));
            }
            if state.is_revoked[epoch] || self.is(Bug::ReleaseBeforeRevocation) {
                let first = if self.is(Bug::ReleaseCoversPredecessors) {
                    0
                } else {
                    epoch
                };
                step(&|one| one.granted[first..=epoch].fill(0));
            }
        }
        next
    }

    fn renew(&self, segment: &mut Segment, epoch: usize) {
        let promised = if self.is(Bug::ExclusiveBeforeSync) {
            segment.promised
        } else {
            segment.synced
        };
        let have_expired = segment.assumed == 0 && segment.granted[..epoch].iter().all(|left| *left == 0);
        segment.is_exclusive[epoch] |= 0 < epoch && epoch <= promised && have_expired;
        // Nobody waits for the last epoch's lease.
        if epoch + 1 < self.epochs_count {
            segment.granted[epoch] = self.term;
            match self.has(Feature::Delays) {
                true => segment.reply[epoch] = Some(self.term),
                false => segment.relied_on[epoch] = self.term,
            }
        }
    }
}

fn tick(state: &mut State) {
    let timers = state.segments.iter_mut().flat_map(|one| {
        let replies = one.reply.iter_mut().flatten();
        replies
            .chain(&mut one.granted)
            .chain(&mut one.relied_on)
            .chain([&mut one.assumed])
    });
    timers
        .chain(&mut state.deadline)
        .for_each(|left| *left = left.saturating_sub(1));
}

#[cfg(test)]
mod tests {
    use super::Feature::{Delays, MembershipChange, Releases, Restarts};
    use super::*;

    const fn model(quorums: [usize; 3], epochs_count: usize, term: u8, features: &'static [Feature]) -> LeaseModel {
        LeaseModel {
            quorums,
            epochs_count,
            term,
            features,
            bug: None,
        }
    }

    const SIX: LeaseModel = model([6, 4, 3], 2, 2, &[]);
    const FAULTS: LeaseModel = model([3, 2, 2], 2, 1, &[Delays, Restarts, Releases]);
    const THREE_EPOCHS: LeaseModel = model([3, 2, 2], 3, 1, &[Releases]);
    const CHANGE: LeaseModel = model([6, 4, 3], 2, 1, &[MembershipChange]);

    #[test]
    fn no_writer_reads_once_its_successor_may_acknowledge() {
        for model in [SIX, FAULTS, THREE_EPOCHS, CHANGE] {
            let verdict = model.explore();
            println!("{model:?}: {} states", verdict.states_count);
            assert!(
                verdict.violation.is_none() && verdict.is_meaningful,
                "{model:?}: {verdict:?}"
            );
        }
    }

    #[test]
    fn every_injected_bug_is_found() {
        for (bug, model) in [
            (Bug::ReadQuorumIsExclusive, SIX),
            (Bug::GrantAfterPromise, SIX),
            (Bug::TermFromReply, FAULTS),
            (Bug::RestartForgetsGrants, FAULTS),
            (Bug::ExclusiveBeforeSync, FAULTS),
            (Bug::ReleaseBeforeRevocation, FAULTS),
            (Bug::ReleaseCoversPredecessors, THREE_EPOCHS),
            (Bug::DeadlineKeptOverChange, CHANGE),
        ] {
            let verdict = LeaseModel {
                bug: Some(bug),
                ..model
            }
            .explore();
            assert!(verdict.violation.is_some(), "{bug:?} is not found");
        }
    }
}
