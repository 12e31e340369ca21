//! The storage nodes as placement sees them, with the hosts and disks that they share.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::time::Duration;

use quorum::COPIES_COUNT;
use units::{SegmentId, Zone};

use crate::descriptor::segment_kinds::SegmentKinds;
use crate::descriptor::{GroupDescriptor, MemberDescriptor, VolumeDescriptor};

/// A disk with less free gets no further copy: what it has needs room to be folded.
pub const DISK_FREE_BYTES_MIN: u64 = 2 << 30;

/// What an operator wants of a storage node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DesiredState {
    /// It keeps what it has.
    Keep,
    /// These of its copies are replaced.
    Replace(BTreeSet<SegmentId>),
    /// Its copies leave it, and it gets no others.
    Drain,
}

/// The failure domains of a storage node in a cluster of several hosts.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Location {
    /// Its host.
    pub host: String,
    /// The zone of that host.
    pub zone: Zone,
    /// Its disk, unless that is the one of the host's directory.
    pub disk: Option<String>,
}

/// A storage node, as far as placement is concerned.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StorageNode {
    /// Its name.
    pub name: String,
    /// Its nominal zone: the one whose segments it takes. The first host has nodes of all three.
    pub zone: Zone,
    /// Where it really is; `None` on a single host.
    pub location: Option<Location>,
    /// Where it listens.
    pub address: String,
    /// It was heard of just now.
    pub is_alive: bool,
    /// It was not heard of for so long that its copies are replaced without anybody's asking.
    pub is_overdue: bool,
    /// What an operator wants of it.
    pub wish: DesiredState,
    /// Used bytes of its disk.
    pub disk_used_bytes: u64,
    /// All bytes of its disk; 0: not known.
    pub disk_total_bytes: u64,
    /// Bytes of its journal and its layers.
    pub held_bytes: u64,
    /// How long its journal's syncs took lately, if there were any.
    pub sync_time: Option<Duration>,
}

impl StorageNode {
    /// A node that is well, and holds nothing as far as is known.
    pub fn new(name: String, zone: Zone, address: String) -> StorageNode {
        StorageNode {
            name,
            zone,
            location: None,
            address,
            is_alive: true,
            is_overdue: false,
            wish: DesiredState::Keep,
            disk_used_bytes: 0,
            disk_total_bytes: 0,
            held_bytes: 0,
            sync_time: None,
        }
    }

    /// Bytes of its disk that nobody uses; `None`: not known.
    pub fn free_bytes(&self) -> Option<u64> {
        (0 < self.disk_total_bytes).then(|| self.disk_total_bytes.saturating_sub(self.disk_used_bytes))
    }

    /// Whether old versions have to give way: what is free would not do for a merge of what it holds, or of a fifth of its disk.
    pub fn is_short_of_room(&self) -> bool {
        let needed = DISK_FREE_BYTES_MIN + self.held_bytes.min(self.disk_total_bytes / 5);
        self.is_alive && self.free_bytes().is_some_and(|free| free < needed)
    }

    /// Whether its host is in another zone than its nominal one.
    pub(crate) fn is_outside_zone(&self) -> bool {
        self.location
            .as_ref()
            .is_some_and(|location| location.zone != self.zone)
    }

    /// Whether it is expected to hold segments in the future, even if it is down at the moment.
    pub(crate) fn is_lasting(&self) -> bool {
        !self.is_overdue && self.wish != DesiredState::Drain
    }

    /// Whether it may get another copy.
    pub fn takes_copies(&self) -> bool {
        self.takes_its_own() && self.wish == DesiredState::Keep
    }

    /// Whether it may get a copy in the place of one that it has lost.
    pub(crate) fn takes_its_own(&self) -> bool {
        let is_full = self.free_bytes().is_some_and(|free| free < DISK_FREE_BYTES_MIN);
        self.is_alive && self.wish != DesiredState::Drain && !is_full
    }
}

/// How much of its fate a segment shares with the rest of its group. Less is better, and the fields are in order of importance.
/// All nodes of a single host are equal in this respect.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub(crate) struct Exposure {
    /// Its host is in another zone than the one that the segment represents.
    pub(crate) is_outside_zone: bool,
    /// The other segment of its zone is on the same host.
    pub(crate) shares_host: bool,
    /// That segment is on the same disk, too.
    pub(crate) shares_disk: bool,
}

/// A node whose host and disk are numbered, so that comparing two nodes compares no text.
#[derive(Clone, Copy, Debug)]
pub(crate) struct IndexedNode<'a> {
    pub(crate) node: &'a StorageNode,
    pub(crate) number: usize,
    pub(crate) host: usize,
    pub(crate) disk: usize,
}

impl Deref for IndexedNode<'_> {
    type Target = StorageNode;

    fn deref(&self) -> &StorageNode {
        self.node
    }
}

impl IndexedNode<'_> {
    /// The exposure of a segment on this node, if the other segment of its zone is on `sibling`.
    pub(crate) fn exposure(&self, sibling: Option<IndexedNode<'_>>) -> Exposure {
        Exposure {
            is_outside_zone: self.is_outside_zone(),
            shares_host: sibling.is_some_and(|sibling| sibling.host == self.host),
            shares_disk: sibling.is_some_and(|sibling| sibling.disk == self.disk),
        }
    }
}

/// The nodes by name and by nominal zone. Nodes without a location share one host and one disk.
#[derive(Debug)]
pub(crate) struct NodeIndex<'a> {
    by_name: BTreeMap<&'a str, IndexedNode<'a>>,
    by_zone: BTreeMap<Zone, Vec<IndexedNode<'a>>>,
}

impl<'a> NodeIndex<'a> {
    pub(crate) fn new(nodes: &'a [StorageNode]) -> NodeIndex<'a> {
        let (mut hosts, mut disks) = (BTreeMap::new(), BTreeMap::new());
        let (mut by_name, mut by_zone) = (BTreeMap::new(), BTreeMap::<Zone, Vec<_>>::new());
        for (number, node) in nodes.iter().enumerate() {
            let location = node.location.as_ref();
            let host = *hosts.entry(location.map(|at| &at.host)).or_insert(number);
            let disk = *disks.entry((host, location.map(|at| &at.disk))).or_insert(number);
            let indexed = IndexedNode {
                node,
                number,
                host,
                disk,
            };
            by_name.insert(node.name.as_str(), indexed);
            by_zone.entry(node.zone).or_default().push(indexed);
        }
        NodeIndex { by_name, by_zone }
    }

    /// The node of a segment, if it is registered.
    pub(crate) fn of(&self, member: &MemberDescriptor) -> Option<IndexedNode<'a>> {
        self.by_name.get(member.node.as_str()).copied()
    }

    /// The nodes of a nominal zone, in their original order.
    pub(crate) fn in_zone(&self, zone: Zone) -> impl Iterator<Item = IndexedNode<'a>> {
        self.by_zone.get(&zone).into_iter().flatten().copied()
    }

    /// The node of the group's other segment in the zone of `member`.
    pub(crate) fn sibling(&self, group: &GroupDescriptor, member: &MemberDescriptor) -> Option<IndexedNode<'a>> {
        let mut others = group.members.iter().filter(|other| other.segment != member.segment);
        self.of(others.find(|other| other.zone == member.zone)?)
    }

    /// The nodes in the zone of `member` that hold no other segment of its group, each with the exposure that it would have there.
    pub(crate) fn candidates(
        &self,
        group: &GroupDescriptor,
        member: &MemberDescriptor,
    ) -> impl Iterator<Item = (Exposure, IndexedNode<'a>)> {
        let sibling = self.sibling(group, member);
        let others = group.members.iter().filter(|other| other.segment != member.segment);
        let taken: Vec<usize> = others.filter_map(|other| Some(self.of(other)?.number)).collect();
        let free = self
            .in_zone(member.zone)
            .filter(move |node| !taken.contains(&node.number));
        free.map(move |node| (node.exposure(sibling), node))
    }

    /// Whether a segment is on a live node and is not among the `lost` ones.
    pub(crate) fn is_available(&self, member: &MemberDescriptor, lost: &BTreeSet<SegmentId>) -> bool {
        self.of(member).is_some_and(|node| node.is_alive) && !lost.contains(&member.segment)
    }

    /// How many segments of a volume each node has, by its number. A segment counts once for each list that names it.
    pub(crate) fn loads(&self, descriptor: &VolumeDescriptor) -> Vec<usize> {
        let mut counts = vec![0; self.by_zone.values().map(Vec::len).sum()];
        for node in descriptor.listed().filter_map(|member| self.of(member)) {
            counts[node.number] += 1;
        }
        counts
    }

    /// The kinds of segments that a volume is to have on these nodes. By default all are full once there are six disks.
    pub(crate) fn kinds_for(&self, chosen: SegmentKinds) -> SegmentKinds {
        let lasting = self
            .by_name
            .values()
            .filter(|node| node.location.is_some() && node.is_lasting());
        let disks: BTreeSet<usize> = lasting.map(|node| node.disk).collect();
        match chosen {
            SegmentKinds::FullAndTail if COPIES_COUNT <= disks.len() => SegmentKinds::Full,
            chosen => chosen,
        }
    }
}

/// Whether the nodes report more than one host.
pub fn spans_hosts(nodes: &[StorageNode]) -> bool {
    let mut hosts = nodes.iter().filter_map(|node| Some(&node.location.as_ref()?.host));
    hosts.next().is_some_and(|first| hosts.any(|host| host != first))
}
