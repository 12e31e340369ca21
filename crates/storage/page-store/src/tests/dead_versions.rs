//! The space of truncated pages and of abandoned timelines is freed once no read can need it.

use bytes::Bytes;
use units::{Lsn, SegmentId};
use wire_format::usage::UsageAsked;

use super::toy::*;
use super::world::World;
use crate::JournalEntry;

const CLONE: SegmentId = SegmentId::from_bytes([8; 16]);

/// Adds one layer with changes of a hundred pages.
fn load(world: &mut World) {
    for change in 0..3 {
        let blocks = Vec::from_iter(0..100);
        for few in blocks.chunks(5) {
            world.append(&Vec::from_iter(few.iter().map(|block| vec![*block, 20 + change])), 1);
        }
    }
    world.sync();
    world.announce(u64::MAX, true);
    world.store.write_memtables().expect("a good disk");
    world.upkeep();
}

fn truncate(world: &mut World, from_block: u8) {
    world.append(&[vec![TRUNCATE, from_block]], 1);
    world.sync();
}

/// Returns the bytes of all layer files afterwards.
fn reclaim(world: &World, free_bytes: u64) -> u64 {
    // The segments that share a layer rewrite it after one search each.
    for _ in 0..2 {
        world.store.find_dead_versions(free_bytes).expect("a good disk");
        world.upkeep();
    }
    world.check();
    world.store.status().layer_file_bytes
}

fn loaded() -> (World, u64) {
    let mut world = World::new();
    load(&mut world);
    let bytes = reclaim(&world, u64::MAX);
    (world, bytes)
}

#[test]
fn truncated_pages_are_freed_after_the_retention_period_and_a_restart() {
    let (mut world, before) = loaded();
    truncate(&mut world, 3);
    world.announce(20, true);
    assert_eq!(reclaim(&world, u64::MAX), before, "a read of the past needs them");
    world.restart(Some(0));
    world.announce(0, true);
    assert_eq!(reclaim(&world, 0), before, "the rest does not fit");
    assert!(reclaim(&world, u64::MAX) < before / 3);
}

#[test]
fn a_measurement_names_what_keeps_truncated_pages() {
    let (mut world, before) = loaded();
    let measure = |world: &World, retained_from, unarchived_from| {
        let asked = UsageAsked {
            current: vec![SEGMENT],
            abandoned: Vec::new(),
            older: Vec::new(),
            retained_from,
            unarchived_from,
        };
        let usage = world.store.measure_usage(&asked).expect("a good disk");
        let parts = [
            usage.live,
            usage.history,
            usage.backup,
            usage.replication,
            usage.clones,
            usage.reclaimable,
        ];
        assert_eq!(parts.iter().sum::<u64>(), world.store.status().layer_file_bytes);
        parts
            .map(|bytes| before / 2 < bytes)
            .iter()
            .position(|is_most| *is_most)
    };
    assert_eq!(measure(&world, Lsn::ZERO, Lsn::MAX), Some(0));
    truncate(&mut world, 3);
    world.announce(20, true);
    let present = Lsn::from_raw(u64::MAX - 1);
    assert_eq!(measure(&world, Lsn::ZERO, present), Some(1));
    assert_eq!(measure(&world, present, Lsn::ZERO), Some(2));
    assert_eq!(measure(&world, present, present), Some(3));
    world.announce(0, true);
    assert_eq!(measure(&world, Lsn::ZERO, Lsn::ZERO), Some(5));
}

#[test]
fn pages_that_were_written_after_a_truncation_cause_no_compaction() {
    let mut world = World::new();
    truncate(&mut world, 0);
    load(&mut world);
    world.announce(0, true);
    let written = world.store.activity().compaction_bytes_written;
    reclaim(&world, u64::MAX);
    assert_eq!(world.store.activity().compaction_bytes_written, written);
}

#[test]
fn an_abandoned_timeline_is_freed() {
    let (mut world, before) = loaded();
    world.branch(59);
    world.announce(u64::MAX, true);
    assert!(reclaim(&world, u64::MAX) < before / 3);
}

#[test]
fn a_shared_layer_stays_until_the_clone_is_removed() {
    let (mut world, before) = loaded();
    let bytes = Bytes::from_static(b"clone");
    world
        .store
        .append(&[JournalEntry::State { segment: CLONE, bytes }])
        .expect("room");
    world.sync();
    world
        .store
        .share_layers(&[(SEGMENT, CLONE)])
        .remove(0)
        .expect("a sound source");
    truncate(&mut world, 3);
    world.announce(0, true);
    assert_eq!(reclaim(&world, u64::MAX), before);
    world.store.append(&[JournalEntry::removal(CLONE)]).expect("room");
    world.sync();
    assert!(reclaim(&world, u64::MAX) < before / 3);
}
