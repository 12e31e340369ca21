//! Which copies have to move, and where to: from the volume's descriptor and how the storage nodes are.
//!
//! Invariants:
//! - A copy stays in its zone, so that every group keeps two in each.
//! - No list of members names a node twice.
//! - A replacement begins only while the copies that stay are a write quorum.

use std::collections::BTreeSet;

use units::{GroupId, SegmentId, Zone};

use crate::descriptor::{GroupDescriptor, MemberDescriptor, VolumeDescriptor};
pub use crate::nodes::{DISK_FREE_BYTES_MIN, DesiredState, Location, StorageNode, spans_hosts};
use crate::nodes::{IndexedNode, NodeIndex};

/// One copy that is to be replaced.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Replacement {
    /// Its group.
    pub group: GroupId,
    /// The copy.
    pub leaving: SegmentId,
    /// The node that gets the new one.
    pub to: StorageNode,
    /// Whether the old copy may stay if it comes back meanwhile.
    pub is_reversible: bool,
}

/// Copies that are of no use: their node does not have them any more, or they do not vouch for what they acknowledged.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Lost {
    /// All of them.
    pub copies: BTreeSet<SegmentId>,
    /// Those that have been for so long that they are replaced without anybody's asking.
    pub overdue: BTreeSet<SegmentId>,
}

/// What there is to do.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Plan {
    /// Copies that can be replaced now, one a group.
    pub replacements: Vec<Replacement>,
    /// Copies that ought to be replaced, but no node can take them: group, the node that they are on, and its zone.
    pub without_spare: Vec<(GroupId, String, Zone)>,
}

/// Which of the segments of this volume that nodes hold, each with its node, are nobody's and have to be removed: no list names
/// them, and the reign does not make them just now.
///
/// What they promised says nothing. One that was replaced while its node was away hears of the reign from its peers, and promises
/// its epoch, before anybody has it removed; and one that was made for a group that is not made after all has promised it at its
/// birth.
pub fn strays<Node>(
    descriptor: &VolumeDescriptor,
    held: impl IntoIterator<Item = (Node, SegmentId)>,
    is_made: impl Fn(SegmentId) -> bool,
) -> Vec<(Node, SegmentId)> {
    let listed: BTreeSet<SegmentId> = descriptor.listed().map(|member| member.segment).collect();
    let held = held.into_iter();
    held.filter(|(_, segment)| !descriptor.is_unverified && !listed.contains(segment) && !is_made(*segment))
        .collect()
}

/// Copies that move, given how the nodes are and which copies are lost. Groups with a change under way are left alone.
pub fn plan(descriptor: &VolumeDescriptor, nodes: &[StorageNode], lost: &Lost) -> Plan {
    let nodes = &NodeIndex::new(nodes);
    let mut loads = nodes.loads(descriptor);
    let mut plan = Plan::default();
    for group in descriptor.groups.iter().filter(|group| group.joining.is_none()) {
        let id = GroupId::from_raw(group.group);
        for member in &group.members {
            if !is_to_leave(member, nodes, lost) {
                continue;
            }
            if !others_suffice(group, member, nodes, lost) {
                continue;
            }
            let node = nodes.of(member);
            let is_lost = lost.copies.contains(&member.segment);
            let spare = spare(group, member, nodes, is_lost, &loads);
            let Some(to) = spare else {
                plan.without_spare.push((id, member.node.clone(), member.zone));
                continue;
            };
            loads[to.number] += 1;
            plan.replacements.push(Replacement {
                group: id,
                leaving: member.segment,
                to: to.node.clone(),
                is_reversible: node.is_none_or(|node| node.wish != DesiredState::Drain),
            });
            break;
        }
    }
    plan
}

/// Whether a copy is to be replaced: an operator wants it, or it was lost or its node silent for long enough.
pub(crate) fn is_to_leave(member: &MemberDescriptor, nodes: &NodeIndex<'_>, lost: &Lost) -> bool {
    let is_overdue = nodes.of(member).is_some_and(|node| node.is_overdue);
    is_overdue || lost.overdue.contains(&member.segment) || is_wished_away(member, nodes)
}

/// Whether an operator wants a copy to leave its node.
pub(crate) fn is_wished_away(member: &MemberDescriptor, nodes: &NodeIndex<'_>) -> bool {
    let node = nodes.of(member);
    node.is_some_and(|node| match &node.wish {
        DesiredState::Keep => false,
        DesiredState::Replace(copies) => copies.contains(&member.segment),
        DesiredState::Drain => true,
    })
}

/// Whether the copies that stay are a write quorum. If not, nothing could be written, and the volume not be opened, before the
/// new one is whole: rather than that, the replacement waits until others are back.
fn others_suffice(group: &GroupDescriptor, leaving: &MemberDescriptor, nodes: &NodeIndex<'_>, lost: &Lost) -> bool {
    let counts =
        |member: &&MemberDescriptor| member.segment != leaving.segment && nodes.is_available(member, &lost.copies);
    let stay = group.members.iter().filter(counts).map(|member| member.segment);
    group.membership().writable(&stay.collect())
}

/// Whether a node other than its own could take a segment.
pub fn has_other_node(group: &GroupDescriptor, member: &MemberDescriptor, nodes: &[StorageNode]) -> bool {
    spare(group, member, &NodeIndex::new(nodes), false, &vec![0; nodes.len()]).is_some()
}

/// The node that is to get the new segment: the least exposed one of the same zone without a segment of the group, and among those
/// the least loaded. The same node qualifies only if it has lost its segment, and comes last among equally exposed ones.
pub(crate) fn spare<'a>(
    group: &GroupDescriptor,
    leaving: &MemberDescriptor,
    nodes: &NodeIndex<'a>,
    is_lost: bool,
    loads: &[usize],
) -> Option<IndexedNode<'a>> {
    let own = nodes.of(leaving).map(|node| node.number);
    let fits = nodes
        .candidates(group, leaving)
        .filter(|(_, node)| match own == Some(node.number) {
            true => is_lost && node.takes_its_own(),
            false => node.takes_copies(),
        });
    let best = fits.min_by_key(|(exposure, node)| {
        (
            *exposure,
            own == Some(node.number),
            loads[node.number],
            node.disk_used_bytes,
        )
    });
    best.map(|(_, node)| node)
}
