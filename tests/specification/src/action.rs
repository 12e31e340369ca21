//! The steps that can be taken, as values: a counter-example is a list of them.

use std::fmt;

use crate::descriptor::Membership;
use crate::names::{Epoch, Flush, Lsn, Slot};

/// One step of one actor.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(
    missing_docs,
    reason = "the fields say who and what, and stand in the traces by their names"
)]
pub enum Action {
    /// A recovery takes the next epoch and reads the descriptor.
    Take,
    /// A segment promises the epoch and answers with what it holds.
    Promise { epoch: Epoch, slot: Slot },
    /// A segment answers without a promise.
    Look { epoch: Epoch, slot: Slot },
    /// A recovery has answers enough; it may replace a lost segment.
    Decide {
        epoch: Epoch,
        replaced: Option<(Slot, Slot)>,
    },
    /// An older batch is brought to a segment.
    Copy { epoch: Epoch, slot: Slot, flush: Flush },
    /// The compare-and-swap of a recovery succeeds; it may go back to an earlier point.
    Open {
        epoch: Epoch,
        back_to: Option<(Epoch, Lsn)>,
    },
    /// A writer sends its next flush, with or without a part in group 1.
    Send { epoch: Epoch, wide: bool },
    /// A segment receives a writer's batch.
    Receive { slot: Slot, flush: Flush },
    /// A segment syncs its journal.
    Sync { slot: Slot },
    /// A segment loses power and comes back.
    Restart { slot: Slot },
    /// A segment's disk comes back empty.
    Wipe { slot: Slot },
    /// A writer acknowledges its next flush.
    Acknowledge { epoch: Epoch },
    /// A tail discards what a writer says to be on every full copy.
    Discard { epoch: Epoch, slot: Slot },
    /// A writer makes the new member and counts by both lists.
    CountJointly { epoch: Epoch },
    /// A writer records both lists.
    RecordJoint { epoch: Epoch },
    /// A writer finds the new member complete up to what it has acknowledged.
    FindComplete { epoch: Epoch },
    /// A writer records the new list alone.
    RecordLast { epoch: Epoch },
    /// A writer records the old list alone.
    Undo { epoch: Epoch },
    /// A writer counts by what it has recorded.
    CountRecorded { epoch: Epoch },
    /// The control plane changes the membership by itself.
    ControlRecords { membership: Membership },
    /// A fork takes an epoch, and chooses its cut.
    Fork { timeline: Epoch, cut: Lsn },
    /// A segment folds its records into images, as far as it may.
    Fold { slot: Slot },
    /// A segment tells the fork how much it has below the cut.
    Reach { slot: Slot },
    /// A segment shares its layers with its child segment, which begins.
    Share { slot: Slot },
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Action::Take => write!(f, "the next epoch is taken, and the descriptor read"),
            Action::Promise { epoch, slot } => write!(f, "{slot:?} promises {epoch:?} and says what it holds"),
            Action::Look { epoch, slot } => write!(f, "{slot:?} tells {epoch:?} what it holds, without a promise"),
            Action::Decide { epoch, replaced: None } => write!(f, "recovery {epoch:?} has answers enough and decides"),
            Action::Decide {
                epoch,
                replaced: Some((leaving, coming)),
            } => {
                write!(
                    f,
                    "recovery {epoch:?} has answers enough, decides, and replaces {leaving:?} by {coming:?}"
                )
            }
            Action::Copy { epoch, slot, flush } => write!(f, "epoch {epoch:?} has {flush:?} copied to {slot:?}"),
            Action::Open { epoch, back_to: None } => write!(f, "recovery {epoch:?} records its timeline"),
            Action::Open {
                epoch,
                back_to: Some((timeline, lsn)),
            } => {
                write!(
                    f,
                    "recovery {epoch:?} records its timeline, going back to {lsn:?} of timeline {timeline:?}"
                )
            }
            Action::Send { epoch, wide } => {
                write!(
                    f,
                    "writer {epoch:?} sends a flush to group 0{}",
                    if wide { " and group 1" } else { "" }
                )
            }
            Action::Receive { slot, flush } => write!(f, "{slot:?} receives {flush:?}"),
            Action::Sync { slot } => write!(f, "{slot:?} syncs its journal"),
            Action::Restart { slot } => write!(f, "{slot:?} restarts"),
            Action::Wipe { slot } => write!(f, "{slot:?} comes back with an empty disk"),
            Action::Acknowledge { epoch } => write!(f, "writer {epoch:?} acknowledges its next flush"),
            Action::Discard { epoch, slot } => {
                write!(
                    f,
                    "{slot:?} lets go what writer {epoch:?} says that every full copy has"
                )
            }
            Action::CountJointly { epoch } => {
                write!(f, "writer {epoch:?} makes the new member and counts by both lists")
            }
            Action::RecordJoint { epoch } => write!(f, "writer {epoch:?} records both lists"),
            Action::FindComplete { epoch } => write!(f, "writer {epoch:?} finds the new member complete"),
            Action::RecordLast { epoch } => write!(f, "writer {epoch:?} records the new list"),
            Action::Undo { epoch } => write!(f, "writer {epoch:?} records the old list again"),
            Action::CountRecorded { epoch } => write!(f, "writer {epoch:?} counts by what it recorded"),
            Action::ControlRecords { membership } => match membership.joining {
                Some(joining) => write!(f, "the control plane records {:?} and {joining:?}", membership.current),
                None => write!(f, "the control plane records {:?}", membership.current),
            },
            Action::Fork { timeline, cut } => {
                write!(f, "a fork takes an epoch, to leave timeline {timeline:?} at {cut:?}")
            }
            Action::Fold { slot } => write!(f, "{slot:?} folds what is acknowledged"),
            Action::Reach { slot } => write!(f, "{slot:?} tells the fork how much it has"),
            Action::Share { slot } => write!(f, "{slot:?} shares its layers, and its heir begins"),
        }
    }
}
