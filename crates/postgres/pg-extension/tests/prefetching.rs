//! The rules of prefetching that need no server. The library cannot be linked outside of PostgreSQL, so its files are compiled in.

#[path = "../src/prefetch/btree_page.rs"]
#[expect(dead_code, reason = "only a server has a use for a page's address")]
mod btree_page;
#[path = "../src/prefetch/pace.rs"]
mod pace;
#[path = "../src/storage/vacuum_order.rs"]
mod vacuum_order;

use btree_page::BtreePage;
use pace::Pace;
use proptest::prelude::*;
use units::PAGE_BYTES;
use vacuum_order::{BLOCKS_PER_MAP_PAGE, Pass, blocks_after};

#[test]
fn the_distance_grows_with_use_and_ends_with_a_limit() {
    let mut pace = Pace::START;
    let distances = [(); 4].map(|()| {
        pace.advance(1);
        pace.distance()
    });
    assert_eq!(distances, [0, 4, 8, 12]);
    // Four entries have given two rows of ten.
    pace.note_demand(2, 10);
    pace.advance(1);
    assert_eq!(
        (pace.consumed(), pace.expected_total(), pace.distance()),
        (5, Some(20), 15)
    );
    pace.note_demand(5, 6);
    pace.advance(1);
    assert_eq!(pace.distance(), 0, "the last row");
    pace.advance(2);
    assert_eq!(pace.distance(), 8, "a filter rejects more than it did");
}

#[test]
fn without_a_limit_the_distance_counts_blocks() {
    let (consecutive, scattered) = (|at: usize| at as u32 / 30, |at: usize| at as u32 * 7);
    let mut pace = Pace::START;
    pace.advance(2);
    assert_eq!(pace.wanted(1..400, scattered), 1..6);
    assert_eq!(pace.wanted(1..400, consecutive), 1..150);
    assert_eq!(pace.wanted(1..100, consecutive), 1..100);
    pace.note_demand(2, 10);
    assert_eq!(pace.wanted(1..400, consecutive), 1..10);
}

/// A page of the visibility map in which all blocks are frozen, except for these, which have the given bits.
fn map(exceptions: &[(u32, u8)]) -> [u8; PAGE_BYTES] {
    let mut page = [0xFF; PAGE_BYTES];
    for (block, bits) in exceptions {
        page[24 + *block as usize / 4] &= !((!bits & 3) << (block % 4 * 2));
    }
    page
}

#[test]
fn a_vacuum_reads_short_gaps_and_skips_long_ones() {
    let map = map(&[(10, 0), (13, 0), (46, 0), (100, 1), (200, 1), (300, 0)]);
    let after = |pass, current, end| Vec::from_iter(blocks_after(&map, pass, current, end));
    assert_eq!(after(Pass::Scan, 10, 1000), [11, 12, 13, 46, 300]);
    assert_eq!(after(Pass::Scan, 10, 300), [11, 12, 13, 46]);
    assert_eq!(after(Pass::Removal, 10, 1000), [13, 46, 300]);
    assert_eq!(
        after(Pass::Scan, 100, 1000),
        [200, 300],
        "only an aggressive scan is there"
    );
    let second = BLOCKS_PER_MAP_PAGE;
    assert_eq!(after(Pass::Removal, second + 46, u32::MAX), [second + 300]);
    assert_eq!(after(Pass::Scan, u32::MAX - 1, u32::MAX), [0; 0]);
}

proptest! {
    #[test]
    fn any_btree_page_gives_an_answer(noise in prop::collection::vec(any::<u8>(), PAGE_BYTES), lower in 0..8177_u16) {
        let mut bytes: [u8; PAGE_BYTES] = noise.try_into().unwrap();
        bytes[12..14].copy_from_slice(&lower.to_le_bytes());
        bytes[16..18].copy_from_slice(&8176_u16.to_le_bytes());
        bytes[8188] |= 4;
        prop_assert!(BtreePage::new(&bytes).is_none(), "it is deleted");
        bytes[8188] = 1;
        let page = BtreePage::new(&bytes).unwrap();
        for offset in 0..=page.entries().end {
            let has_tuple = page.downlink(offset).is_some();
            prop_assert!(!has_tuple || page.entries().contains(&offset));
            prop_assert!(has_tuple || page.heap_blocks(offset).count() == 0);
        }
    }
}
