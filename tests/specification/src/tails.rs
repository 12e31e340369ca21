//! Members that keep log only (hole 29).
//!
//! The holder of the epoch hears how far every full copy is complete, and tells the tails. What is durable and on every full
//! copy they discard: the instance that opens the volume later has a full copy among those that promise.

use crate::action::Action;
use crate::injected_bug::InjectedBug;
use crate::model::{Model, State};
use crate::names::{Epoch, FlushSet, Lsn, Slot};

impl Model {
    /// What tails can do in this state.
    pub(crate) fn tail_actions(&self, state: &State, actions: &mut Vec<Action>) {
        for (epoch, _) in state.descriptor.opened() {
            for slot in self.configuration.tails().iter() {
                let segment = state.segment(slot);
                let goes = self.unwanted(state, epoch, slot);
                if segment.promise == epoch && !segment.gone.includes(goes) {
                    actions.push(Action::Discard { epoch, slot });
                }
            }
        }
    }

    /// What of a tail's log nobody will ask it for, as the writer of this epoch knows.
    fn unwanted(&self, state: &State, epoch: Epoch, slot: Slot) -> FlushSet {
        let durable = state.writer(epoch).acknowledged;
        let full = self.configuration.group_0().without(self.configuration.tails());
        let complete = full.iter().map(|slot| state.segment(slot).told(epoch).complete);
        let on_every_full = match self.bug {
            Some(InjectedBug::DiscardTooEarly) => durable,
            _ => complete.min().unwrap_or(Lsn::ZERO),
        };
        let history = state.descriptor.history(epoch, durable.min(on_every_full));
        history.intersection(state.segment(slot).held)
    }

    pub(crate) fn discard(&self, state: &mut State, epoch: Epoch, slot: Slot) {
        let goes = self.unwanted(state, epoch, slot);
        let segment = state.segment_mut(slot);
        segment.gone = segment.gone.union(goes);
    }
}
