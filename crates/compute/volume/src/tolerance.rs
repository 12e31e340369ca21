//! Which failures volumes survive, given where their segments really are and which of them are available now.
//!
//! During a membership change the old list is assessed: it has every commit, and the change can be undone.

use std::collections::{BTreeMap, BTreeSet};

use units::{SegmentId, SegmentKind, Zone};

use crate::descriptor::{GroupDescriptor, MemberDescriptor, VolumeDescriptor};
use crate::nodes::{NodeIndex, StorageNode};
use crate::placement::is_wished_away;
use crate::spreading;

/// The failures, in addition to those that have happened, after which every group still has a quorum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Survives {
    /// No additional failure.
    pub now: bool,
    /// Any one disk.
    pub any_disk: bool,
    /// Any one host.
    pub any_host: bool,
    /// All hosts of any one zone.
    pub any_zone: bool,
    /// Any zone together with any other host.
    pub zone_and_host: bool,
    /// Any three disks.
    pub any_three_disks: bool,
}

/// What a layout survives.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Tolerance {
    /// A write quorum remains, so commits continue.
    pub writes: Survives,
    /// A read quorum with a full segment remains, so no commit and no page is lost.
    pub data: Survives,
    /// Segments are moving, are about to be spread, or have yet to leave a node at an operator's request.
    pub has_pending_moves: bool,
}

/// The quorums that every group has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Quorums {
    /// Commits are possible.
    pub write: bool,
    /// The data is readable, and the missing segments can be rebuilt.
    pub read: bool,
}

/// What all these volumes survive. The `lost` segments are unavailable even if their nodes are alive.
pub fn assess(descriptors: &[VolumeDescriptor], nodes: &[StorageNode], lost: &BTreeSet<SegmentId>) -> Tolerance {
    let index = NodeIndex::new(nodes);
    // Thousands of groups have only a few distinct shapes, and one group of each is enough.
    let mut shapes = BTreeMap::new();
    for group in descriptors.iter().flat_map(|descriptor| &descriptor.groups) {
        shapes.entry(shape(group, &index, lost)).or_insert(group);
    }
    let survives = |has_quorum: fn(Quorums) -> bool| {
        let after = |domains: &[Domain]| {
            shapes
                .iter()
                .all(|(shape, group)| survives_any(group, shape, domains, has_quorum))
        };
        Survives {
            now: after(&[]),
            any_disk: after(&[Domain::Disk]),
            any_host: after(&[Domain::Host]),
            any_zone: after(&[Domain::Zone]),
            zone_and_host: after(&[Domain::Zone, Domain::Host]),
            any_three_disks: after(&[Domain::Disk; 3]),
        }
    };
    let has_moves = |descriptor: &VolumeDescriptor| {
        descriptor.groups.iter().any(|group| group.joining.is_some())
            || descriptor.listed().any(|member| is_wished_away(member, &index))
            || spreading::moves(descriptor, nodes, lost).next().is_some()
    };
    Tolerance {
        writes: survives(|quorums| quorums.write),
        data: survives(|quorums| quorums.read),
        has_pending_moves: descriptors.iter().any(has_moves),
    }
}

/// The quorums that remain if these hosts are lost now.
pub fn without_hosts(
    descriptors: &[VolumeDescriptor],
    nodes: &[StorageNode],
    lost: &BTreeSet<SegmentId>,
    hosts: &[&str],
) -> Quorums {
    let index = NodeIndex::new(nodes);
    let remains = |member: &&MemberDescriptor| {
        let location = index.of(member).and_then(|indexed| indexed.node.location.as_ref());
        index.is_available(member, lost) && location.is_none_or(|at| !hosts.contains(&at.host.as_str()))
    };
    let mut all = Quorums {
        write: true,
        read: true,
    };
    for group in descriptors.iter().flat_map(|descriptor| &descriptor.groups) {
        let remaining = quorums(group, group.members.iter().filter(remains));
        all.write &= remaining.write;
        all.read &= remaining.read;
    }
    all
}

#[derive(Clone, Copy)]
enum Domain {
    Disk,
    Host,
    Zone,
}

/// An available segment. Its host and disk are identified by the position of the group's first segment there.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Survivor {
    position: usize,
    is_full: bool,
    zone: Option<Zone>,
    host: Option<usize>,
    disk: Option<usize>,
}

impl Survivor {
    fn shares(&self, domain: Domain, other: &Survivor) -> bool {
        match domain {
            Domain::Disk => self.disk == other.disk,
            Domain::Host => self.host == other.host,
            Domain::Zone => self.zone == other.zone,
        }
    }
}

/// Everything that decides which failures a group survives.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Shape {
    full_count: usize,
    survivors: Vec<Survivor>,
}

fn shape(group: &GroupDescriptor, index: &NodeIndex<'_>, lost: &BTreeSet<SegmentId>) -> Shape {
    let is_full = |member: &MemberDescriptor| member.kind == SegmentKind::Full;
    let members = group.members.iter().enumerate();
    let available = members.filter(|(_, member)| index.is_available(member, lost));
    let nodes: Vec<_> = available
        .filter_map(|(position, member)| Some((position, index.of(member)?)))
        .collect();
    let survivors = nodes.iter().map(|(position, node)| Survivor {
        position: *position,
        is_full: is_full(&group.members[*position]),
        zone: node.location.as_ref().map(|location| location.zone),
        host: nodes.iter().position(|(_, other)| other.host == node.host),
        disk: nodes.iter().position(|(_, other)| other.disk == node.disk),
    });
    Shape {
        full_count: group.members.iter().filter(|member| is_full(member)).count(),
        survivors: survivors.collect(),
    }
}

/// Whether the group keeps a quorum, whichever one of each of the `domains` fails.
fn survives_any(group: &GroupDescriptor, shape: &Shape, domains: &[Domain], has_quorum: fn(Quorums) -> bool) -> bool {
    let survivors = shape.survivors.iter();
    let Some((domain, rest)) = domains.split_first().filter(|_| !shape.survivors.is_empty()) else {
        return has_quorum(quorums(group, survivors.map(|one| &group.members[one.position])));
    };
    survivors.clone().all(|failed| {
        let survivors = survivors
            .clone()
            .filter(|one| !one.shares(*domain, failed))
            .copied()
            .collect();
        survives_any(group, &Shape { survivors, ..*shape }, rest, has_quorum)
    })
}

fn quorums<'a>(group: &GroupDescriptor, present: impl Iterator<Item = &'a MemberDescriptor>) -> Quorums {
    let membership = group.with_one_list(group.members.clone()).membership();
    let present = present.map(|member| member.segment).collect();
    Quorums {
        write: membership.writable(&present),
        read: membership.fenced(&present),
    }
}
