//! What a segment sends to another region.

use wire_format::stream::Window;

use super::*;
use crate::Forgets;

const FIRST: &[(u64, u64)] = &[(1, 0)];

fn window(durable: u64, limit: u64) -> Window {
    Window {
        taken: Lsn::ZERO,
        durable: lsn(durable),
        limit: lsn(limit),
    }
}

fn sent_within(copy: &Copy, steps: &[(u64, u64)], after: u64, window: Window) -> Result<Vec<u64>, Refusal> {
    let batches = copy.segment.streamable(&path(steps), lsn(after), window, usize::MAX)?;
    Ok(batches.iter().map(|batch| batch.lsn.raw()).collect())
}

fn sent(copy: &Copy, steps: &[(u64, u64)], after: u64) -> Result<Vec<u64>, Refusal> {
    sent_within(copy, steps, after, window(0, u64::MAX))
}

fn with_three_flushes(durable: u64) -> Copy {
    let mut copy = Copy::new();
    copy.flushes(1, Position::ZERO, &[10, 20, 30]);
    copy.announce_apart(1, durable, 0, 0);
    copy
}

#[test]
fn group_0_sends_only_what_was_announced_as_durable() {
    let copy = with_three_flushes(20);
    assert_eq!(sent_within(&copy, FIRST, 0, window(30, 100)), Ok(vec![10, 20]));
    assert_eq!(sent(&copy, FIRST, 10), Ok(vec![20]));
    assert_eq!(
        sent_within(&copy, FIRST, 0, window(0, 1)),
        Ok(vec![10]),
        "the window yields to one flush"
    );
}

#[test]
fn nothing_is_sent_beyond_a_hole_or_before_its_sync() {
    let mut copy = with_three_flushes(50);
    copy.flushes(1, position(1, 40), &[50]);
    assert_eq!(sent(&copy, FIRST, 20), Ok(vec![30]));
    let fetched = Response::Batches(vec![batch(1, 40, position(1, 30))]);
    copy.segment
        .fetched(Duration::ZERO, Some(fetched), &mut Vec::new())
        .unwrap();
    assert_eq!(sent(&copy, FIRST, 20), Ok(vec![30]));
    copy.segment.synced();
    assert_eq!(sent(&copy, FIRST, 20), Ok(vec![30, 40, 50]));
}

#[test]
fn the_log_up_to_a_branch_is_sent_although_the_segment_has_not_heard_of_it() {
    assert_eq!(sent(&with_three_flushes(0), &[(1, 0), (2, 20)], 0), Ok(vec![10, 20]));
}

#[test]
fn an_earlier_path_gets_neither_abandoned_nor_later_log() {
    let (mut copy, second) = (with_three_flushes(10), [(1, 0), (2, 20)]);
    copy.install(path(&second));
    copy.flushes(2, position(1, 20), &[25, 40]);
    copy.announce_apart(2, 40, 0, 0);
    assert_eq!(sent(&copy, FIRST, 0), Ok(vec![10, 20]));
    assert_eq!(sent(&copy, &second, 0), Ok(vec![10, 20, 25, 40]));
}

#[test]
fn another_group_relies_on_the_durable_lsn_of_group_0() {
    let mut copy = with_three_flushes(0);
    let mut state = SegmentState::decode(copy.state).unwrap();
    state.group = GroupId::from_raw(1);
    copy.state = state.encode();
    let copy = copy.restarted();
    assert_eq!(sent(&copy, FIRST, 0), Ok(vec![]));
    assert_eq!(sent_within(&copy, FIRST, 15, window(25, 100)), Ok(vec![20]));
    assert_eq!(sent_within(&copy, FIRST, 0, window(30, 19)), Ok(vec![10]));
}

#[test]
fn tails_and_damaged_segments_refuse() {
    assert_eq!(sent(&Copy::of(SegmentKind::Tail), FIRST, 0), Err(Refusal::LogOnly));
    let mut copy = with_three_flushes(30);
    copy.segment.damaged();
    assert!(matches!(sent(&copy, FIRST, 0), Err(Refusal::Damaged { .. })));
}

#[test]
fn a_crowded_journal_drops_held_batches_unless_they_are_spared() {
    let mut copy = Copy::new();
    copy.flushes(1, Position::ZERO, &long_flushes());
    copy.announce_apart(1, 60 * FLUSH, 0, 0);
    let oldest = position(1, 28 * FLUSH);
    for (is_crowded, spared, expected) in [
        (false, None, Ok(50)),
        (true, Some(lsn(10 * FLUSH)), Ok(50)),
        (true, None, Err(Refusal::LogCollected { oldest })),
    ] {
        copy.segment.set_crowded(is_crowded);
        copy.segment.spare_above(spared);
        copy.segment.forget_due(Forgets::WhatNobodyAsksFor, &mut Vec::new());
        assert_eq!(sent(&copy, FIRST, 10 * FLUSH).map(|ends| ends.len()), expected);
    }
}
