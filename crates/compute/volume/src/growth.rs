//! One more group for a volume that fills up (`docs/internals/protocol.md`).
//!
//! The order: six segments are made, born with the reign's epoch as their promise; then the descriptor names the group; then its
//! first stripe is assigned. An opener that reads the descriptor knows every group that anybody could have written.

use std::collections::BTreeMap;

use timeline::Path;
use units::{GroupId, SegmentId, SegmentKind, Zone};
use wire_format::Request;

use crate::descriptor::segment_kinds::SegmentKinds;
use crate::descriptor::{GroupDescriptor, MemberDescriptor, VolumeDescriptor};
use crate::nodes::{IndexedNode, NodeIndex, StorageNode};

/// Copies of a group in each zone.
const COPIES_PER_ZONE: usize = 2;

/// How much a node has, or will have: the one with the least gets the next copy. What it holds counts, and so does what its
/// copies may grow to, so that groups that are made one after the other do not all go to the node that is empty now. A disk without
/// room for one more group comes last.
fn load(node: &StorageNode, copies: usize, group_bytes: u64) -> (bool, u64, u64) {
    let expected_bytes = (copies as u64).saturating_mul(group_bytes);
    let lacks_room = node.free_bytes().is_some_and(|free| free < group_bytes);
    (
        lacks_room,
        node.held_bytes.max(expected_bytes),
        // Among equals the node that has most free.
        u64::MAX - node.free_bytes().unwrap_or(0),
    )
}

/// The next group: on the two least loaded nodes of each zone, among those that may get copies, and on separate hosts or disks
/// where possible. `None` if a zone has fewer than two.
///
/// It is the one that an attempt `before` did not bring to its end, if nothing of it has changed: repeating that finds the
/// segments that were made. Otherwise its segments get `fresh` identities: one that was made already must not be asked for
/// on another node, as another kind, or with other peers.
pub fn next_group(
    descriptor: &VolumeDescriptor,
    nodes: &[StorageNode],
    before: Option<&GroupDescriptor>,
    fresh: impl FnOnce() -> [SegmentId; quorum::COPIES_COUNT],
) -> Option<GroupDescriptor> {
    if let Some(before) = before {
        let again = group_of(descriptor, nodes, before.members.iter().map(|member| member.segment))?;
        if again == *before {
            return Some(again);
        }
    }
    group_of(descriptor, nodes, fresh())
}

fn group_of(
    descriptor: &VolumeDescriptor,
    nodes: &[StorageNode],
    identities: impl IntoIterator<Item = SegmentId>,
) -> Option<GroupDescriptor> {
    let number = descriptor.groups.iter().map(|group| group.group).max()? + 1;
    GroupPlacer::new(descriptor, nodes).place(number, identities)
}

/// Places new groups one after the other, without counting the volume's segments again for each.
#[derive(Debug)]
pub struct GroupPlacer<'a> {
    nodes: NodeIndex<'a>,
    copies: Vec<usize>,
    full_copies: BTreeMap<String, usize>,
    group_bytes: u64,
    kinds: SegmentKinds,
}

impl<'a> GroupPlacer<'a> {
    /// For groups in addition to those that the descriptor has.
    pub fn new(descriptor: &VolumeDescriptor, nodes: &'a [StorageNode]) -> GroupPlacer<'a> {
        let nodes = NodeIndex::new(nodes);
        let mut placer = GroupPlacer {
            copies: nodes.loads(descriptor),
            full_copies: BTreeMap::new(),
            group_bytes: descriptor
                .group_blocks
                .saturating_mul(descriptor.engine.page_bytes() as u64),
            kinds: nodes.kinds_for(descriptor.segments),
            nodes,
        };
        placer.count_full(descriptor.listed());
        placer
    }

    /// The kinds of segments that the new groups get.
    pub fn kinds(&self) -> SegmentKinds {
        self.kinds
    }

    /// The next group; `None` if a zone has fewer than two nodes that can take a segment.
    pub fn place(&mut self, number: u32, identities: impl IntoIterator<Item = SegmentId>) -> Option<GroupDescriptor> {
        let mut chosen = Vec::new();
        for zone in Zone::ALL {
            let first = self.best_node(zone, None)?;
            chosen.extend([first, self.best_node(zone, Some(first))?]);
        }
        chosen.iter().for_each(|node| self.copies[node.number] += 1);
        let member = |(node, segment): (IndexedNode<'_>, SegmentId)| MemberDescriptor {
            segment,
            node: node.name.clone(),
            address: node.address.clone(),
            zone: node.zone,
            kind: SegmentKind::Full,
        };
        let mut members: Vec<MemberDescriptor> = chosen.into_iter().zip(identities).map(member).collect();
        self.kinds
            .assign(&mut members, |node| self.full_copies.get(node).copied().unwrap_or(0));
        self.count_full(members.iter());
        Some(GroupDescriptor {
            group: number,
            membership_version: 1,
            members,
            joining: None,
        })
    }

    fn best_node(&self, zone: Zone, sibling: Option<IndexedNode<'a>>) -> Option<IndexedNode<'a>> {
        // A zone whose hosts are only restarting is waited for: four segments on the first host could acknowledge a commit alone.
        let real = self
            .nodes
            .in_zone(zone)
            .filter(|node| !node.is_outside_zone() && node.is_lasting());
        let has_hosts = real.take(COPIES_PER_ZONE).count() == COPIES_PER_ZONE;
        let fits = self.nodes.in_zone(zone).filter(|node| {
            let is_taken = sibling.is_some_and(|sibling| sibling.number == node.number);
            let is_excluded = has_hosts && node.is_outside_zone();
            node.takes_copies() && !is_taken && !is_excluded
        });
        fits.min_by_key(|one| {
            let load = load(one, self.copies[one.number], self.group_bytes);
            (one.exposure(sibling), load, &one.node.name)
        })
    }

    fn count_full<'m>(&mut self, members: impl Iterator<Item = &'m MemberDescriptor>) {
        for member in members.filter(|member| member.kind == SegmentKind::Full) {
            *self.full_copies.entry(member.node.clone()).or_default() += 1;
        }
    }
}

/// The request that makes one of its segments, in the reign at the end of `path`.
pub fn create_segment(
    descriptor: &VolumeDescriptor,
    path: &Path,
    group: &GroupDescriptor,
    segment: SegmentId,
) -> Request {
    let member = group.members.iter().find(|member| member.segment == segment);
    Request::CreateSegment {
        volume: descriptor.volume,
        engine: descriptor.engine.clone(),
        group: GroupId::from_raw(group.group),
        segment,
        kind: member.map_or_else(SegmentKind::default, |member| member.kind),
        epoch: path.epoch(),
        path: path.clone(),
        members: group.members.iter().map(MemberDescriptor::member).collect(),
        copy_from: Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use units::{EngineId, PAGE_BYTES, VolumeId};

    use super::*;
    use crate::creation;
    use crate::placement::DesiredState;

    fn node(number: u8, zone: Zone) -> StorageNode {
        StorageNode::new(format!("storage-{number}"), zone, String::new())
    }

    fn six() -> Vec<StorageNode> {
        (1..=6_u8)
            .map(|number| node(number, Zone::ALL[usize::from(number - 1) / 2]))
            .collect()
    }

    fn descriptor(segments: SegmentKinds) -> VolumeDescriptor {
        let member = |(node, number): (StorageNode, u8)| MemberDescriptor {
            segment: SegmentId::from_bytes([number; 16]),
            node: node.name,
            address: node.address,
            zone: node.zone,
            kind: SegmentKind::Full,
        };
        let descriptor = creation::descriptor(
            VolumeId::from_bytes([1; 16]),
            EngineId::POSTGRESQL_15,
            six().into_iter().zip(1..).map(member).collect(),
        );
        creation::with_segments(descriptor, segments)
    }

    fn identities(first: u8) -> [SegmentId; 6] {
        std::array::from_fn(|at| SegmentId::from_bytes([first + at as u8; 16]))
    }

    /// The numbers of the nodes that a new group goes to.
    fn chosen(descriptor: &VolumeDescriptor, nodes: &[StorageNode]) -> Option<Vec<u8>> {
        let group = next_group(descriptor, nodes, None, || identities(20))?;
        let number = |member: &MemberDescriptor| member.node.strip_prefix("storage-")?.parse().ok();
        group.members.iter().map(number).collect()
    }

    #[test]
    fn two_copies_stand_in_each_zone_on_the_nodes_with_the_fewest() {
        let mut nodes = six();
        nodes.push(node(7, Zone::B));
        assert_eq!(
            chosen(&descriptor(SegmentKinds::Full), &nodes),
            Some(vec![1, 2, 7, 3, 5, 6])
        );
        let mut descriptor = descriptor(SegmentKinds::Full);
        descriptor
            .groups
            .push(next_group(&descriptor, &nodes, None, || identities(20)).expect("two nodes a zone"));
        assert_eq!(descriptor.groups[1].group, 1);
        let next = next_group(&descriptor, &nodes, None, || identities(40)).expect("two nodes a zone");
        assert_eq!(next.group, 2);
        let next = chosen(&descriptor, &nodes).expect("two nodes a zone");
        assert!(next.contains(&4), "{next:?}");
    }

    #[test]
    fn a_zone_with_one_node_gets_no_group() {
        let mut nodes = six();
        nodes.remove(2);
        assert_eq!(
            next_group(&descriptor(SegmentKinds::Full), &nodes, None, || identities(20)),
            None
        );
    }

    #[test]
    fn an_attempt_is_repeated_as_it_was_or_with_other_segments() {
        let (descriptor, mut nodes) = (descriptor(SegmentKinds::Full), six());
        nodes.push(node(7, Zone::C));
        let first = next_group(&descriptor, &nodes, None, || identities(20)).expect("two nodes a zone");
        let again = next_group(&descriptor, &nodes, Some(&first), || identities(40));
        assert_eq!(again.as_ref(), Some(&first));
        let taken = first.members.iter().any(|member| member.node == "storage-7");
        assert!(taken, "it has no copy yet");
        nodes.pop();
        let other = next_group(&descriptor, &nodes, Some(&first), || identities(40)).expect("two nodes a zone");
        let segments: Vec<SegmentId> = other.members.iter().map(|member| member.segment).collect();
        assert_eq!(segments, identities(40), "not one of them is asked for a second time");
    }

    #[test]
    fn no_copy_goes_to_who_is_away_or_is_to_be_empty_or_is_full() {
        let spoilt: [fn(&mut StorageNode); 4] = [
            |node| node.is_alive = false,
            |node| node.wish = DesiredState::Drain,
            |node| node.wish = DesiredState::Replace([SegmentId::from_bytes([1; 16])].into()),
            |node| (node.disk_used_bytes, node.disk_total_bytes) = (99 << 30, 100 << 30),
        ];
        for spoil in spoilt {
            let mut nodes = six();
            spoil(&mut nodes[0]);
            assert_eq!(chosen(&descriptor(SegmentKinds::Full), &nodes), None, "{:?}", nodes[0]);
            nodes.push(node(7, Zone::A));
            assert_eq!(
                chosen(&descriptor(SegmentKinds::Full), &nodes),
                Some(vec![7, 2, 3, 4, 5, 6])
            );
        }
    }

    #[test]
    fn what_a_node_holds_and_has_room_for_decides() {
        let group_bytes = descriptor(SegmentKinds::Full).group_blocks * PAGE_BYTES as u64;
        let mut nodes = six();
        nodes.extend([node(7, Zone::A), node(8, Zone::A), node(9, Zone::A)]);
        let mut hold = |number: usize, held_bytes: u64, free_bytes: u64| {
            let node: &mut StorageNode = &mut nodes[number - 1];
            (node.held_bytes, node.disk_total_bytes) = (held_bytes, 1000 << 30);
            node.disk_used_bytes = node.disk_total_bytes - free_bytes;
        };
        // 1 and 2 have a copy that may grow to a whole group; 7 has more than that, of groups that were dropped; 8 and 9 have
        // less, and 8 has no room for what it may become.
        hold(1, 0, 500 << 30);
        hold(2, 0, 600 << 30);
        hold(7, 2 * group_bytes, 900 << 30);
        hold(8, 0, group_bytes - 1);
        hold(9, 0, 100 << 30);
        assert_eq!(
            chosen(&descriptor(SegmentKinds::Full), &nodes),
            Some(vec![9, 2, 3, 4, 5, 6])
        );
    }

    /// Each group has a full segment and a tail in each zone, and a node that has a tail of one has the full one of the next.
    #[test]
    fn full_segments_and_tails_are_spread() {
        let mut descriptor = descriptor(SegmentKinds::FullAndTail);
        descriptor
            .groups
            .push(next_group(&descriptor, &six(), None, || identities(20)).expect("two nodes a zone"));
        let full = |group: usize| -> Vec<&str> {
            let members = descriptor.groups[group].members.iter();
            let full = members.filter(|member| member.kind == SegmentKind::Full);
            full.map(|member| member.node.as_str()).collect()
        };
        assert_eq!(full(0), ["storage-1", "storage-3", "storage-5"]);
        assert_eq!(full(1), ["storage-2", "storage-4", "storage-6"]);
        let text = descriptor.to_text();
        assert_eq!(VolumeDescriptor::parse(&text), Ok(descriptor.clone()));
        let mut unsound = descriptor.clone();
        unsound.groups[1].members[0].kind = SegmentKind::Tail;
        unsound.groups[1].members[1].kind = SegmentKind::Tail;
        let refused = VolumeDescriptor::parse(&unsound.to_text());
        assert!(
            matches!(
                refused,
                Err(crate::descriptor::DescriptorError::Copies { full: 2, tails: 4, .. })
            ),
            "{refused:?}"
        );
    }
}
