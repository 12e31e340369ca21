//! Compactions of layers that have little in common: blocks go over as they are, and are materialized as soon as they can be.

use std::cell::Cell;
use std::ops::Range;

use units::Position;

use super::toy::*;
use super::world::*;
use crate::key::Key;
use crate::layer::{BlockCache, Layer};
use crate::upkeep::{COMPACTIONS_BEHIND_MAX, WAYS_GIVEN_MAX};
use crate::{Amid, Progress};

/// Changes of each page, more than a chain may have.
const CHANGES: u8 = 6;
/// As many as it may have.
const CHANGES_LEFT: u8 = 2;
const PART_BLOCKS: u8 = 20;

/// Changes pages that no other part changes, and makes a layer of that.
fn load(world: &mut World, part: u8, changes: u8) {
    for change in 0..changes {
        let blocks: Vec<u8> = blocks(part).map(|block| block as u8).collect();
        for few in blocks.chunks(5) {
            let records: Vec<Vec<u8>> = few.iter().map(|block| vec![*block, 20 + change]).collect();
            world.append(&records, part);
        }
    }
    world.sync();
    world.store.write_memtables().expect("a good disk");
}

fn blocks(part: u8) -> Range<u32> {
    let first = u32::from(part * PART_BLOCKS);
    first..first + u32::from(PART_BLOCKS)
}

/// Versions that the store has of each page of these parts; each page is what it should be.
fn versions(world: &World, parts: Range<u8>) -> Vec<usize> {
    let segment = world.store.segment(SEGMENT).expect("it is there");
    let (path, last) = (&world.path, world.last.lsn);
    let count = |block: u32| {
        let page = world.store.read_pages(SEGMENT, path, last, FORK.page(block), 1);
        assert!(
            page.expect("a page") == [world.model.page(path, last, block)],
            "block {block}"
        );
        let key = Key::Page(FORK.page(block));
        let versions = segment.visible(&key, path, Position::ZERO, last, &world.store.blocks);
        versions.expect("a good disk").len()
    };
    parts.flat_map(blocks).map(count).collect()
}

#[test]
fn blocks_that_meet_nothing_go_over_as_they_are_until_they_can_be_folded() {
    let mut world = World::new();
    for part in 0..9 {
        load(&mut world, part, CHANGES);
        // Somebody still reads as of the beginning.
        world.announce(u64::MAX, true);
        world.upkeep();
    }
    let activity = world.store.activity();
    let (passed_on, written) = (activity.compaction_bytes_passed_on, activity.compaction_bytes_written);
    assert!(written / 4 < passed_on, "{passed_on} of {written} bytes");
    assert!(
        versions(&world, 0..9)
            .iter()
            .all(|count| *count == usize::from(CHANGES))
    );

    world.announce(0, true);
    for part in 9..12 {
        load(&mut world, part, CHANGES);
    }
    world.upkeep();
    assert!(versions(&world, 0..9).iter().all(|count| *count == 1), "folded");
    world.restart(Some(0));
    versions(&world, 0..12);
    world.check();
}

#[test]
fn layers_are_merged_early_once_reads_have_cost_as_much_as_the_merge() {
    let mut world = World::new();
    (0..2).for_each(|_| load(&mut world, 0, 1));
    world.announce(0, true);
    let segment = world.store.segment(SEGMENT).expect("it is there");
    // The cache spares the files.
    (0..20).for_each(|_| drop(versions(&world, 0..1)));
    world.upkeep();
    assert_eq!(segment.layers().len(), 2);
    for block in blocks(0) {
        let (key, empty) = (Key::Page(FORK.page(block)), BlockCache::new(1 << 20));
        segment
            .visible(&key, &world.path, Position::ZERO, world.last.lsn, &empty)
            .expect("a good disk");
    }
    world.upkeep();
    assert_eq!(segment.layers().len(), 1);
    world.check();
}

#[test]
fn a_few_reads_of_spread_pages_merge_all_layers_but_the_oldest() {
    let mut world = World::new();
    (0..3).for_each(|_| load(&mut world, 0, 1));
    world.announce(0, true);
    let config = crate::StoreConfig {
        compaction_layers: 4,
        ..config()
    };
    world.store = open_configured(&world.disk, config).store;
    world.announce(0, true);
    let layers = || {
        Vec::from_iter(
            world
                .store
                .segment(SEGMENT)
                .expect("it is there")
                .layers()
                .iter()
                .map(|layer| (layer.number, layer.blocks.count())),
        )
    };
    let before = layers();
    assert_eq!(before.len(), 3);
    let (oldest, blocks_count) = *before.iter().min().expect("three layers");
    for block in blocks(0).take(1 + blocks_count / 4) {
        let read = world
            .store
            .read_page_list(SEGMENT, &world.path, world.last.lsn, &[FORK.page(block)]);
        read.expect("a page");
    }
    world.upkeep();
    let after = layers();
    assert!(
        after.len() == 2 && after.contains(&(oldest, blocks_count)),
        "{before:?} became {after:?}"
    );
    world.check();
}

/// Blocks of all layers, and how many of them are known to be settled.
fn settled_blocks(world: &World) -> (usize, usize) {
    let segment = world.store.segment(SEGMENT).expect("it is there");
    let layers = segment.layers();
    let settled = |layer: &Layer| (0..layer.blocks.count()).filter(|at| layer.settled.has(*at)).count();
    layers.iter().fold((0, 0), |(all, known), layer| {
        (all + layer.blocks.count(), known + settled(layer))
    })
}

#[test]
fn settled_blocks_stay_until_a_truncation_takes_them() {
    let mut world = World::new();
    for part in 0..9 {
        load(&mut world, part, CHANGES_LEFT);
        world.announce(0, true);
        world.upkeep();
    }
    let (all, settled) = settled_blocks(&world);
    assert!(all / 2 < settled, "{settled} of {all}");
    let left = usize::from(CHANGES_LEFT);
    assert!(versions(&world, 0..9).iter().all(|count| *count == left));

    // After a start nobody knows it, until the next compaction has looked.
    world.restart(Some(0));
    assert_eq!(settled_blocks(&world).1, 0);
    world.append(&[vec![TRUNCATE, 2 * PART_BLOCKS]], 0);
    for part in 9..12 {
        load(&mut world, part, CHANGES_LEFT);
    }
    world.announce(0, true);
    world.upkeep();
    assert!(0 < settled_blocks(&world).1);
    assert!(versions(&world, 0..2).iter().all(|count| *count == left));
    assert!(versions(&world, 2..9).iter().all(|count| *count == 0), "truncated");
    assert!(versions(&world, 9..12).iter().all(|count| *count == left));
    world.append(&[vec![TRUNCATE, 9 * PART_BLOCKS]], 0);
    for part in 9..12 {
        load(&mut world, part, CHANGES_LEFT);
    }
    world.announce(0, true);
    world.upkeep();
    assert!(
        versions(&world, 9..12).iter().all(|count| *count == left),
        "and loaded anew"
    );
    world.check();
}

#[test]
fn a_merge_waits_for_more_layers_amid_a_burst_or_a_fork() {
    for (amid, compacted_at, more) in [(Amid::Burst, 6, 3), (Amid::Fork, 12, 1)] {
        let (mut world, layers_counts) = (World::new(), (1..compacted_at).chain(1..=more));
        for (part, layers_count) in (0..).zip(layers_counts.clone()) {
            load(&mut world, part, CHANGES_LEFT);
            world.announce(0, true);
            world.upkeep_amid(Some(amid));
            assert_eq!(world.store.status().layers_count, layers_count);
        }
        world.upkeep();
        assert_eq!(world.store.status().layers_count, 1, "after {amid:?}");
        versions(&world, 0..layers_counts.count() as u8);
    }
}

#[test]
fn a_merge_gives_way_for_a_while_and_not_once_layers_pile_up() {
    let few = config().compaction_layers;
    let cases = [
        (few, false, 1),
        (few, true, WAYS_GIVEN_MAX),
        (COMPACTIONS_BEHIND_MAX * few, true, 0),
    ];
    for (layers_count, is_wanted, expected) in cases {
        let (mut world, asked_count) = (World::new(), Cell::new(0));
        (0..layers_count).for_each(|layer| load(&mut world, (layer % few) as u8, CHANGES));
        world.announce(0, true);
        let give_way = || {
            asked_count.set(asked_count.get() + 1);
            is_wanted
        };
        while world.store.maintain_amid(None, &|| (), &give_way).expect("a good disk") != Progress::Idle {}
        assert_eq!((asked_count.get(), world.store.status().layers_count), (expected, 1));
        versions(&world, 0..few as u8);
    }
}

#[test]
fn within_a_window_a_merge_ends_a_long_chain_with_an_image_and_a_short_one_not() {
    let mut world = World::new();
    for _ in 0..config().compaction_layers {
        for _ in 0..CHANGES_LEFT {
            world.append(&[vec![1, 20]], 0);
        }
        world.append(&[vec![2, 20]], 0);
        world.sync();
        world.announce(u64::MAX, true);
        world.store.write_memtables().expect("a good disk");
    }
    assert_eq!(versions(&world, 0..1)[1..3], [6, 3]);
    world.upkeep();
    assert_eq!(versions(&world, 0..1)[1..3], [7, 3]);
    world.check();
}

#[test]
fn a_read_takes_no_block_that_lies_below_an_image() {
    let mut world = World::new();
    load(&mut world, 0, CHANGES_LEFT);
    for _ in 0..CHANGES {
        world.append(&[vec![1, 20], vec![2, 21], vec![3, 22]], 0);
    }
    world.sync();
    world.announce(0, true);
    world.store.write_memtables().expect("a good disk");
    assert_eq!(world.store.status().layers_count, 2);
    let blocks_asked = || {
        let blocks = world.store.activity().blocks;
        blocks.hits + blocks.misses
    };
    let (path, last, before) = (&world.path, world.last.lsn, blocks_asked());
    let page = world.store.read_pages(SEGMENT, path, last, FORK.page(2), 1);
    assert!(page.expect("a page") == [world.model.page(path, last, 2)]);
    assert_eq!(blocks_asked() - before, 1);
}
