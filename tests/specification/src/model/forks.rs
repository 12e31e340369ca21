//! A fork, such as a clone, while its source goes on: with its writers, its openers and its folding (holes 30 to 32).
//!
//! Heirs do not depend on each other, so the first stands for all. From its beginning on a fork is a volume like the one that the
//! rest of the model describes. Its pin is left out: a pin may lapse, and only keeps a fork from being refused.

use crate::action::Action;
use crate::mistake::Mistake;
use crate::model::{Model, State};
use crate::names::{Epoch, FlushSet, Lsn, Seat, Seats};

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
    pub heir: Option<Heir>,
}

/// A copy of the fork, as it begins.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Heir {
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
    /// How far it had folded by then. Only a mistake goes by that.
    pub folded: Lsn,
}

impl Model {
    /// The epoch that the one counter of all volumes gives out next, if the configuration has another.
    pub(crate) fn next_epoch(&self, state: &State) -> Option<Epoch> {
        let of_fork = state
            .fork
            .filter(|_| self.mistake != Some(Mistake::TwoCountersOfEpochs));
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
            Some(fork) if fork.heir.is_none() => {
                for seat in self.configuration.every_seat().iter() {
                    let segment = state.segment(seat);
                    // To fold before the fork is to fold right after its first step, and below the cut it changes nothing.
                    if segment.folded.max(fork.cut) < self.foldable(state, seat) {
                        actions.push(Action::Fold { seat });
                    }
                    match segment.reach {
                        None => actions.push(Action::Reach { seat }),
                        Some(reach) if self.may_share(state, fork, seat, reach) => actions.push(Action::Share { seat }),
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
            heir: None,
        });
    }

    /// The highest floor that a copy may have been told, as far as the copy is complete.
    pub(crate) fn foldable(&self, state: &State, seat: Seat) -> Lsn {
        let segment = state.segment(seat);
        let complete = segment.told(segment.promise).complete;
        complete.min(state.writer(segment.promise).acknowledged)
    }

    /// Step 2.
    pub(crate) fn reach(&self, state: &mut State, seat: Seat) {
        let fork = state.fork.expect("only enabled with a fork");
        let (due, segment) = (self.due(state, fork, seat), state.segment(seat));
        let history = Lsn::ZERO
            .up_to(fork.cut)
            .map(|lsn| state.descriptor.flush_at(fork.timeline, lsn));
        let batches = history.filter(|flush| due.contains(*flush));
        let last = batches.take_while(|flush| segment.held.contains(*flush)).last();
        let looks_early = self.mistake == Some(Mistake::FloorAskedBeforeSharing);
        state.segment_mut(seat).reach = Some(Reach {
            last: last.map_or(Lsn::ZERO, |flush| flush.lsn),
            folded: if looks_early { segment.folded } else { Lsn::ZERO },
        });
    }

    /// Whether a read quorum has told that this copy has its group's last batch, and it has folded nothing above the cut.
    fn may_share(&self, state: &State, fork: Fork, seat: Seat, reach: Reach) -> bool {
        let told = self.group_of(seat).iter().filter_map(|peer| state.segment(peer).reach);
        let told: Vec<Reach> = told.collect();
        let quorum = self.configuration.fence - u8::from(self.mistake == Some(Mistake::OneReachFewer));
        let folded = match self.mistake {
            Some(Mistake::FloorAskedBeforeSharing) => reach.folded,
            _ => state.segment(seat).folded,
        };
        usize::from(quorum) <= told.len() && told.iter().all(|peer| peer.last <= reach.last) && folded <= fork.cut
    }

    /// Steps 3 and 4. The layers have all that the copy holds, also what lies above the cut or on other timelines.
    pub(crate) fn share(&self, state: &mut State, seat: Seat) {
        let fork = state.fork.expect("only enabled with a fork");
        let (history, segment) = (state.descriptor.history(fork.timeline, fork.cut), state.segment(seat));
        let layers = segment.held.iter();
        let sees =
            layers.filter(|flush| history.contains(*flush) || (flush.epoch == fork.epoch && fork.cut < flush.lsn));
        let heir = Some(Heir {
            sees: sees.collect(),
            due: self.due(state, fork, seat),
            folded: segment.folded,
        });
        state.fork = Some(Fork { heir, ..fork });
        for segment in &mut state.segments {
            (segment.reach, segment.folded) = (None, Lsn::ZERO);
        }
    }

    fn group_of(&self, seat: Seat) -> Seats {
        match self.configuration.in_group_0(seat) {
            true => self.configuration.group_0(),
            false => self.configuration.group_1(),
        }
    }

    /// What the group of this seat has of the history up to the cut.
    fn due(&self, state: &State, fork: Fork, seat: Seat) -> FlushSet {
        let history = state.descriptor.history(fork.timeline, fork.cut);
        match self.configuration.in_group_0(seat) {
            true => history,
            false => history.intersection(state.wide),
        }
    }
}
