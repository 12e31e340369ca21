//! The journal keeps its limit, whatever background work is at.

use std::cell::Cell;

use bytes::Bytes;
use timeline::Path;
use units::{Position, SegmentId};

use super::toy::*;
use super::world::*;
use crate::{Horizon, JournalEntry, PageStore, Progress};

const BUSY: SegmentId = SegmentId::from_bytes([8; 16]);
/// Far enough apart for a part of the log each, so that a compaction has many keys.
const APART: u64 = 1 << 22;
/// Only a compaction takes more steps at once.
const LONG: u32 = 500;
/// What one of the batches here takes in the journal, at least.
const BATCH_BYTES: u64 = 100;

/// Of each batch nobody needs what is before it in the journal.
fn append(store: &PageStore, path: &Path, segment: SegmentId, last: &Cell<Position>, apart: u64) {
    let end = Position::new(path.epoch(), last.get().lsn.advanced_by(apart));
    let batch = batch(end, last.replace(end), &[vec![1, 50]], 1);
    store.append(&[JournalEntry::Batch { segment, batch }]).expect("room");
    store.sync().expect("a good disk");
    let horizon = Horizon {
        path: path.clone(),
        durable: end,
        floor: Position::ZERO,
        recycle_through: end,
        discarded: None,
    };
    store.set_horizon(segment, horizon);
}

#[test]
fn a_long_merge_does_not_keep_journal_files_that_nobody_needs() {
    let world = World::new();
    let state = JournalEntry::State {
        segment: BUSY,
        bytes: Bytes::from_static(b"busy"),
    };
    world.store.append(&[state]).expect("room");
    let (first, busy) = (Cell::new(Position::ZERO), Cell::new(Position::ZERO));
    for _ in 0..6000 {
        append(&world.store, &world.path, SEGMENT, &first, APART);
    }
    let limit = config().journal_retained_bytes_max;
    let (mut during_a_compaction, most) = (0, Cell::new(0));
    while during_a_compaction * BATCH_BYTES < 3 * limit {
        let (keys, begun) = (Cell::new(0u32), busy.get().lsn);
        let progress = world.store.maintain(&|| {
            keys.set(keys.get() + 1);
            // Who appends may have to write a memtable out, and this may be called by somebody who does.
            let is_free = world.store.writing.is_free();
            if is_free && LONG < keys.get() && keys.get().is_multiple_of(4) {
                append(&world.store, &world.path, BUSY, &busy, 10);
                most.set(world.store.status().journal_bytes.max(most.get()));
            }
        });
        let appended = (busy.get().lsn.raw() - begun.raw()) / 10;
        match progress.expect("a good disk") {
            Progress::LayersCompacted => during_a_compaction = appended.max(during_a_compaction),
            Progress::Idle => panic!("only {during_a_compaction} batches came during one merge"),
            _ => {}
        }
    }
    assert!(most.get() < 2 * limit, "{} bytes of journal", most.get());
}
