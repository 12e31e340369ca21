//! Copies that no writer helps.

use super::*;

/// A copy that is cut off from the writer, but not from its peers.
#[test]
fn a_copy_that_hears_nothing_asks_its_peers_how_far_they_are() {
    let mut copy = Copy::new();
    copy.flushes(1, Position::ZERO, &[10]);
    let listens = |copy: &mut Copy, now| {
        let mut effects = Vec::new();
        copy.segment.tick(millis(now), &mut effects);
        effects.into_iter().find_map(|effect| match effect {
            Effect::Fetch {
                request: Request::TellStanding { segment },
                ..
            } => Some(segment),
            _ => None,
        })
    };
    assert_eq!(listens(&mut copy, 0), None);
    copy.announce(1, 10);
    assert_eq!(listens(&mut copy, 900), None);
    assert_eq!(
        listens(&mut copy, 1800),
        None,
        "the writer was heard less than a second ago"
    );
    assert!(listens(&mut copy, 2000).is_some());
    let mut peer = Copy::new();
    peer.flushes(1, Position::ZERO, &[10, 20, 30]);
    peer.install(path(&[(1, 0), (2, 30)]));
    peer.flushes(2, position(1, 30), &[40]);
    peer.announce(2, 40);
    let standing = peer.ask(&Request::TellStanding { segment: id(1) });
    let mut effects = Vec::new();
    copy.segment
        .fetched(millis(2010), Some(standing), &mut effects)
        .expect("it says the same history");
    copy.perform(effects);
    let horizon = copy.segment.horizon();
    assert_eq!(
        (horizon.path.epoch(), horizon.durable),
        (Epoch::from_raw(2), position(2, 40))
    );
    // And now it knows what it lacks.
    let mut asked = false;
    for now in (2025..3000).step_by(25) {
        let mut effects = Vec::new();
        copy.segment.tick(millis(now), &mut effects);
        asked |= effects.iter().any(|effect| {
            matches!(effect, Effect::Fetch { request: Request::FetchBatches { after, .. }, .. } if *after == position(1, 10))
        });
    }
    assert!(asked);
    // A promise does not spread: its opener may be dead.
    peer.promise(9, path(&[(1, 0), (2, 30)]), Position::ZERO);
    let standing = peer.ask(&Request::TellStanding { segment: id(1) });
    let mut effects = Vec::new();
    copy.segment
        .fetched(millis(3010), Some(standing), &mut effects)
        .expect("it says the same history");
    assert_eq!(copy.segment.promised(), Epoch::from_raw(2));
}

/// Others share the journal, and a pass brings again what peers hold durably.
#[test]
fn a_stranded_copy_lets_the_journal_go_once_it_is_full() {
    let mut copy = Copy::new();
    copy.flushes(1, Position::ZERO, &[10, 20]);
    copy.flushes(1, position(1, 50), &[60, 70, 80]);
    copy.announce_apart(1, 70, 0, 0);
    assert_eq!(copy.segment.complete(), position(1, 20));
    copy.segment.set_crowded(true);
    assert!(
        copy.segment.journal_unneeded_through().lsn.raw() <= 20,
        "a hole that a journal may fill pins it"
    );
    let mut now = 0;
    while !copy.segment.is_stranded() {
        now += 25;
        assert!(now < 5000, "it is stranded");
        let mut effects = Vec::new();
        copy.segment.tick(millis(now), &mut effects);
        let collected = Response::Refused(Refusal::LogCollected {
            oldest: position(1, 50),
        });
        if effects.iter().any(|effect| matches!(effect, Effect::Fetch { .. })) {
            // A refusal is what is expected here.
            let _ = copy.segment.fetched(millis(now), Some(collected), &mut Vec::new());
        }
    }
    copy.segment.set_crowded(false);
    assert!(copy.segment.journal_unneeded_through().lsn.raw() <= 20, "there is room");
    copy.segment.set_crowded(true);
    copy.segment.synced();
    assert!(
        copy.segment.journal_unneeded_through().lsn.raw() <= 20,
        "it is complete only with what the journal has"
    );
    copy.segment.forget(Position::ZERO, &mut Vec::new());
    copy.segment.synced();
    assert_eq!(copy.segment.journal_unneeded_through(), position(1, 70));
    assert_eq!(copy.segment.acknowledged(), position(1, 20), "of that nothing goes");
    let held = copy.promised(2, path(&[(1, 0)]), Position::ZERO).held;
    let ends: Vec<Position> = held.iter().map(|flush| flush.end).collect();
    let expected = [80].map(|lsn| position(1, lsn));
    assert_eq!(ends, expected, "an opener may look for what is not known to be durable");
}
