//! The whole: one state of the volume with everybody who works on it, and every step that can come next.
//!
//! The steps themselves stand with the nouns that take them: [`crate::model::recovery`], [`crate::model::writer`], [`crate::membership`],
//! [`crate::model::segment`], `tails`, [`crate::model::forks`].

pub mod forks;
pub mod recovery;
pub mod segment;
pub mod writer;

use std::hash::Hash;

use crate::action::Action;
use crate::configuration::Configuration;
use crate::descriptor::{Descriptor, Membership};
use crate::injected_bug::InjectedBug;
use crate::model::forks::Fork;
use crate::model::recovery::{Phase, Recovery};
use crate::model::segment::Segment;
use crate::model::writer::Writer;
use crate::names::{EPOCHS_MAX, Epoch, FlushSet, Lsn, Slot, Slots};

/// What is explored: a configuration, and perhaps one rule that is broken.
#[derive(Clone, Debug)]
pub struct Model {
    /// How many of everything.
    pub configuration: Configuration,
    /// The broken rule.
    pub bug: Option<InjectedBug>,
}

/// One state of the world.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct State {
    /// The metadata store.
    pub descriptor: Descriptor,
    /// By epoch; the first epoch's never does anything.
    pub recoveries: [Recovery; EPOCHS_MAX],
    /// By epoch.
    pub writers: [Writer; EPOCHS_MAX],
    /// By slot.
    pub segments: Vec<Segment>,
    /// The flushes that have a part in group 1. Every flush has one in group 0.
    pub wide: FlushSet,
    /// How many disks may still be replaced by empty ones: an injected bug's.
    pub wipes_left: u8,
    /// A new volume that leaves this one's history, once somebody has begun it.
    pub fork: Option<Fork>,
}

impl State {
    /// The segment in a slot.
    pub fn segment(&self, slot: Slot) -> &Segment {
        &self.segments[slot.index()]
    }

    pub(crate) fn segment_mut(&mut self, slot: Slot) -> &mut Segment {
        &mut self.segments[slot.index()]
    }

    /// The recovery that took an epoch.
    pub fn recovery(&self, epoch: Epoch) -> &Recovery {
        &self.recoveries[epoch.index()]
    }

    pub(crate) fn recovery_mut(&mut self, epoch: Epoch) -> &mut Recovery {
        &mut self.recoveries[epoch.index()]
    }

    /// The lists that a recovery works with.
    pub(crate) fn recovery_membership(&self, epoch: Epoch) -> Membership {
        let membership = self.recovery(epoch).membership;
        membership.expect("a recovery at work has read the descriptor")
    }

    /// The writer of an epoch.
    pub fn writer(&self, epoch: Epoch) -> &Writer {
        &self.writers[epoch.index()]
    }

    pub(crate) fn writer_mut(&mut self, epoch: Epoch) -> &mut Writer {
        &mut self.writers[epoch.index()]
    }

    /// The slots of the segments of which this is true.
    pub fn slots_where(&self, condition: impl Fn(&Segment) -> bool) -> Slots {
        let slots = (0..).map(Slot).zip(&self.segments);
        slots
            .filter(|(_, segment)| condition(segment))
            .map(|(slot, _)| slot)
            .collect()
    }

    /// The timeline that an epoch is concerned with, and how far: the one that it writes, or the one that it recovers.
    pub fn recovered_or_written(&self, epoch: Epoch) -> Option<(Epoch, Lsn)> {
        match self.recovery(epoch).phase {
            Phase::Copying { candidate, .. } => Some((self.recovery(epoch).parent, candidate)),
            Phase::Fencing => None,
            Phase::Idle => self
                .descriptor
                .timeline(epoch)
                .map(|_| (epoch, self.writer(epoch).sent)),
        }
    }

    /// Where the last flush with a part in group 1 ends, in a timeline's history up to an LSN.
    pub fn last_wide(&self, timeline: Epoch, through: Lsn) -> Lsn {
        let mut lsns = Lsn::ZERO.up_to(through).rev();
        let is_wide = |lsn: &Lsn| self.wide.contains(self.descriptor.flush_at(timeline, *lsn));
        lsns.find(is_wide).unwrap_or_default()
    }
}

impl Model {
    /// A configuration with every rule in force.
    pub fn correct(configuration: Configuration) -> Model {
        Model {
            configuration,
            bug: None,
        }
    }

    /// One rule broken, where that shows.
    pub fn with(bug: InjectedBug) -> Model {
        Model {
            configuration: bug.shows_in(),
            bug: Some(bug),
        }
    }

    /// A new volume, open in its first epoch.
    pub fn initial(&self) -> State {
        let members = self.configuration.group_0();
        let descriptor = Descriptor::new(members);
        let mut segments = vec![Segment::default(); self.configuration.every_slot().iter().count()];
        for slot in members.union(self.configuration.group_1()).iter() {
            segments[slot.index()] = Segment::born(Epoch::FIRST);
        }
        let mut writers = [Writer::default(); EPOCHS_MAX];
        writers[Epoch::FIRST.index()] =
            Writer::begin(&self.configuration, Epoch::FIRST, Lsn::ZERO, descriptor.membership);
        State {
            descriptor,
            recoveries: [Recovery::default(); EPOCHS_MAX],
            writers,
            segments,
            wide: FlushSet::EMPTY,
            wipes_left: u8::from(self.bug == Some(InjectedBug::EmptyDiskUnderItsOldName)),
            fork: None,
        }
    }

    /// Every step that can be taken next.
    pub fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        self.recovery_actions(state, actions);
        self.writer_actions(state, actions);
        self.membership_actions(state, actions);
        self.tail_actions(state, actions);
        self.fork_actions(state, actions);
        self.segment_actions(state, actions);
    }

    fn segment_actions(&self, state: &State, actions: &mut Vec<Action>) {
        for slot in self.configuration.every_slot().iter() {
            let segment = state.segment(slot);
            if !segment.unsynced.is_empty() {
                actions.push(Action::Sync { slot });
            }
            if !segment.unsynced.is_empty() || segment.journaled_promise < segment.promise {
                actions.push(Action::Restart { slot });
            }
            if 0 < state.wipes_left && segment.promise != Epoch::NONE {
                actions.push(Action::Wipe { slot });
            }
        }
    }

    /// The state after a step.
    pub fn next(&self, state: &State, action: Action) -> State {
        let mut next = state.clone();
        let state = &mut next;
        match action {
            Action::Take => self.take_epoch(state),
            Action::Promise { epoch, slot } => self.promise(state, epoch, slot),
            Action::Look { epoch, slot } => self.look(state, epoch, slot),
            Action::Decide { epoch, replaced } => self.decide(state, epoch, replaced),
            Action::Copy { epoch, slot, flush } => self.take(state, slot, epoch, flush),
            Action::Open { epoch, back_to } => self.open(state, epoch, back_to),
            Action::Send { epoch, wide } => self.send(state, epoch, wide),
            Action::Receive { slot, flush } => self.take(state, slot, flush.epoch, flush),
            Action::Sync { slot } => self.sync(state, slot),
            Action::Restart { slot } => state.segment_mut(slot).restart(),
            Action::Wipe { slot } => {
                state.segment_mut(slot).wipe();
                state.wipes_left -= 1;
            }
            Action::Acknowledge { epoch } => self.acknowledge(state, epoch),
            Action::Discard { epoch, slot } => self.discard(state, epoch, slot),
            Action::CountJointly { epoch } => self.count_jointly(state, epoch),
            Action::RecordJoint { epoch } => self.descriptor_membership(state, epoch, self.joint()),
            Action::FindComplete { epoch } => state.writer_mut(epoch).new_member_complete = true,
            Action::RecordLast { epoch } => {
                let new = self.joint().joining.expect("both lists are there");
                self.descriptor_membership(state, epoch, Membership::with_one_list(new));
            }
            Action::Undo { epoch } => {
                let old = self.joint().current;
                self.descriptor_membership(state, epoch, Membership::with_one_list(old));
            }
            Action::CountRecorded { epoch } => self.count_recorded(state, epoch),
            Action::ControlRecords { membership } => self.control_records(state, membership),
            Action::Fork { timeline, cut } => self.fork(state, timeline, cut),
            Action::Fold { slot } => state.segment_mut(slot).folded = self.foldable(state, slot),
            Action::Reach { slot } => self.reach(state, slot),
            Action::Share { slot } => self.share(state, slot),
        }
        next
    }

    /// Brings states that differ only in the names of interchangeable segments into one form. No rule asks for a segment's
    /// name, only for how many there are in a list; so one of them stands for all.
    pub fn canonical(&self, mut state: State) -> State {
        for class in self.configuration.interchangeable() {
            state.segments[class].sort_unstable();
        }
        state
    }
}
