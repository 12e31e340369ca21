//! The holder's growth and swaps. Histories of the simulator try its changes of members.

use std::time::Duration;

use units::{EngineId, SegmentId, VolumeId, Zone};
use wire_format::Request;

use crate::creation::{self, IMPORT_EPOCH};
use crate::fleet::{ControlReport, Fleet, Identities, Pace};
use crate::holder::{Abdication, Holder, HolderEffect, Notice, WriterStanding};
use crate::placement::StorageNode;

fn engine() -> EngineId {
    EngineId::new("toy", 1, 16 << 10).expect("a name and a page size")
}

fn holder() -> (Holder, Fleet) {
    let node = |number: usize| StorageNode::new(format!("storage-{number}"), Zone::ALL[number % 3], String::new());
    let mut fleet = Fleet::default();
    fleet.control = Some(ControlReport {
        nodes: (1..=6).map(node).collect(),
        ..ControlReport::default()
    });
    let descriptor = creation::descriptor(VolumeId::from_bytes([1; 16]), engine(), Vec::new());
    (
        Holder::new(
            IMPORT_EPOCH,
            descriptor,
            Pace::default(),
            Identities::from_seed([2; 16]),
        ),
        fleet,
    )
}

fn tick(holder: &mut Holder, fleet: &mut Fleet, seconds: u64) -> Vec<HolderEffect> {
    let (standing, mut effects) = (
        WriterStanding {
            copies_of: &|_| Vec::new(),
            wants_group: true,
        },
        Vec::new(),
    );
    holder.tick(Duration::from_secs(seconds), fleet, &standing, &mut effects);
    effects.retain(|effect| !matches!(effect, HolderEffect::Plan(_)));
    effects
}

fn segments_asked_for(effects: Vec<HolderEffect>) -> Vec<SegmentId> {
    let segment = |effect| match effect {
        HolderEffect::Call {
            request: Request::CreateSegment {
                segment, engine: its, ..
            },
            ..
        } if its == engine() => segment,
        other => panic!("{other:?}"),
    };
    effects.into_iter().map(segment).collect()
}

#[test]
fn a_group_is_made_then_recorded_behind_the_swap_under_way_then_used() {
    let (mut holder, mut fleet) = holder();
    let segments = segments_asked_for(tick(&mut holder, &mut fleet, 0));
    fleet.control.as_mut().expect("it has reported").retention_seconds = Some(60);
    assert!(matches!(tick(&mut holder, &mut fleet, 1)[..], [HolderEffect::Swap(_)]));
    let mut effects = Vec::new();
    segments
        .iter()
        .for_each(|segment| holder.created(*segment, &fleet, &mut effects));
    assert!(effects.is_empty(), "one swap at a time");
    assert_eq!(holder.descriptor().retention_seconds, 0, "not before the store has it");
    holder.swapped(true, &fleet, &mut effects);
    assert!(
        matches!(effects.pop(), Some(HolderEffect::Swap(next)) if (next.groups.len(), next.retention_seconds) == (2, 60))
    );
    holder.swapped(true, &fleet, &mut effects);
    assert!(matches!(&effects[..], [HolderEffect::AddGroup(group)] if group.members.len() == 6));
}

#[test]
fn five_segments_are_no_group_and_the_next_attempt_finds_them() {
    let (mut holder, mut fleet) = holder();
    let (segments, mut effects) = (segments_asked_for(tick(&mut holder, &mut fleet, 0)), Vec::new());
    segments[1..]
        .iter()
        .for_each(|segment| holder.created(*segment, &fleet, &mut effects));
    effects.extend(tick(&mut holder, &mut fleet, 5));
    assert!(matches!(effects[..], [HolderEffect::Notice(Notice::NotGrown { .. })]));
    assert_eq!(segments_asked_for(tick(&mut holder, &mut fleet, 6)), segments);
}

#[test]
fn a_swap_that_fails_ends_the_reign_and_changes_nothing() {
    let (mut holder, mut fleet) = holder();
    let (segments, mut effects) = (segments_asked_for(tick(&mut holder, &mut fleet, 0)), Vec::new());
    segments
        .iter()
        .for_each(|segment| holder.created(*segment, &fleet, &mut effects));
    holder.swapped(false, &fleet, &mut effects);
    assert!(matches!(
        effects[..],
        [HolderEffect::Swap(_), HolderEffect::Abdicate(Abdication::Superseded)]
    ));
    assert_eq!(holder.descriptor().groups.len(), 1);
}
