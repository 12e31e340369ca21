//! Which healthy segments move so that their group survives more: into their real zone, onto separate hosts and disks, and from
//! tail segments to full ones.
//!
//! Invariants:
//! - Each move lowers a segment's exposure, or keeps it and replaces a tail segment. Rebalancing never raises an exposure, and nothing
//!   replaces a full segment by a tail segment. So the moves come to an end, and none is undone while the nodes stay as they are.
//! - A move begins only while the group's other five segments are available, so both lists have a write quorum with one to spare.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use units::{GroupId, SegmentId, SegmentKind};

use crate::descriptor::{GroupDescriptor, MemberDescriptor, VolumeDescriptor};
use crate::nodes::{Exposure, IndexedNode, NodeIndex, StorageNode};

/// A segment that is to be replaced by a better placed one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SpreadingMove<'a> {
    /// Its group.
    pub group: GroupId,
    /// The segment.
    pub leaving: SegmentId,
    /// The node of the new segment. A tail segment may be replaced by a full one on its own node.
    pub to: &'a StorageNode,
    /// The kind of the new segment.
    pub kind: SegmentKind,
    /// The reason, for the operator.
    pub why: &'static str,
}

/// The next move of each settled group that has one. Moves are computed as they are taken from the iterator.
pub fn moves<'a>(
    descriptor: &VolumeDescriptor,
    nodes: &'a [StorageNode],
    lost: &BTreeSet<SegmentId>,
) -> impl Iterator<Item = SpreadingMove<'a>> {
    let has_locations = nodes.iter().any(|node| node.location.is_some());
    let spreader = has_locations.then(|| {
        let nodes = NodeIndex::new(nodes);
        Spreader {
            wants_full: nodes.kinds_for(descriptor.segments).is_full(),
            loads: nodes.loads(descriptor),
            nodes,
        }
    });
    spreader.into_iter().flat_map(move |mut spreader| {
        let settled = descriptor.groups.iter().filter(|group| group.joining.is_none());
        settled.filter_map(move |group| spreader.next_move(group, lost))
    })
}

struct Spreader<'a> {
    nodes: NodeIndex<'a>,
    loads: Vec<usize>,
    wants_full: bool,
}

impl<'a> Spreader<'a> {
    fn next_move(&mut self, group: &GroupDescriptor, lost: &BTreeSet<SegmentId>) -> Option<SpreadingMove<'a>> {
        let mut due = Vec::new();
        for member in &group.members {
            let sibling = self.nodes.sibling(group, member);
            let node = self.nodes.of(member)?;
            let exposure = node.exposure(sibling);
            // A node reports its location a moment after the first invitation.
            let is_located = node.location.is_some() && sibling?.location.is_some();
            if is_located && (exposure != Exposure::default() || self.becomes_full(member)) {
                due.push((exposure, member));
            }
        }
        // Pages reach another zone first. Within a zone the tail segment moves, because it has the least to copy.
        due.sort_by_key(|(exposure, member)| {
            (
                Reverse(*exposure),
                (member.kind == SegmentKind::Tail) == exposure.is_outside_zone,
            )
        });
        due.into_iter().find_map(|(before, member)| {
            let mut others = group.members.iter().filter(|other| other.segment != member.segment);
            if !others.all(|other| self.nodes.is_available(other, lost)) {
                return None;
            }
            let (after, to) = self.target(group, member, before)?;
            self.loads[to.number] += 1;
            Some(SpreadingMove {
                group: GroupId::from_raw(group.group),
                leaving: member.segment,
                to: to.node,
                kind: if self.wants_full {
                    SegmentKind::Full
                } else {
                    member.kind
                },
                why: reason(before, after),
            })
        })
    }

    fn becomes_full(&self, member: &MemberDescriptor) -> bool {
        self.wants_full && member.kind == SegmentKind::Tail
    }

    fn target(
        &self,
        group: &GroupDescriptor,
        member: &MemberDescriptor,
        before: Exposure,
    ) -> Option<(Exposure, IndexedNode<'a>)> {
        let helps = |after: Exposure| after < before || (after == before && self.becomes_full(member));
        let fits = self.nodes.candidates(group, member).filter(|(after, node)| {
            helps(*after) && node.location.is_some() && node.takes_copies() && !node.is_short_of_room()
        });
        fits.min_by_key(|(after, node)| (*after, self.loads[node.number], node.held_bytes))
    }
}

fn reason(before: Exposure, after: Exposure) -> &'static str {
    if before.is_outside_zone != after.is_outside_zone {
        "its zone has a host of its own"
    } else if before.shares_host != after.shares_host {
        "both segments of its zone are on one host"
    } else if before.shares_disk != after.shares_disk {
        "both segments of its zone are on one disk"
    } else {
        "with six disks every segment stores pages"
    }
}
