//! What a copy needs that has lost something, and what it can do without.

use super::*;
use crate::RepairStep;

/// Five flushes, all durable, of which the journal loses the third.
fn with_loss() -> (Copy, Position) {
    let mut copy = Copy::new();
    copy.flushes(1, Position::ZERO, &[100, 200, 300, 400, 500]);
    copy.announce_apart(1, 400, 0, 0);
    copy.segment.damaged();
    (copy, position(1, 300))
}

/// Four of them, without the third.
fn with_hole() -> Copy {
    let mut copy = Copy::new();
    copy.flushes(1, Position::ZERO, &[100, 200]);
    copy.flushes(1, position(1, 300), &[400, 500]);
    copy.announce_apart(1, 500, 0, 0);
    copy.segment.damaged();
    copy
}

fn forgo(copy: &mut Copy, lost: Position) {
    let mut effects = Vec::new();
    copy.segment.repair(RepairStep::Forgo(lost), &mut effects);
    copy.perform(effects);
}

/// Found by simulation: peers that were short of room had let the batch go, and nobody could repair the file.
#[test]
fn what_peers_have_let_go_is_forgotten_once_a_state_says_so() {
    let (mut copy, lost) = with_loss();
    forgo(&mut copy, lost);
    assert!(copy.segment.claims(lost), "what it did is still needed");
    assert_eq!(
        copy.forget(),
        Position::ZERO,
        "the state that says so was not synced yet"
    );
    assert_eq!(copy.forget(), lost);
    copy.journal.retain(|link| lost < link.end);
    let restarted = copy.restarted();
    assert_eq!(restarted.segment.complete(), position(1, 500));
}

/// A copy that lost layers before its start does not know how much of what it holds it has.
#[test]
fn a_copy_that_started_without_a_vote_can_forget_it_too() {
    let (copy, lost) = with_loss();
    let state = SegmentState::decode(copy.state.clone()).expect("the journaled state reads back");
    let segment = Segment::recover(state, copy.journal.clone(), false);
    let mut copy = Copy { segment, ..copy };
    copy.announce_apart(1, 400, 0, 0);
    assert_eq!(copy.segment.complete(), Position::ZERO);
    forgo(&mut copy, lost);
    copy.forget();
    assert_eq!(copy.forget(), lost);
    let mut effects = Vec::new();
    copy.segment.repair(RepairStep::Repaired, &mut effects);
    copy.perform(effects);
    assert_eq!(copy.segment.acknowledged(), position(1, 500));
}

/// What fills the hole from the layers of peers brings it again.
#[test]
fn beyond_a_hole_it_alone_is_forgotten() {
    let mut copy = with_hole();
    forgo(&mut copy, position(1, 400));
    assert!(!copy.segment.claims(position(1, 400)));
    assert!(copy.segment.claims(position(1, 500)));
    assert!(copy.segment.claims(position(1, 200)));
    assert_eq!(copy.segment.complete(), position(1, 200));
}

/// A peer on another history may have let go what is not durable on this one.
#[test]
fn what_is_not_known_to_be_durable_stays() {
    let (mut copy, _) = with_loss();
    let last = position(1, 500);
    forgo(&mut copy, last);
    copy.forget();
    assert!(copy.segment.claims(last));
    assert_eq!(copy.segment.links_held(), 5);
}

/// Found by simulation: with a full journal it refused the writer's batches, and so never heard what is durable.
#[test]
fn a_peer_tells_what_is_durable_if_the_writer_does_not() {
    let (mut copy, _) = with_loss();
    let (last, mut effects) = (position(1, 500), Vec::new());
    let mut peer = copy.segment.standing();
    peer.durable = last;
    copy.segment.repair(RepairStep::Forgo(last), &mut effects);
    assert!(matches!(
        effects[..],
        [Effect::Fetch {
            request: Request::TellStanding { .. },
            ..
        }]
    ));
    let heard = copy
        .segment
        .fetched(Duration::ZERO, Some(Response::Standing(peer)), &mut effects);
    assert_eq!(heard, Ok(()));
    forgo(&mut copy, last);
    copy.forget();
    assert_eq!(copy.forget(), last);
}

/// What fills a hole before it may still be taken back: the journal has no room for it.
#[test]
fn nothing_is_forgotten_over_what_is_not_synced() {
    let mut copy = with_hole();
    let before = SegmentState::decode(copy.state.clone()).expect("the journaled state reads back");
    let filling = batch(1, 300, position(1, 200));
    let mut effects = Vec::new();
    let append = Request::Append {
        segment: id(1),
        epoch: Epoch::from_raw(1),
        durable: Position::ZERO,
        batch: filling,
    };
    copy.segment.request(&append, &mut effects);
    copy.segment.repair(RepairStep::Forgo(position(1, 400)), &mut effects);
    copy.segment.roll_back(before, &[position(1, 300)]);
    copy.segment.synced();
    copy.forget();
    copy.forget();
    assert_eq!(copy.segment.complete(), position(1, 200));
    assert_eq!(copy.restarted().segment.complete(), position(1, 200));
}

#[test]
fn less_is_needed_if_nothing_newer_is_lost() {
    let (copy, _) = with_loss();
    assert_eq!(copy.segment.sources().through, lsn(500));
    assert_eq!(copy.segment.sources().bounded(None).through, lsn(500));
    assert_eq!(copy.segment.sources().bounded(Some(lsn(200))).through, lsn(200));
    assert_eq!(copy.segment.sources().bounded(Some(lsn(900))).through, lsn(500));
}
