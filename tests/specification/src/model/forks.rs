//! A fork, such as a clone, while its source goes on: with its writers, its recoveries and its folding (holes 30 to 32).
//!
//! Child segments do not depend on each other, so the first stands for all. From its beginning on a fork is a volume like the one that the
//! rest of the model describes. Its pin is left out: a pin may lapse, and only keeps a fork from being refused.

use crate::action::Action;
use crate::injected_bug::InjectedBug;
use crate::model::{Model, State};
use crate::names::{Epoch, FlushSet, Lsn, Slot, Slots};

/// The one fork that is made.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Fork {
    /// Its first own epoch.
    pub epoch: Epoch,
    /// The source's timeline whose history it leaves,
    pub timeline: Epoch,
    /// and where.
    pub cut: Lsn,
    /// Once a copy has shared its layers.
    pub child: Option<Child>,
}

/// A copy of the fork, as it begins.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Child {
    /// What its path sees of the shared layers.
    pub sees: FlushSet,
    /// What its group has of the history up to the cut.
    pub due: FlushSet,
    /// Its images have swallowed the records up to here.
    pub folded: Lsn,
}

/// What a copy of the source has told the fork.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Reach {
    /// Its last batch at or below the cut, without a gap before it.
    pub last: Lsn,
    /// How far it had folded by then. Only an injected bug goes by that.
    pub folded: Lsn,
}

impl Model {
    /// The epoch that the one counter of all volumes gives out next, if the configuration has another.
    pub(crate) fn next_epoch(&self, state: &State) -> Option<Epoch> {
        let of_fork = state
            .fork
            .filter(|_| self.bug != Some(InjectedBug::TwoCountersOfEpochs));
        let last = of_fork
            .map_or(Epoch::NONE, |fork| fork.epoch)
            .max(state.descriptor.taken);
        (last.index() + 1 < usize::from(self.configuration.epochs)).then(|| last.next())
    }

    /// What a fork and the copies of its source can do in this state.
    pub(crate) fn fork_actions(&self, state: &State, actions: &mut Vec<Action>) {
        match state.fork {
            None if self.configuration.fork && self.next_epoch(state).is_some() => {
                for (timeline, opened) in state.descriptor.opened() {
                    let cuts = opened.branch.up_to(state.writer(timeline).acknowledged);
                    actions.extend(cuts.map(|cut| Action::Fork { timeline, cut }));
                }
            }
            Some(fork) if fork.child.is_none() => {
                for slot in self.configuration.every_slot().iter() {
                    let segment = state.segment(slot);
                    // To fold before the fork is to fold right after its first step, and below the cut it changes nothing.
                    if segment.folded.max(fork.cut) < self.foldable(state, slot) {
                        actions.push(Action::Fold { slot });
                    }
                    match segment.reach {
                        None => actions.push(Action::Reach { slot }),
                        Some(reach) if self.may_share(state, fork, slot, reach) => actions.push(Action::Share { slot }),
                        Some(_) => {}
                    }
                }
            }
            _ => {}
        }
    }

    /// Step 1.
    pub(crate) fn fork(&self, state: &mut State, timeline: Epoch, cut: Lsn) {
        state.fork = Some(Fork {
            epoch: self.next_epoch(state).expect("only enabled with an epoch left"),
            timeline,
            cut,
            child: None,
        });
    }

    /// The highest floor that a copy may have been told, as far as the copy is complete.
    pub(crate) fn foldable(&self, state: &State, slot: Slot) -> Lsn {
        let segment = state.segment(slot);
        let complete = segment.told(segment.promise).complete;
        complete.min(state.writer(segment.promise).acknowledged)
    }

    /// Step 2.
    pub(crate) fn reach(&self, state: &mut State, slot: Slot) {
        let fork = state.fork.expect("only enabled with a fork");
        let (due, segment) = (self.due(state, fork, slot), state.segment(slot));
        let history = Lsn::ZERO
            .up_to(fork.cut)
            .map(|lsn| state.descriptor.flush_at(fork.timeline, lsn));
        let batches = history.filter(|flush| due.contains(*flush));
        let last = batches.take_while(|flush| segment.held.contains(*flush)).last();
        let looks_early = self.bug == Some(InjectedBug::FloorAskedBeforeSharing);
        state.segment_mut(slot).reach = Some(Reach {
            last: last.map_or(Lsn::ZERO, |flush| flush.lsn),
            folded: if looks_early { segment.folded } else { Lsn::ZERO },
        });
    }

    /// Whether a read quorum has told that this copy has its group's last batch, and it has folded nothing above the cut.
    fn may_share(&self, state: &State, fork: Fork, slot: Slot, reach: Reach) -> bool {
        let told = self.group_of(slot).iter().filter_map(|peer| state.segment(peer).reach);
        let told: Vec<Reach> = told.collect();
        let quorum = self.configuration.fence - u8::from(self.bug == Some(InjectedBug::OneReachFewer));
        let folded = match self.bug {
            Some(InjectedBug::FloorAskedBeforeSharing) => reach.folded,
            _ => state.segment(slot).folded,
        };
        usize::from(quorum) <= told.len() && told.iter().all(|peer| peer.last <= reach.last) && folded <= fork.cut
    }

    /// Steps 3 and 4. The layers have all that the copy holds, also what lies above the cut or on other timelines.
    pub(crate) fn share(&self, state: &mut State, slot: Slot) {
        let fork = state.fork.expect("only enabled with a fork");
        let (history, segment) = (state.descriptor.history(fork.timeline, fork.cut), state.segment(slot));
        let layers = segment.held.iter();
        let sees =
            layers.filter(|flush| history.contains(*flush) || (flush.epoch == fork.epoch && fork.cut < flush.lsn));
        let child = Some(Child {
            sees: sees.collect(),
            due: self.due(state, fork, slot),
            folded: segment.folded,
        });
        state.fork = Some(Fork { child, ..fork });
        for segment in &mut state.segments {
            (segment.reach, segment.folded) = (None, Lsn::ZERO);
        }
    }

    fn group_of(&self, slot: Slot) -> Slots {
        match self.configuration.in_group_0(slot) {
            true => self.configuration.group_0(),
            false => self.configuration.group_1(),
        }
    }

    /// What the group of this slot has of the history up to the cut.
    fn due(&self, state: &State, fork: Fork, slot: Slot) -> FlushSet {
        let history = state.descriptor.history(fork.timeline, fork.cut);
        match self.configuration.in_group_0(slot) {
            true => history,
            false => history.intersection(state.wide),
        }
    }
}
