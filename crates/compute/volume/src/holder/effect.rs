//! What the holder of the epoch asks of its shell.

use std::time::Duration;

use quorum::Membership;
use units::{GroupId, Zone};
use wire_format::{Member, Request};

use super::planning::PlacementInputs;
use crate::descriptor::VolumeDescriptor;
use crate::membership::{ChangeProgress, Outcome};
use crate::placement::DesiredState;
use crate::rebalancing::RebalancingMove;
use crate::recovered::GroupMembers;

/// What the shell has to do, in this order.
#[derive(Debug)]
pub enum HolderEffect {
    /// Ask a node to make or to remove a segment. One that is made is reported to [`Holder::created`](super::Holder::created).
    Call {
        /// The node's name.
        node: String,
        /// What it is asked.
        request: Request,
    },
    /// Make this the descriptor, and report the outcome to [`Holder::swapped`](super::Holder::swapped). If the metadata store does not
    /// tell the outcome, the shell reads the descriptor again until it knows.
    Swap(VolumeDescriptor),
    /// Run [`PlacementInputs::plan`] on another thread, and give its result to [`Holder::planned`](super::Holder::planned).
    Plan(PlacementInputs),
    /// Have the shipper count so from now on.
    Count {
        /// In this group.
        group: GroupId,
        /// The copies that count.
        membership: Membership,
        /// The copies that are sent log.
        members: Vec<Member>,
    },
    /// Have the shipper connect to a group's copies: without them no change of the group comes to an end.
    Wake(GroupId),
    /// The descriptor names one more group: the shipper takes it on, and it gets stripes.
    AddGroup(GroupMembers),
    /// Tell the control process what is left of an operator's order for a node.
    SetDesiredState {
        /// The node's name.
        node: String,
        /// What is left.
        wish: DesiredState,
    },
    /// Tell the operator.
    Notice(Notice),
    /// End the writer epoch.
    Abdicate(Abdication),
}

/// What an operator may want to know.
#[derive(Debug)]
pub enum Notice {
    /// A change of members begins.
    Began(ChangeProgress),
    /// The holder goes on with a change that an earlier writer epoch recorded.
    Resumed(ChangeProgress),
    /// A change is over.
    Ended(ChangeProgress, Outcome),
    /// A copy leaves a full or slow disk.
    Rebalancing(RebalancingMove),
    /// The group's copy on this node ought to be replaced, but no other node of the zone can take it.
    WithoutSpare(GroupId, String, Zone),
    /// No group could be made: those that there are grow beyond their size.
    NotGrown {
        /// In words.
        why: String,
        /// The pause before the next attempt.
        again_in: Duration,
    },
}

/// Why the holder ends its writer epoch.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Abdication {
    /// A swap failed.
    #[error("the volume's descriptor was changed by another process")]
    Superseded,
    /// Only a volume recovery can give this group a write quorum again.
    #[error("group {} has permanently lost its write quorum: volume recovery will rebuild its segments", .0.raw())]
    QuorumLost(GroupId),
}
