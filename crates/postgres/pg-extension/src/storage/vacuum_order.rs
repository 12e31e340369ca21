//! The pages that `VACUUM` will read next, as a page of the visibility map tells (`lazy_scan_skip` in vacuumlazy.c).
//!
//! Invariant: total. Any bytes give an answer.

use std::ops::Range;

use units::PAGE_BYTES;

const HEADER_BYTES: usize = 24;
/// `HEAPBLOCKS_PER_PAGE`: each block of the heap has two bits.
pub const BLOCKS_PER_MAP_PAGE: u32 = (PAGE_BYTES - HEADER_BYTES) as u32 * 4;
/// `SKIP_PAGES_THRESHOLD`: the scan reads a shorter stretch of pages that it could skip.
const SKIPPED_BLOCKS_MIN: u32 = 32;
const ALL_VISIBLE: u8 = 1;
const ALL_FROZEN: u8 = 2;

/// A pass of `VACUUM` over the heap.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Pass {
    /// The first one, which prunes and freezes.
    Scan,
    /// The one after the indexes, which visits the pages with dead items.
    Removal,
}

/// The blocks that the pass reads after `current`, which `map` covers. They end with that page of the map, or at `blocks_count`.
pub fn blocks_after(map: &[u8; PAGE_BYTES], pass: Pass, current: u32, blocks_count: u32) -> impl Iterator<Item = u32> {
    let end = blocks_count.min((current - current % BLOCKS_PER_MAP_PAGE).saturating_add(BLOCKS_PER_MAP_PAGE));
    let first_without = move |bit: u8, mut blocks: Range<u32>| {
        blocks.find(|block| {
            let index = (block % BLOCKS_PER_MAP_PAGE) as usize;
            map[HEADER_BYTES + index / 4] >> (index % 4 * 2) & bit == 0
        })
    };
    // Only an aggressive scan reads a page that is far from any that is not all-visible.
    let near = current..end.min(current.saturating_add(SKIPPED_BLOCKS_MIN));
    let is_far = near.len() == SKIPPED_BLOCKS_MIN as usize && first_without(ALL_VISIBLE, near).is_none();
    let bit = if pass == Pass::Scan && is_far {
        ALL_FROZEN
    } else {
        ALL_VISIBLE
    };
    let mut from = current.saturating_add(1);
    let stretches = std::iter::from_fn(move || {
        let needed = first_without(bit, from..end)?;
        let is_skipping = pass == Pass::Removal || SKIPPED_BLOCKS_MIN <= needed - from;
        let first = if is_skipping { needed } else { from };
        from = needed + 1;
        Some(first..from)
    });
    stretches.flatten()
}
