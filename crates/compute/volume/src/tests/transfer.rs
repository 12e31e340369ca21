//! The plan of a transfer from another region, and what its progress permits.

use std::time::Duration;

use units::{Epoch, Lsn, VolumeId};
use wire_format::message::VersionCursor;
use wire_format::{Request, Response};

use super::placement::{nodes, volume};
use crate::fleet::Identities;
use crate::fork::{Fork, ForkError, Step};
use crate::transfer::{Base, Cursor, PART_BYTES_MIN, Progress, Target, next_part_bytes, plan, with_groups};
use crate::{SegmentKinds, VolumeDescriptor};

fn planned(base: Base<'_>) -> Fork {
    let foreign = nodes(&[], |node| node.name.insert_str(0, "foreign-"));
    let source = VolumeDescriptor {
        stripe_blocks: 7,
        ..with_groups(volume().opened_by(Epoch::from_raw(99), Lsn::from_raw(5)), 3, &foreign).unwrap()
    };
    let target = Target {
        volume: VolumeId::from_bytes([9; 16]),
        epochs: [20, 21].map(Epoch::from_raw),
        through: Lsn::from_raw(900),
    };
    plan(
        &source,
        base,
        &nodes(&[], |_| ()),
        target,
        &mut Identities::from_seed([1; 16]),
    )
    .unwrap()
}

fn timelines(fork: &Fork) -> Vec<(u64, u64)> {
    Vec::from_iter(
        fork.planned()
            .timelines
            .iter()
            .map(|one| (one.epoch.raw(), one.branch.raw())),
    )
}

/// A seed whose segments exist, except on storage-6.
fn created() -> (VolumeDescriptor, Progress) {
    let mut fork = planned(Base::Nothing(SegmentKinds::Full));
    for question in fork
        .questions(Step::Create)
        .iter()
        .filter(|question| question.member.node != "storage-6")
    {
        fork.answered(&question.request, &Response::SegmentCreated);
        fork.filled(question.member.segment, Lsn::from_raw(10));
    }
    (fork.planned().clone(), Progress::of(&fork))
}

#[test]
fn a_seed_has_the_shape_of_its_source_and_only_local_epochs_and_nodes() {
    let fork = planned(Base::Nothing(SegmentKinds::FullAndTail));
    assert_eq!(timelines(&fork), [(20, 0), (21, 900)]);
    let plan = fork.planned();
    assert_eq!(
        (plan.groups.len(), plan.stripe_blocks, plan.segments),
        (3, 7, SegmentKinds::FullAndTail)
    );
    assert!(plan.listed().all(|member| member.node.starts_with("storage")));
    assert_eq!(with_groups(volume(), 2, &[]), Err(ForkError::NoRoom));
}

#[test]
fn a_catch_up_inherits_the_own_volume_up_to_its_end() {
    let end = Lsn::from_raw(300);
    let own = volume()
        .opened_by(Epoch::from_raw(2), Lsn::from_raw(100))
        .opened_by(Epoch::from_raw(3), end);
    let fork = planned(Base::Own(&own, end));
    assert_eq!(timelines(&fork), [(1, 0), (2, 100), (20, 300), (21, 900)]);
    assert_eq!(fork.planned().groups.len(), 3);
    assert!(matches!(fork.questions(Step::Reach)[0].request, Request::TellReach { cut, .. } if cut == end));
}

#[test]
fn stored_progress_continues_behind_the_last_pass_of_each_group() {
    let (plan, mut progress) = created();
    let cursor = Cursor::of(&VersionCursor {
        key: "key".into(),
        ..VersionCursor::default()
    });
    progress.begin_pass(1);
    progress.end_pass(1, None, 5, Lsn::ZERO);
    assert_eq!(progress.begin_pass(0), Cursor::default());
    progress.end_pass(0, Some(cursor.clone()), 6, Lsn::ZERO);
    let mut resumed: Progress = serde_json::from_str(&serde_json::to_string(&progress).unwrap()).unwrap();
    assert_eq!((resumed.remaining(&plan), resumed.bytes), (vec![0, 2], 11));
    assert_eq!(resumed.begin_pass(0), cursor);
}

#[test]
fn only_segments_with_every_pass_begin_and_all_get_the_highest_floor() {
    let (plan, mut progress) = created();
    let [first, second] = [0, 1].map(|index| plan.groups[0].members[index].segment);
    assert!(
        !progress.leave_out(&plan.groups[0], &[first, second]),
        "three are no write quorum"
    );
    assert!(progress.leave_out(&plan.groups[0], &[first]));
    assert_eq!(progress.recipients(&plan.groups[0]).len(), 4);
    for (group, floor) in [(0, 0), (1, 700), (2, 50)] {
        progress.begin_pass(group);
        progress.end_pass(group, None, 0, Lsn::from_raw(floor));
    }
    let questions = progress.finish(&plan).unwrap().questions(Step::Begin);
    assert_eq!(questions.len(), 3 * 5);
    for question in questions {
        match question.request {
            Request::BeginSegment { segment, floor, .. } => assert!(segment != first && floor.raw() == 700),
            other => assert!(matches!(other, Request::Install { segment, .. } if segment == first)),
        }
    }
}

#[test]
fn parts_follow_the_speed_of_the_link() {
    assert_eq!(next_part_bytes(PART_BYTES_MIN, Duration::ZERO), 4 * PART_BYTES_MIN);
    assert_eq!(next_part_bytes(1 << 20, Duration::from_secs(2)), 1 << 19);
    assert_eq!(next_part_bytes(1 << 20, Duration::from_secs(50)), PART_BYTES_MIN);
    assert_eq!(next_part_bytes(4 << 20, Duration::from_millis(80)), 4 << 20);
}
