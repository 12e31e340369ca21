//! Runs of pages that span many blocks of several layers.

use io::Disk;
use proptest::prelude::*;
use units::Lsn;

use super::given::{WIDE_BLOCKS, images};
use super::toy::*;
use super::world::World;
use crate::ReadError;

/// A world whose layers have images all over a wide fork.
fn wide_world() -> World {
    let mut world = World::new();
    images(&mut world, 12);
    world
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2))]

    /// Block 40 has so many versions that it is searched for separately.
    #[test]
    fn a_run_has_the_pages_of_single_reads(
        flushes in prop::collection::vec(prop::array::uniform8(prop_oneof![Just(40), 0..250u8]), 150),
        truncated_from in 100..250u8,
        runs in prop::array::uniform8((0..100u32, 2..200u32, 0..1200u64)),
    ) {
        let mut world = wide_world();
        for (number, blocks) in flushes.iter().enumerate() {
            world.append(&blocks.map(|block| [block, 100 + number as u8].repeat(10)), 1);
            match number {
                60 => world.append(&[vec![TRUNCATE, truncated_from]], 1),
                100 => world.branch(5),
                _ => {}
            }
            world.sync();
            if number % 20 == 0 {
                world.upkeep();
            }
        }
        for (first, count, lag) in runs {
            let at = Lsn::from_raw(world.last.lsn.raw() - lag);
            let read = |first, count| world.store.read_pages(SEGMENT, &world.path, at, FORK.page(first), count).expect("pages");
            let singles = Vec::from_iter((first..first + count).flat_map(|block| read(block, 1)));
            prop_assert!(read(first, count) == singles, "{count} pages from {first} as of {at}");
        }
    }
}

#[test]
fn a_long_run_bypasses_the_caches_and_finds_corruption() {
    let world = wide_world();
    let store = &world.store;
    let read = || store.read_pages(SEGMENT, &world.path, world.last.lsn, FORK.page(0), WIDE_BLOCKS);
    let lookups = || [store.activity().blocks, store.activity().pages].map(|cache| cache.hits + cache.misses);
    read().expect("pages");
    let [blocks_before, pages_before] = lookups();
    read().expect("pages");
    let [blocks, pages] = lookups();
    assert!(blocks - blocks_before <= 2 * store.layer_files().len() as u64);
    assert_eq!(pages, pages_before);

    for (_, file) in store.layer_files() {
        let middle = world.disk.length(&file).expect("a layer") / 2;
        world.disk.write_at(&file, middle, b"corruption").expect("room");
    }
    assert!(matches!(read(), Err(ReadError::Corrupt { .. })));
    assert!(store.is_damaged(SEGMENT));
}
