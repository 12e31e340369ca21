//! A new limit for a partition in memory: the most recently used pages stay, and move into the slots that remain usable.
//!
//! Invariant: a resize is one change, so a partition whose resize was interrupted by a kill is forgotten.

use std::cmp::Reverse;
use std::ops::Range;

use super::{Change, FREE, PageBytes, Partition, has_page, tag_of};
use crate::geometry::Geometry;
use crate::hash::{Hashed, WAYS};

impl Partition<'_, &mut [PageBytes]> {
    /// Limits the number of pages. If that lowers the limit, it returns the slots whose memory can be released.
    pub fn resize(&mut self, limit: usize) -> Option<Range<usize>> {
        let (before, after) = (self.geometry(), Geometry::new(self.tags.len(), limit));
        let shrinks = after.slots < before.slots;
        if self.header.used != 0 && (shrinks || before.sets != after.sets) {
            self.rearrange(before, after);
        }
        self.header.limit = after.slots as u32;
        shrinks.then_some(after.slots..self.tags.len())
    }

    /// Gives each page a place, the most recently used one first. A page that finds none is forgotten.
    #[cold]
    fn rearrange(&mut self, before: Geometry, after: Geometry) {
        let _change = Change::begin(&self.header.changing);
        let mut pages = Vec::with_capacity(self.header.used as usize);
        for place in 0..before.sets * WAYS {
            if has_page(self.tags[place]) {
                pages.push((before.slot_of(place), self.entries[place]));
                self.tags[place] = FREE;
            }
        }
        // Among equally old pages, those that need not move come first.
        pages.sort_unstable_by_key(|(slot, entry)| (self.header.clock.wrapping_sub(entry.used_at), *slot));
        // For each slot, the rank of the page in it that has no new place yet. With more sets most pages move anyway, so they ignore
        // the ranks and take the lowest slots, whose memory is resident already.
        let mut ranks = vec![usize::MAX; before.slots.max(after.slots)];
        for (rank, (slot, _)) in pages.iter().enumerate().filter(|_| after.sets <= before.sets) {
            ranks[*slot] = rank;
        }
        let mut destinations = vec![None; ranks.len()];
        (self.header.used, self.header.limit) = (0, after.slots as u32);
        for (slot, entry) in pages {
            ranks[slot] = usize::MAX;
            let hash = entry.key().hashed();
            let places = after.places_for(hash).into_iter().flatten();
            // A page keeps its slot if it can. Otherwise it takes an empty one, or that of the coldest page.
            let best = places.filter(|place| !has_page(self.tags[*place])).max_by_key(|place| {
                let candidate = after.slot_of(*place);
                (candidate == slot, ranks[candidate], Reverse(candidate))
            });
            if let Some(place) = best {
                (self.tags[place], self.entries[place]) = (tag_of(hash), entry);
                self.header.used += 1;
                destinations[slot] = Some(after.slot_of(place)).filter(|destination| *destination != slot);
            }
        }
        move_pages(self.pages, destinations);
    }
}

/// Copies the page of each slot to its destination. The destinations are distinct, so the moves form chains and cycles.
fn move_pages(pages: &mut [PageBytes], mut destinations: Vec<Option<usize>>) {
    for first in 0..destinations.len() {
        let Some(mut slot) = destinations[first].take() else {
            continue;
        };
        let mut moving = pages[first];
        while let Some(next) = destinations[slot].take() {
            std::mem::swap(&mut moving, &mut pages[slot]);
            slot = next;
        }
        pages[slot] = moving;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU64;

    use units::{Lsn, PAGE_BYTES, PageKey, RelationKey};

    use super::*;
    use crate::cuts::Cuts;
    use crate::entry::{Entry, Facts, PartitionHeader};
    use crate::header::Header;
    use crate::layout::HEADER_WORDS;

    const PLACES: usize = 8192;

    fn key(block: u32) -> PageKey {
        let relation = RelationKey {
            tablespace: 1663,
            database: 5,
            relation: 16384,
        };
        relation.fork(0).page(block)
    }

    fn content(block: u32) -> PageBytes {
        let mut page = [1; PAGE_BYTES];
        page[..4].copy_from_slice(&block.to_le_bytes());
        page
    }

    #[test]
    fn hot_pages_survive_every_limit_and_growth_keeps_the_others() {
        let (words, cuts) = (
            [const { AtomicU64::new(0) }; HEADER_WORDS],
            [const { AtomicU64::new(0) }; 8],
        );
        let cuts = Cuts::new(Header::new(&words), &cuts);
        let (mut tags, mut entries) = (vec![0; PLACES], vec![Entry::default(); PLACES]);
        let mut pages = vec![[0; PAGE_BYTES]; PLACES];
        let mut partition = Partition {
            header: &mut PartitionHeader::default(),
            tags: &mut tags,
            entries: &mut entries,
            pages: &mut pages[..],
        };
        let facts = Facts {
            complete: Lsn::ZERO,
            through: Lsn::ZERO,
            from_volume: true,
        };
        for limit in [7001, 2048, 2047, 4000, 300, PLACES, PLACES / 256, 1000] {
            for block in 0..2 * PLACES as u32 {
                partition.store(key(block), &content(block), facts, cuts).unwrap();
            }
            let names = Vec::from_iter(partition.names(cuts));
            let hot = Vec::from_iter(names.iter().step_by(names.len().div_ceil(limit / 8)));
            hot.iter().for_each(|key| partition.touch(key));
            if let Some(released) = partition.resize(limit) {
                assert_eq!(released, limit..PLACES);
                partition.pages[released].fill([0; PAGE_BYTES]);
            }
            partition.check();
            let (kept, expected) = (Vec::from_iter(partition.names(cuts)), limit.min(names.len()));
            assert!(
                (expected * 95 / 100..=expected).contains(&kept.len()),
                "{} at {limit}",
                kept.len()
            );
            assert!(hot.iter().all(|key| kept.contains(key)), "at {limit}");
            for key in kept {
                let mut page = [0; PAGE_BYTES];
                partition.copy(&key, &mut page).unwrap();
                assert!(page == content(key.block), "{key} at {limit}");
            }
        }
    }
}
