//! Which segments of a node may take from the layers of their peers: few at once, for each has megabytes on the way.
//!
//! Invariants:
//! - No more than [`SLOTS`] segments have a slot.
//! - A segment whose peers give it nothing keeps its slot from the others for no longer than [`PATIENCE`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use units::SegmentId;

use crate::segment::Segment;
use crate::segment::copying::ANSWER_LIMIT;

/// Segments that copy at once.
pub const SLOTS: usize = 2;
/// By then every question of a segment is answered or lost: the segment that gets its slot comes alone.
const PATIENCE: Duration = ANSWER_LIMIT;

/// The slots of a node.
#[derive(Clone, Default, Debug)]
pub struct CopySlots {
    held: BTreeMap<SegmentId, Slot>,
    /// Segments that lost their slot to others and still want one, each with the time of that.
    lost: BTreeMap<SegmentId, Duration>,
}

#[derive(Clone, Copy, Debug)]
struct Slot {
    /// What its segment had copied so far,
    copied: u64,
    /// and since when that is so.
    since: Duration,
}

impl CopySlots {
    /// Gives slots to segments that want layers, and tells each that is `awake` whether it has one; the others want none. A segment that
    /// never had any comes first, then the one that lost its own longest ago.
    pub fn assign(&mut self, now: Duration, segments: &mut BTreeMap<SegmentId, Segment>, awake: &BTreeSet<SegmentId>) {
        let wants = |id: &SegmentId| segments.get(id).is_some_and(Segment::wants_layers);
        self.held.retain(|id, _| wants(id));
        self.lost.retain(|id, _| wants(id));
        let slot = |id: &SegmentId| Slot {
            copied: segments[id].steps_copied(),
            since: now,
        };
        for (id, held) in &mut self.held {
            if held.copied != slot(id).copied {
                *held = slot(id);
            }
        }
        let mut waiting: Vec<SegmentId> = awake.iter().copied().filter(wants).collect();
        waiting.retain(|id| !self.held.contains_key(id));
        waiting.sort_by_key(|id| self.lost.get(id).copied());
        for id in waiting {
            if self.held.len() == SLOTS {
                let Some(idle) = self.idle(now) else { break };
                self.held.remove(&idle);
                self.lost.insert(idle, now);
            }
            self.lost.remove(&id);
            self.held.insert(id, slot(&id));
        }
        for id in awake {
            if let Some(segment) = segments.get_mut(id) {
                segment.permit_layers(self.held.contains_key(id));
            }
        }
        self.check();
    }

    /// The segment that has copied nothing for longest, if that is too long.
    fn idle(&self, now: Duration) -> Option<SegmentId> {
        let idle = self.held.iter().filter(|(_, slot)| slot.since + PATIENCE <= now);
        idle.min_by_key(|(_, slot)| slot.since).map(|(id, _)| *id)
    }

    /// Panics if an invariant is broken.
    pub fn check(&self) {
        assert!(self.held.len() <= SLOTS, "{} segments copy at once", self.held.len());
        let both = self.held.keys().find(|id| self.lost.contains_key(id));
        assert_eq!(both, None, "it has a slot, and waits for one");
    }
}
