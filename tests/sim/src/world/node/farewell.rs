//! A node that is asked to end, as the real one does it: what all copies have is released, and the store is put at rest.

use segment::Forgets;

use super::UPKEEP_CHANGES;
use crate::world::World;

impl World {
    /// It may die meanwhile, at any change of its disk. Whatever comes of it, the node is down afterwards.
    pub(super) fn say_farewell(&mut self, at: usize) {
        let mut random = self.random.fork();
        if random.chance(500) {
            let changes = random.below(2 * UPKEEP_CHANGES);
            self.nodes[at].disk.stop_after(changes);
        }
        // The first turn journals what is released, the second one tells the store.
        for _ in 0..2 {
            self.tick_segments(at, Forgets::WhatAllHave);
            self.ask_peers(at);
            let node = &mut self.nodes[at];
            if !node.group_commit.entries.is_empty() {
                let entries = &node.group_commit.entries;
                if node.disk.append(entries).and_then(|()| node.disk.sync()).is_err() {
                    return;
                }
                node.segments.synced(&node.group_commit);
                node.group_commit.entries.clear();
            }
        }
        let disk = &self.nodes[at].disk;
        let rested = disk.store().put_at_rest();
        let is_closed = disk.store().status().closed.is_some();
        let excused = is_closed || disk.is_full() || disk.corruptions() || disk.stopped();
        assert!(rested.is_ok() || excused, "a sound disk is not put at rest: {rested:?}");
    }
}
