//! Long windows: every moment of a page that changes all the time is there, and costs few blocks.

use units::{Lsn, Position};

use super::toy::*;
use super::world::World;
use crate::key::{Key, Value};

const FLUSHES: u64 = 6000;

/// Page 0 changes with every flush, and the floor stays where the log begins. Each flush takes `log_bytes` of LSNs.
fn with_hot_page(log_bytes: u64) -> World {
    let mut world = World::new();
    for flush in 1..=FLUSHES {
        world.last.lsn = world.last.lsn.advanced_by(log_bytes - 10);
        let mut records = vec![vec![0, 20 + (flush % 100) as u8], vec![1 + (flush % 5) as u8, 14]];
        if flush % 2500 == 0 {
            records.insert(0, vec![TRUNCATE, 0]);
        }
        world.append(&records, flush as u8);
        if flush % 20 == 0 {
            world.sync();
            world.announce(u64::MAX, true);
            world.upkeep();
        }
    }
    world
}

/// A single page takes another way through the store than a run.
fn check_moment(world: &World, read_point: Lsn) {
    world.check_store(&world.store, read_point);
    let one = world
        .store
        .read_pages(SEGMENT, &world.path, read_point, FORK.page(0), 1);
    assert!(
        one.expect("a page")[0] == world.model.page(&world.path, read_point, 0),
        "as of {read_point}"
    );
}

#[test]
fn every_moment_and_all_of_the_log_stay_beside_the_images() {
    let mut world = with_hot_page(10);
    world.check();
    (0..=10 * FLUSHES)
        .step_by(1237)
        .for_each(|lsn| check_moment(&world, Lsn::from_raw(lsn)));

    // Half of it is a history that was left, and lies in the same blocks.
    world.branch(FLUSHES / 2);
    world.append(&[vec![0, 99]], 3);
    world.sync();
    world.check();
    check_moment(&world, world.last.lsn);
}

#[test]
fn a_read_of_any_moment_looks_into_few_blocks() {
    let mut world = with_hot_page(10);
    let segment = world.store.segment(SEGMENT).expect("it is there");
    let all = segment.visible(
        &Key::Page(FORK.page(0)),
        &world.path,
        Position::ZERO,
        Lsn::MAX,
        &world.store.blocks,
    );
    let all = all.expect("its versions");
    let images = all
        .iter()
        .filter(|version| matches!(version.value, Value::Image(_)))
        .count();
    assert!((60..=200).contains(&images), "{images} images for {FLUSHES} deltas");
    drop(segment);
    for lsn in [900, 20_000, 44_000] {
        world.reopen();
        let read = world
            .store
            .read_pages(SEGMENT, &world.path, Lsn::from_raw(lsn), FORK.page(0), 2);
        read.expect("two pages");
        let blocks = world.store.activity().blocks.misses;
        assert!(blocks < 60, "{blocks} blocks as of {lsn}");
    }
}

#[test]
fn a_layer_that_the_floor_has_passed_gives_its_disk_back_without_waiting_for_others() {
    let mut world = with_hot_page(1 << 20);
    let kept = world.store.status().layer_file_bytes;
    world.announce(0, true);
    world.upkeep();
    let left = world.store.status().layer_file_bytes;
    assert!(left < kept / 4, "{left} of {kept} bytes");
    check_moment(&world, world.last.lsn);
}
