//! Segments rest while nothing happens to them, and miss nothing by it.

use std::collections::BTreeSet;
use std::time::Duration;

use segment::{Forgets, Segment};
use timeline::{Branch, Path};
use units::{EngineId, Epoch, GroupId, Lsn, Position, SegmentId, SegmentKind, VolumeId, Zone};
use wire_format::message::{Member, Request};
use wire_format::stream::Window;

use crate::subscriber::spared_above;
use crate::{ALARMS_AT_ONCE_MAX, GroupCommit, Segments};

const EPOCH: Epoch = Epoch::from_raw(1);
const DUE: Option<Forgets> = Some(Forgets::WhatNobodyAsksFor);

fn id(number: u8) -> SegmentId {
    SegmentId::from_bytes([number; 16])
}

fn volume(number: u8) -> VolumeId {
    VolumeId::from_bytes([number; 16])
}

/// So many segments of two volumes, which have been ticked once at time zero.
fn segments(count: u8) -> Segments {
    let root = Branch {
        epoch: EPOCH,
        parent: Position::ZERO,
    };
    let peer = Member {
        segment: id(u8::MAX),
        node: "storage-2".to_owned(),
        address: "127.0.0.1:7002".to_owned(),
        zone: Zone::ALL[0],
        kind: SegmentKind::Full,
    };
    let mut segments = Segments::default();
    for number in 0..count {
        let request = Request::CreateSegment {
            volume: volume(number % 2),
            engine: EngineId::POSTGRESQL_15,
            group: GroupId::LEAD,
            segment: id(number),
            kind: SegmentKind::Full,
            epoch: EPOCH,
            path: Path::new(vec![root]).expect("a path"),
            members: vec![peer.clone()],
            copy_from: Vec::new(),
        };
        segments.insert(
            id(number),
            Segment::create(&request, &mut Vec::new()).expect("a segment"),
        );
    }
    assert_eq!(tick(&mut segments, 0, false).0.len(), usize::from(count));
    segments
}

/// The segments that the store is told of, and those that have a question.
fn tick(segments: &mut Segments, now_ms: u64, crowded: bool) -> (Vec<SegmentId>, Vec<SegmentId>) {
    let mut group_commit = GroupCommit::<()>::default();
    let notices = segments.tick(&mut group_commit, Duration::from_millis(now_ms), DUE, crowded);
    segments.synced(&group_commit);
    let told = notices.iter().map(|notice| notice.segment).collect();
    (
        told,
        group_commit.questions.iter().map(|question| question.segment).collect(),
    )
}

fn request(segments: &mut Segments, request: &Request) {
    let mut group_commit = GroupCommit::default();
    segments.request(&mut group_commit, (), request.segment().expect("it names one"), request);
    segments.synced(&group_commit);
}

#[test]
fn only_a_segment_that_has_heard_something_is_ticked_and_one_that_is_behind_stays_awake() {
    let mut segments = segments(3);
    assert_eq!(tick(&mut segments, 25, false), (vec![], vec![]));
    let announce = Request::Announce {
        segment: id(1),
        epoch: EPOCH,
        durable: Position::new(EPOCH, Lsn::from_raw(100)),
        floor: Position::ZERO,
        all_complete: Position::ZERO,
        on_every_full: Position::ZERO,
    };
    request(&mut segments, &announce);
    assert_eq!(tick(&mut segments, 50, false), (vec![id(1)], vec![]));
    assert_eq!(tick(&mut segments, 100, false), (vec![id(1)], vec![id(1)]));
}

#[test]
fn the_next_deadline_is_the_first_alarm_unless_a_segment_has_work() {
    assert_eq!(Segments::default().next_deadline(), None);
    let mut segments = segments(3);
    assert_eq!(segments.next_deadline(), Some(Duration::from_secs(1)));
    let announce = Request::Announce {
        segment: id(1),
        epoch: EPOCH,
        durable: Position::new(EPOCH, Lsn::from_raw(100)),
        floor: Position::ZERO,
        all_complete: Position::ZERO,
        on_every_full: Position::ZERO,
    };
    request(&mut segments, &announce);
    tick(&mut segments, 50, false);
    assert_eq!(segments.next_deadline(), Some(Duration::ZERO), "the segment is behind");
}

#[test]
fn all_hear_that_the_node_is_crowded_and_that_it_is_no_longer() {
    let mut segments = segments(3);
    for (now_ms, crowded, told_count) in [(25, true, 3), (50, true, 0), (75, false, 3), (100, false, 0)] {
        assert_eq!(tick(&mut segments, now_ms, crowded).0.len(), told_count, "at {now_ms}");
    }
}

#[test]
fn every_resting_segment_gets_its_turn_to_ask_a_peer_and_few_at_once() {
    let (mut segments, mut asked) = (segments(200), BTreeSet::new());
    assert_eq!(tick(&mut segments, 999, false).1, []);
    for ticks in 1..=4 {
        asked.extend(tick(&mut segments, 1000 + 25 * ticks as u64, false).1);
        assert_eq!(asked.len(), 200.min(ticks * ALARMS_AT_ONCE_MAX));
    }
}

#[test]
fn a_removed_segment_leaves_its_volume_and_no_alarm() {
    let mut segments = segments(3);
    for segment in [id(0), id(1)] {
        request(&mut segments, &Request::RemoveSegment { segment, epoch: EPOCH });
    }
    let of = |number| Vec::from_iter(segments.of_volume(volume(number)).map(Segment::id));
    assert_eq!((of(0), of(1)), (vec![id(2)], vec![]));
    assert_eq!(tick(&mut segments, 1000, false), (vec![id(2)], vec![id(2)]));
}

#[test]
fn batches_are_spared_for_the_slowest_subscriber_that_keeps_up() {
    let window = |taken, durable| Window {
        taken: Lsn::from_raw(taken),
        durable: Lsn::from_raw(durable),
        limit: Lsn::MAX,
    };
    // The third subscriber has been cut off, and does not know how far it is behind.
    let windows = [
        (0, window(990, 1000)),
        (0, window(900, 1000)),
        (0, window(10, 10)),
        (1, window(0, 101)),
    ];
    let spared = spared_above(&windows.map(|(number, window)| (volume(number), window)), 100);
    assert_eq!(
        Vec::from_iter(spared),
        [(volume(0), Lsn::from_raw(900)), (volume(1), Lsn::ZERO)]
    );
}
