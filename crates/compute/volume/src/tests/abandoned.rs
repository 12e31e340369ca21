//! The copies of a volume that was left follow those of the present one.

use units::{Epoch, Position, SegmentKind, VolumeId};
use wire_format::message::{Request, SegmentStatus};

use super::recovery::{descriptor, id, lsn, position};
use crate::VolumeDescriptor;
use crate::abandoned::{Holdings, Upkeep, look};
use crate::descriptor::MemberDescriptor;
use crate::fleet::Identities;

/// Copies 1 to 6 of a volume that was left at 30, and copies 11 to 16 of the present one on the same nodes.
struct Directory {
    left: VolumeDescriptor,
    present: VolumeDescriptor,
    holdings: Holdings,
    identities: Identities,
}

impl Directory {
    fn new() -> Directory {
        let left = descriptor().opened_by(Epoch::from_raw(2), lsn(30));
        let mut present = VolumeDescriptor {
            volume: VolumeId::from_bytes([8; 16]),
            ..left.clone()
        };
        for (number, copy) in (11..).zip(&mut present.groups[0].members) {
            copy.segment = id(number);
        }
        let mut holdings = Holdings::new();
        for volume in [&left, &present] {
            volume.listed().for_each(|copy| hold(&mut holdings, volume, copy));
        }
        let identities = Identities::from_seed([7; 16]);
        Directory {
            left,
            present,
            holdings,
            identities,
        }
    }

    /// The present volume's first copy has moved to a spare.
    fn drained() -> Directory {
        let mut directory = Directory::new();
        directory.present.groups[0].members[0].node = "storage-7".to_owned();
        let moved = &directory.present.groups[0].members[0];
        hold(&mut directory.holdings, &directory.present, moved);
        directory
    }

    /// Looks, and records what is to be.
    fn look(&mut self) -> Upkeep {
        let upkeep = look(&self.left, &self.present, &self.holdings, &mut self.identities).expect("a path");
        self.left = upkeep.next.clone().unwrap_or_else(|| self.left.clone());
        upkeep
    }

    /// Begins the move, and has the node make the new copy.
    fn begin(&mut self) -> MemberDescriptor {
        let upkeep = self.look();
        let new = self.left.groups[0].joining.as_ref().expect("both lists")[0].clone();
        let made = &upkeep.orders[&new.node][0];
        assert!(matches!(made, Request::CreateSegment { segment, .. } if *segment == new.segment));
        hold(&mut self.holdings, &self.left, &new);
        new
    }

    fn status(&mut self, copy: &MemberDescriptor) -> &mut SegmentStatus {
        let held = self.holdings.get_mut(&copy.node).expect("the node answers");
        held.get_mut(&copy.segment).expect("it has the copy")
    }
}

/// The copy's node has it, with everything.
fn hold(holdings: &mut Holdings, volume: &VolumeDescriptor, copy: &MemberDescriptor) {
    let status = SegmentStatus {
        segment: copy.segment,
        volume: volume.volume,
        group: units::GroupId::LEAD,
        kind: SegmentKind::Full,
        promised: Epoch::from_raw(2),
        complete: position(1, 30),
        durable: position(1, 30),
        floor: Position::ZERO,
        layer_bytes: 0,
        vouches: true,
        stranded: false,
        copying: false,
        copied_through: Position::ZERO,
        copied_bytes: 0,
        copied_bytes_expected: 0,
        mending: false,
        unfetched_bytes: 0,
    };
    let held = holdings.entry(copy.node.clone()).or_default();
    held.insert(copy.segment, status);
}

fn removes_anything(upkeep: &Upkeep) -> bool {
    let mut orders = upkeep.orders.values().flatten();
    orders.any(|order| matches!(order, Request::RemoveSegment { .. }))
}

#[test]
fn the_old_copy_goes_once_the_new_one_has_the_last_batch() {
    assert_eq!(Directory::new().look(), Upkeep::default());
    let mut directory = Directory::drained();
    let new = directory.begin();
    assert_eq!(new.node, "storage-7");
    for (copying, complete) in [(true, position(1, 30)), (false, position(1, 20))] {
        (directory.status(&new).copying, directory.status(&new).complete) = (copying, complete);
        let upkeep = directory.look();
        assert!(upkeep.next.is_none() && !removes_anything(&upkeep));
        let is_end = |order: &Request| matches!(order, Request::Announce { durable, .. } if durable.lsn == lsn(30));
        assert!(upkeep.orders["storage-7"].iter().any(is_end));
    }
    directory.status(&new).complete = position(1, 30);
    let upkeep = directory.look();
    assert_eq!(
        (&directory.left.groups[0].members[0], &directory.left.groups[0].joining),
        (&new, &None)
    );
    let (segment, epoch) = (id(1), Epoch::from_raw(2));
    assert_eq!(upkeep.orders["storage-1"], [Request::RemoveSegment { segment, epoch }]);
}

#[test]
fn no_list_changes_while_too_few_tell_where_the_group_ends() {
    let mut directory = Directory::drained();
    let new = directory.begin();
    directory.status(&new).complete = position(1, 20);
    let old = directory.left.groups[0].members.clone();
    directory.status(&old[0]).complete = position(1, 20);
    directory.status(&old[1]).complete = position(1, 20);
    // Beyond the end: it has slept through the last opening.
    directory.status(&old[2]).complete = position(1, 40);
    for copy in &old[3..] {
        directory.holdings.remove(&copy.node);
    }
    assert_eq!(directory.look().next, None);
}

#[test]
fn a_lost_copy_is_made_anew_after_that_of_the_present_volume() {
    let mut directory = Directory::new();
    directory.holdings.insert("storage-1".to_owned(), Default::default());
    assert_eq!(directory.look(), Upkeep::default());
    let anew = &directory.present.groups[0].members[0];
    hold(&mut directory.holdings, &directory.present, anew);
    assert_eq!(directory.begin().node, "storage-1");
}

#[test]
fn a_new_copy_that_is_damaged_or_in_the_wrong_place_is_given_up() {
    for is_damaged in [true, false] {
        let mut directory = Directory::drained();
        let old = directory.left.groups[0].members.clone();
        let new = directory.begin();
        match is_damaged {
            true => directory.status(&new).vouches = false,
            false => directory.present.groups[0].members[0].node = "storage-8".to_owned(),
        }
        let upkeep = directory.look();
        assert_eq!(
            (&directory.left.groups[0].members, &directory.left.groups[0].joining),
            (&old, &None)
        );
        assert!(
            matches!(upkeep.orders["storage-7"][..], [Request::RemoveSegment { segment, .. }] if segment == new.segment)
        );
    }
}

#[test]
fn a_tail_segment_becomes_full_on_its_node_even_if_the_present_segments_have_changed_places() {
    for other_place in [0, 1] {
        let mut directory = Directory::new();
        directory.left.groups[0].members[0].kind = SegmentKind::Tail;
        directory.present.groups[0].members.swap(0, other_place);
        let new = directory.begin();
        assert_eq!((new.node.as_str(), new.kind), ("storage-1", SegmentKind::Full));
        assert!(removes_anything(&directory.look()));
        assert_eq!(directory.left.groups[0].members[0], new);
        assert_eq!(directory.look().next, None);
    }
}
