//! One copy's replacement: each step by hand, then random interleavings with every fence that an opener could get.

mod model;

use std::collections::BTreeSet;
use std::time::Duration;

use proptest::prelude::*;
use quorum::Membership;
use units::{Lsn, SegmentId, Zone};

use crate::CopyStanding;
use crate::descriptor::{GroupDescriptor, MemberDescriptor};
use crate::membership::{Change, ChangeEffect};

const COPIES: &str = "ABCDEF";

fn segment(name: char) -> SegmentId {
    SegmentId::from_bytes([name as u8; 16])
}

fn member(name: char) -> MemberDescriptor {
    MemberDescriptor {
        segment: segment(name),
        node: format!("storage-{name}"),
        address: String::new(),
        zone: Zone::C,
        kind: units::SegmentKind::Full,
    }
}

fn group() -> GroupDescriptor {
    GroupDescriptor {
        group: 0,
        membership_version: 1,
        members: COPIES.chars().map(member).collect(),
        joining: None,
    }
}

fn names(members: &[MemberDescriptor]) -> String {
    members.iter().map(|member| member.segment.bytes()[0] as char).collect()
}

/// The copies that are there, each complete up to the same LSN unless `but` says otherwise.
fn standing(live: &str, complete: u64, but: &[(char, u64)]) -> Vec<CopyStanding> {
    let one = |name: char| {
        let other = but.iter().find(|(other, _)| *other == name);
        let complete = other.map_or(complete, |(_, complete)| *complete);
        CopyStanding {
            member: member(name).member(),
            live: live.contains(name),
            vouches: 0 < complete,
            complete: Lsn::from_raw(complete),
        }
    };
    "ABCDEFG".chars().map(one).collect()
}

fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// A change of F to G with its effects in words.
struct Told {
    change: Change,
    effects: Vec<ChangeEffect>,
}

impl Told {
    fn new(is_reversible: bool) -> Told {
        let change = Change::new(&group(), segment('F'), member('G'), is_reversible);
        Told {
            change: change.expect("F is a member"),
            effects: Vec::new(),
        }
    }

    /// One whose joint list is recorded, with F away.
    fn copying(is_reversible: bool) -> Told {
        let mut told = Told::new(is_reversible);
        told.tick(0, standing("ABCDE", 50, &[('G', 0)]));
        told.change.created(&mut told.effects);
        told.change.recorded(&mut told.effects);
        told.said();
        told
    }

    fn tick(&mut self, at: u64, standing: Vec<CopyStanding>) {
        self.change.tick(seconds(at), &standing, &mut self.effects);
    }

    fn recorded(&mut self) {
        self.change.recorded(&mut self.effects);
    }

    fn said(&mut self) -> Vec<String> {
        let words = |effect: ChangeEffect| match effect {
            ChangeEffect::Create(member) => format!("create {}", names(&[member])),
            ChangeEffect::Count { membership, members } => {
                let kind = if membership.is_joint() { "jointly" } else { "alone" };
                let all: BTreeSet<SegmentId> = members.iter().map(|member| member.segment).collect();
                assert_eq!(all, membership.segments(), "log is sent to whoever counts");
                format!(
                    "count {kind} {}",
                    members.iter().map(|member| &member.node[8..]).collect::<String>()
                )
            }
            ChangeEffect::Record(group) => {
                let joining = group.joining.map(|joining| format!("+{}", names(&joining)));
                format!(
                    "record {} {}{}",
                    group.membership_version,
                    names(&group.members),
                    joining.unwrap_or_default()
                )
            }
            ChangeEffect::Remove(member) => format!("remove {}", names(&[member])),
            ChangeEffect::Ended(outcome) => format!("{outcome:?}"),
        };
        self.effects.drain(..).map(words).collect()
    }
}

/// protocol.md, hole 7: counted jointly before the first record and until after the last one.
#[test]
fn a_replacement_goes_through_the_joint_list() {
    let mut told = Told::new(true);
    told.tick(0, standing("ABCDE", 50, &[('G', 0)]));
    assert_eq!(told.said(), ["create G"]);
    told.change.created(&mut told.effects);
    assert_eq!(told.said(), ["count jointly ABCDEFG", "record 2 ABCDEF+ABCDEG"]);
    told.tick(1, standing("ABCDEG", 60, &[('G', 60)]));
    assert!(told.said().is_empty(), "what the record says is not known yet");
    told.recorded();
    told.tick(2, standing("ABCDEG", 60, &[('G', 0)]));
    assert!(told.said().is_empty(), "it has nothing yet");
    told.tick(3, standing("ABCDEG", 70, &[('G', 60)]));
    assert_eq!(
        told.said(),
        ["record 3 ABCDEG"],
        "complete up to what was there when the joint list was recorded"
    );
    told.recorded();
    assert_eq!(told.said(), ["count alone ABCDEG", "remove F", "Replaced"]);
    told.tick(4, standing("ABCDEFG", 70, &[]));
    told.recorded();
    assert!(told.said().is_empty(), "it is over");
}

#[test]
fn a_node_that_does_not_answer_is_asked_again_and_then_given_up() {
    let mut told = Told::new(true);
    for at in [0, 0, 1] {
        told.tick(at, standing("ABCDE", 50, &[]));
    }
    assert_eq!(told.said(), ["create G", "create G"]);
    told.tick(30, standing("ABCDE", 50, &[]));
    assert_eq!(told.said(), ["remove G", "TakenBack"], "nothing was recorded");
}

#[test]
fn a_copy_that_comes_back_complete_stays() {
    let mut told = Told::copying(true);
    told.tick(1, standing("ABCDEG", 60, &[('G', 0)]));
    told.tick(2, standing("ABCDEFG", 70, &[('F', 50), ('G', 0)]));
    assert!(told.said().is_empty(), "it is there, but not complete");
    told.tick(3, standing("ABCDEFG", 80, &[('F', 60), ('G', 0)]));
    assert_eq!(told.said(), ["record 3 ABCDEF"]);
    told.recorded();
    assert_eq!(told.said(), ["count alone ABCDEF", "remove G", "TakenBack"]);
}

#[test]
fn a_copy_that_is_to_leave_does_not_stay_because_it_was_there_all_the_time() {
    let mut told = Told::new(true);
    told.tick(0, standing("ABCDEF", 50, &[('G', 0)]));
    told.change.created(&mut told.effects);
    told.recorded();
    told.said();
    told.tick(1, standing("ABCDEFG", 60, &[('G', 0)]));
    assert!(told.said().is_empty());
    let mut drained = Told::copying(false);
    drained.tick(1, standing("ABCDEFG", 60, &[('G', 0)]));
    assert!(drained.said().is_empty(), "nor if it shall not, although it was away");
}

#[test]
fn a_new_copy_that_is_gone_too_long_is_given_up() {
    let mut told = Told::copying(true);
    told.tick(1, standing("ABCDEG", 60, &[('G', 0)]));
    told.tick(20, standing("ABCDE", 60, &[('G', 0)]));
    told.tick(25, standing("ABCDEG", 60, &[('G', 0)]));
    told.tick(54, standing("ABCDE", 60, &[('G', 0)]));
    assert!(told.said().is_empty(), "it was there 29 seconds ago");
    told.tick(55, standing("ABCDE", 60, &[('G', 0)]));
    assert_eq!(told.said(), ["record 3 ABCDEF"]);
}

#[test]
fn it_can_be_called_off_at_every_step_but_the_last() {
    let mut told = Told::new(true);
    told.change.abort();
    told.tick(0, standing("ABCDEF", 50, &[]));
    assert_eq!(told.said(), ["remove G", "TakenBack"]);
    let mut told = Told::copying(true);
    told.change.abort();
    told.tick(1, standing("ABCDEG", 60, &[('G', 0)]));
    assert_eq!(told.said(), ["record 3 ABCDEF"]);
    let mut told = Told::copying(true);
    told.tick(1, standing("ABCDEG", 60, &[]));
    told.change.abort();
    told.recorded();
    assert_eq!(
        told.said(),
        ["record 3 ABCDEG", "count alone ABCDEG", "remove F", "Replaced"]
    );
}

#[test]
fn too_few_copies_do_not_tell_how_far_the_new_one_has_to_come() {
    let mut told = Told::copying(true);
    told.tick(1, standing("ABCG", 60, &[('G', 60)]));
    // D is damaged: it is there, but acknowledges nothing.
    told.tick(2, standing("ABCDG", 60, &[('D', 0), ('G', 60)]));
    assert!(told.said().is_empty());
    told.tick(3, standing("ABCDG", 60, &[('D', 61), ('G', 60)]));
    assert!(told.said().is_empty(), "61 may have been acknowledged");
    told.tick(4, standing("ABCDG", 61, &[]));
    assert_eq!(told.said(), ["record 3 ABCDEG"]);
}

/// What a group that nobody ever wrote is complete up to is nothing, and a new copy of it is whole with that.
#[test]
fn a_copy_of_a_group_that_nobody_wrote_is_replaced_like_any_other() {
    let empty = |voting: &str| {
        let mut standing = standing("ABCDEG", 0, &[]);
        for copy in &mut standing {
            copy.vouches = copy.live && voting.contains(copy.member.segment.bytes()[0] as char);
        }
        standing
    };
    let mut told = Told::copying(true);
    told.tick(1, empty("ABCG"));
    assert!(
        told.said().is_empty(),
        "three of the old list do not know how much there is"
    );
    told.tick(2, empty("ABCDE"));
    assert!(told.said().is_empty(), "it is not whole yet");
    told.tick(3, empty("ABCDEG"));
    assert_eq!(told.said(), ["record 3 ABCDEG"]);
}

#[test]
fn the_next_reign_goes_on_where_the_descriptor_stands() {
    let joint = group().joint(segment('F'), member('G'));
    let change = Change::resume(&joint, true).expect("two lists");
    assert_eq!((change.leaving(), change.joining()), (&member('F'), &member('G')));
    let mut told = Told {
        change,
        effects: Vec::new(),
    };
    told.tick(0, standing("ABCDEG", 60, &[]));
    assert_eq!(told.said(), ["record 3 ABCDEG"]);
    assert!(Change::resume(&group(), true).is_none(), "nothing is under way");
    assert!(
        Change::new(&joint, segment('A'), member('H'), true).is_none(),
        "one change of a group at a time"
    );
    assert!(
        Change::new(&group(), segment('X'), member('H'), true).is_none(),
        "not a member"
    );
    assert!(
        Change::new(&group(), segment('A'), member('B'), true).is_none(),
        "a member already"
    );
}
