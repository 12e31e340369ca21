//! Background work under a load that never pauses.

use bytes::Bytes;
use io::Disk;
use units::SegmentId;

use super::toy::*;
use super::world::*;
use crate::journal_files::FOLDER;
use crate::reserve::SPARES_MAX;
use crate::upkeep::COMPACTIONS_BEHIND_MAX;
use crate::{Amid, JournalEntry, Progress};

fn is_memtable_due(world: &World) -> bool {
    config().memtable_bytes_max as u64 <= world.store.status().memtable_bytes
}

#[test]
fn journal_and_layers_stay_bounded_while_a_memtable_is_due_at_every_step() {
    let mut world = World::new();
    for _ in 0..60 {
        while !is_memtable_due(&world) {
            appended(&mut world, 1);
        }
        world.announce(0, true);
        world.store.maintain(&|| ()).expect("a good disk");
        let status = world.store.status();
        assert!(status.journal_bytes < config().journal_retained_bytes_max);
        assert!(status.layers_count < COMPACTIONS_BEHIND_MAX * config().compaction_layers);
    }
    world.restart(Some(0));
    world.check();
}

#[test]
fn a_burst_keeps_its_journal_files_until_it_ends() {
    let mut world = World::new();
    while world.store.journal_bytes() < config().journal_retained_bytes_max {
        appended(&mut world, 1);
    }
    world.announce(0, true);
    let files_count = || world.disk.list(FOLDER).expect("the folder").len();
    let before = files_count();
    world.store.write_memtables().expect("a good disk");
    world.upkeep_amid(Some(Amid::Burst));
    assert_eq!(files_count(), before);
    world.upkeep();
    assert!(files_count() <= 2 + SPARES_MAX);
    world.restart(Some(0));
    world.check();
}

#[test]
fn the_memtables_of_many_segments_are_flushed_together() {
    let mut world = World::new();
    for number in 100.. {
        let (segment, bytes) = (SegmentId::from_bytes([number; 16]), Bytes::from_static(b"state"));
        let batch = world.next_batch(&[vec![1, 50]], 1);
        let entries = [
            JournalEntry::State { segment, bytes },
            JournalEntry::Batch { segment, batch },
        ];
        world.store.append(&entries).expect("room");
        world.sync();
        world.store.index_arrivals();
        if is_memtable_due(&world) {
            break;
        }
    }
    assert_eq!(world.store.maintain(&|| ()), Ok(Progress::MemtableWritten));
    assert!(2 < world.store.status().layers_count);
    world.store.write_memtables().expect("a good disk");
    assert_eq!(world.store.status().memtable_bytes, 0);
}

#[test]
fn a_memtable_does_not_keep_the_receive_buffer_of_a_small_batch() {
    let mut world = World::new();
    let buffer = Bytes::copy_from_slice(world.next_batch(&[vec![1, 50], vec![2, 60]], 1).bytes());
    let batch = wire_format::EncodedBatch::decode(buffer.clone()).expect("a batch");
    let entry = JournalEntry::Batch {
        segment: SEGMENT,
        batch,
    };
    world.store.append(&[entry]).expect("room");
    world.sync();
    world.store.index_arrivals();
    assert!(buffer.is_unique());
}
