//! Which segments of one node copy when, if there are more than may at once.

use std::collections::{BTreeMap, BTreeSet};

use wire_format::message::VersionCursor;

use super::copying::{answer, asked, millis, newborn, questions, versions};
use super::*;
use crate::{CopySlots, PartId, SLOTS};

/// Copies that are born on one node, and ask peers.
struct Node {
    copies: BTreeMap<SegmentId, Copy>,
    slots: CopySlots,
}

impl Node {
    fn new(count: u8) -> Node {
        Node {
            copies: (1..=count).map(|copy| (id(copy), newborn())).collect(),
            slots: CopySlots::default(),
        }
    }

    /// What each copy asks now.
    fn tick(&mut self, now: u64) -> BTreeMap<SegmentId, Vec<(PartId, VersionCursor)>> {
        let segments = self.copies.iter().map(|(id, copy)| (*id, copy.segment.clone()));
        let mut segments: BTreeMap<SegmentId, Segment> = segments.collect();
        let awake = segments.keys().copied().collect();
        self.slots.assign(millis(now), &mut segments, &awake);
        let mut asking = BTreeMap::new();
        for (id, segment) in segments {
            let copy = self.copies.get_mut(&id).expect("it is here");
            copy.segment = segment;
            let asked = questions(copy, now);
            if !asked.is_empty() {
                asking.insert(id, asked.into_iter().map(|(_, part, from, _)| (part, from)).collect());
            }
        }
        asking
    }
}

#[test]
fn segments_whose_peers_are_gone_keep_no_other_from_copying() {
    let mut node = Node::new(5);
    let mut helped = 0;
    let mut had_turns = BTreeSet::new();
    // Only the last one has a peer, which gives something each second, and there is always more.
    let mut open = Vec::new();
    for second in 0..120 {
        let now = second * 1000;
        let asking = node.tick(now);
        assert!(asking.len() <= SLOTS, "{asking:?}");
        had_turns.extend(asking.keys().copied());
        open.extend(asking.get(&id(5)).cloned().unwrap_or_default());
        for (part, from) in std::mem::take(&mut open) {
            let next = VersionCursor {
                key: vec![second as u8].into(),
                above: Position::ZERO,
            };
            let copy = node.copies.get_mut(&id(5)).expect("it is here");
            let given = versions(Some(next), position(2, 100), Position::ZERO);
            let more = asked(&answer(copy, now, part, from, given));
            open.extend(more.into_iter().map(|(_, part, from, _)| (part, from)));
            helped += 1;
        }
    }
    assert_eq!(had_turns.len(), 5, "each had its turn");
    assert!(90 < helped, "it copied in {helped} of 120 seconds only");
}

#[test]
fn copies_that_bring_nothing_new_count_as_none() {
    let mut node = Node::new(3);
    // The peers of the first two answer at once, but have no more than the copies themselves.
    let mut third_asked = None;
    for second in 0..60 {
        let now = second * 1000;
        for (id, questions) in node.tick(now) {
            if id == self::id(3) {
                third_asked.get_or_insert(second);
                continue;
            }
            let copy = node.copies.get_mut(&id).expect("it is here");
            for (part, from) in questions {
                answer(copy, now, part, from, versions(None, Position::ZERO, Position::ZERO));
            }
        }
    }
    assert!(third_asked.is_some_and(|second| second < 15), "{third_asked:?}");
}
