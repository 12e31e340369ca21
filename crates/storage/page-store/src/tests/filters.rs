//! Page filters, which spare a read the blocks that have nothing of its page.

use io::Disk;
use units::PageKey;

use super::given::{WIDE_BLOCKS, images};
use super::toy::*;
use super::world::*;
use crate::layer::file_name;

const FOOTER_BYTES: usize = 28;

/// Where the section begins whose footer ends at `end`.
pub(super) fn section_before(file: &[u8], end: usize) -> usize {
    u64::from_le_bytes(*file[end - FOOTER_BYTES..].first_chunk().unwrap()) as usize
}

/// Reads the whole fork in a scattered order after a restart, and returns how many blocks were searched for that.
fn blocks_searched(world: &mut World, pages: &std::collections::BTreeMap<u32, units::Page>) -> u64 {
    world.store = open(&world.disk).store;
    let keys: Vec<PageKey> = (0..WIDE_BLOCKS).map(|at| FORK.page(at * 97 % WIDE_BLOCKS)).collect();
    let read = world.store.read_page_list(SEGMENT, &world.path, world.last.lsn, &keys);
    for (key, page) in keys.iter().zip(read.expect("pages")) {
        let is_right = pages
            .get(&key.block)
            .map_or(page.is_zeroed(), |written| page == *written);
        assert!(is_right, "{key}");
    }
    world.store.activity().blocks_searched
}

#[test]
fn a_page_costs_only_the_block_that_has_it_also_after_compactions() {
    let mut world = World::new();
    let pages = images(&mut world, 12);
    world.announce(0, true);
    world.upkeep();
    assert!(0 < world.store.activity().compactions);
    assert_eq!(blocks_searched(&mut world, &pages), pages.len() as u64);
}

#[test]
fn a_layer_of_an_earlier_release_has_no_filters_and_gives_the_same_pages() {
    let mut world = World::new();
    let pages = images(&mut world, 12);
    let with_filters = blocks_searched(&mut world, &pages);
    for name in world.layer_files() {
        let file = world.disk.read_all(&name).unwrap();
        let index_at = section_before(&file, file.len());
        let filters_at = section_before(&file, index_at);
        let mut earlier = [&file[..filters_at], &file[index_at..]].concat();
        let footer_at = earlier.len() - FOOTER_BYTES;
        earlier[footer_at..][..8].copy_from_slice(&(filters_at as u64).to_le_bytes());
        world.disk.truncate(&name, 0).unwrap();
        world.disk.write_at(&name, 0, &earlier).unwrap();
    }
    assert!(2 * with_filters < blocks_searched(&mut world, &pages));
}

#[test]
fn a_corrupt_filter_is_found_by_a_scrub_and_by_a_start() {
    for (distance, is_restarted) in [
        (1, false),
        (1, true),
        (FOOTER_BYTES + 2, false),
        (FOOTER_BYTES + 2, true),
    ] {
        let mut world = World::new();
        images(&mut world, 3);
        let name = world.layer_files().remove(0);
        let file = world.disk.read_all(&name).unwrap();
        world
            .disk
            .flip_bit(&name, (section_before(&file, file.len()) - distance) as u64);
        if is_restarted {
            world.store = open(&world.disk).store;
        } else {
            world.store.scrub(&|_| true).expect("a disk that answers");
        }
        assert_eq!(world.store.damaged(), [SEGMENT], "{distance} bytes before the index");
    }
}

impl World {
    fn layer_files(&self) -> Vec<String> {
        let layers = self.store.segment(SEGMENT).unwrap().layers();
        layers.iter().map(|layer| file_name(layer.number)).collect()
    }
}
