//! The copies of a volume that a backtrack has left follow those of the present one: each stands on the node where the present volume
//! has the copy of the same group and place. So they leave drained and lost nodes, and a fork of them finds its layers where it is made.
//!
//! Nobody writes such a volume, so no log waits for two lists. [`look`] keeps nothing between two calls: the descriptor says which
//! copies move, and the nodes how far they are. Its shell may die at any moment.
//!
//! Invariants:
//! - A new segment is in the descriptor before it is made, and an old one is removed only after it has left the descriptor.
//! - A new segment takes the old one's place once it has the group's last batch, which a read quorum has told.
//! - No copy moves before the present volume's has: what an operator has ordered or forbidden holds for both.

use std::collections::BTreeMap;

use timeline::Path;
use units::{Lsn, Position, SegmentId, SegmentKind};
use wire_format::message::{Request, SegmentHealth, SegmentStatus};

use crate::creation::create_copy;
use crate::descriptor::{DescriptorError, GroupDescriptor, MemberDescriptor, VolumeDescriptor};
use crate::fleet::Identities;
use crate::holder::CHANGES_MAX;
use crate::placement::strays;

/// The segments of every node that answers, by the node's name.
pub type Holdings = BTreeMap<String, BTreeMap<SegmentId, SegmentStatus>>;

/// What there is to do, in this order.
#[derive(Clone, PartialEq, Default, Debug)]
pub struct Upkeep {
    /// The volume's next descriptor. If that is not recorded, the orders do not hold.
    pub next: Option<VolumeDescriptor>,
    /// Requests, by the name of their node. The next look sees what came of them.
    pub orders: BTreeMap<String, Vec<Request>>,
}

/// Looks at a volume that was `left`, beside the cluster's `present` one.
pub fn look(
    left: &VolumeDescriptor,
    present: &VolumeDescriptor,
    holdings: &Holdings,
    identities: &mut Identities,
) -> Result<Upkeep, DescriptorError> {
    let path = left.path()?;
    let view = View { path, holdings };
    let mut room = CHANGES_MAX.saturating_sub(left.groups.iter().filter(|group| view.is_moving(group)).count());
    let (mut next, mut upkeep) = (left.clone(), Upkeep::default());
    // A fork has all groups of its source.
    for (group, wanted) in next.groups.iter_mut().zip(&present.groups) {
        let changed = match joiner(group) {
            Some(new) => view.conclude(group, wanted, new),
            None if 0 < room => view.begin(group, wanted, identities).inspect(|_| room -= 1),
            None => None,
        };
        let is_told = changed.is_some() || view.is_moving(group);
        *group = changed.unwrap_or_else(|| group.clone());
        if is_told {
            view.tell(left, group, &mut upkeep)?;
        }
    }
    let ours = holdings.iter().flat_map(|(node, held)| {
        let ours = held.values().filter(|held| held.volume == left.volume);
        ours.map(move |held| ((node, held.promised), held.segment))
    });
    for ((node, epoch), segment) in strays(&next, ours, |_| false) {
        upkeep.order(node, Request::RemoveSegment { segment, epoch });
    }
    upkeep.next = (next != *left).then_some(next);
    Ok(upkeep)
}

impl Upkeep {
    fn order(&mut self, node: &str, request: Request) {
        self.orders.entry(node.to_owned()).or_default().push(request);
    }
}

/// The copy that is being made, with its place in the list.
fn joiner(group: &GroupDescriptor) -> Option<(usize, &MemberDescriptor)> {
    let mut places = group.joining.iter().flatten().enumerate();
    places.find(|(_, copy)| !group.members.contains(copy))
}

/// The present volume's segment that the one at `place` follows. Two segments of a zone cannot exchange their nodes, so a tail
/// segment that is to become full stays on its node if the present volume has a full segment there.
fn model<'a>(group: &GroupDescriptor, wanted: &'a GroupDescriptor, place: usize) -> Option<&'a MemberDescriptor> {
    let (copy, there) = (group.members.get(place)?, wanted.members.get(place)?);
    let beside = wanted
        .members
        .iter()
        .find(|other| other.node == copy.node && other.kind == there.kind);
    Some(beside.filter(|_| copy.kind != there.kind).unwrap_or(there))
}

/// What the nodes say, as far as it counts in the volume's history.
struct View<'a> {
    path: Path,
    holdings: &'a Holdings,
}

impl View<'_> {
    fn status(&self, copy: &MemberDescriptor) -> Option<&SegmentStatus> {
        self.holdings.get(&copy.node)?.get(&copy.segment)
    }

    fn is_moving(&self, group: &GroupDescriptor) -> bool {
        joiner(group).is_some_and(|(_, new)| self.holdings.contains_key(&new.node)) && self.has_read_quorum(group)
    }

    fn has_read_quorum(&self, group: &GroupDescriptor) -> bool {
        let whole = group.all_members().into_iter().filter(|copy| self.is_whole(copy));
        group.membership().fenced(&whole.map(|copy| copy.segment).collect())
    }

    fn is_whole(&self, copy: &MemberDescriptor) -> bool {
        self.status(copy).is_some_and(|held| held.vouches && !held.copying)
    }

    fn is_damaged(&self, copy: &MemberDescriptor) -> bool {
        self.status(copy)
            .is_some_and(|held| held.health() == SegmentHealth::Damaged)
    }

    /// A copy that slept through the last opening may end with a flush that the opening left out. It tells once it knows the path.
    fn complete(&self, copy: &MemberDescriptor) -> Option<Lsn> {
        let complete = self.status(copy).filter(|_| self.is_whole(copy))?.complete;
        (complete == Position::ZERO || self.path.sees(complete)).then_some(complete.lsn)
    }

    /// Both lists, if a copy is lost or differs in node or kind from what is `wanted`. Full copies go first: tails then have less to take.
    fn begin(
        &self,
        group: &GroupDescriptor,
        wanted: &GroupDescriptor,
        identities: &mut Identities,
    ) -> Option<GroupDescriptor> {
        let has_to_move = |(copy, there): &(&MemberDescriptor, &MemberDescriptor)| match copy.node == there.node {
            true => copy.kind != there.kind || self.status(copy).is_none() || self.is_damaged(copy),
            false => group.members.iter().all(|other| other.node != there.node),
        };
        let places = group.members.iter().enumerate();
        let places = places.filter_map(|(place, copy)| Some((copy, model(group, wanted, place)?)));
        let due = places.filter(|(_, there)| self.is_whole(there)).filter(has_to_move);
        let (leaving, there) = due.min_by_key(|(copy, _)| copy.kind == SegmentKind::Tail)?;
        let new = MemberDescriptor {
            segment: identities.draw(),
            ..there.clone()
        };
        Some(group.joint(leaving.segment, new)).filter(|joint| self.is_moving(joint))
    }

    /// One list again: the new one once its copy has everything, the old one if that copy is of no use.
    fn conclude(
        &self,
        group: &GroupDescriptor,
        wanted: &GroupDescriptor,
        (place, new): (usize, &MemberDescriptor),
    ) -> Option<GroupDescriptor> {
        if self.is_damaged(new) || model(group, wanted, place).is_none_or(|there| there.node != new.node) {
            return Some(group.with_one_list(group.members.clone()));
        }
        let (last, complete) = (group.last_batch(|copy| self.complete(copy))?, self.complete(new)?);
        let members = group.joining.clone().filter(|_| last <= complete)?;
        Some(group.with_one_list(members))
    }

    /// Says to a group's copies what a writer would: who they are, which history they have, and where it ends.
    fn tell(
        &self,
        left: &VolumeDescriptor,
        group: &GroupDescriptor,
        upkeep: &mut Upkeep,
    ) -> Result<(), DescriptorError> {
        if let Some((_, new)) = joiner(group).filter(|(_, new)| self.status(new).is_none()) {
            upkeep.order(&new.node, create_copy(left, group, new)?);
        }
        let (copies, epoch) = (group.all_members(), self.path.epoch());
        let position = |lsn: Option<Lsn>| lsn.map_or(Position::ZERO, |lsn| self.path.position_of(lsn));
        let full = copies.iter().filter(|copy| copy.kind == SegmentKind::Full);
        let on_every_full = position(full.map(|copy| self.complete(copy)).min().flatten());
        let durable = position(group.last_batch(|copy| self.complete(copy)));
        for copy in copies.iter().filter(|copy| self.status(copy).is_some()) {
            let install = Request::Install {
                segment: copy.segment,
                epoch,
                path: self.path.clone(),
                members: copies.iter().map(MemberDescriptor::member).collect(),
            };
            let announce = Request::Announce {
                segment: copy.segment,
                epoch,
                durable,
                floor: Position::ZERO,
                all_complete: Position::ZERO,
                on_every_full,
            };
            upkeep.order(&copy.node, install);
            upkeep.order(&copy.node, announce);
        }
        Ok(())
    }
}
