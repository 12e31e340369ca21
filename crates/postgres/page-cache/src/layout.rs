//! What is where in the cache's memory.
//!
//! The parts that the instance process writes have a place and a size of their own, whatever the size of the cache.

use std::ops::Range;

use units::{PAGE_BYTES, PageKey};

use crate::entry::{Authenticator, Entry, PartitionHeader};
use crate::hash::{Hashed, NEIGHBOURS, NEIGHBOURS_BYTES, WAYS};

/// Words of the header.
pub const HEADER_WORDS: usize = 512;
/// Slots for the last change of each page: 16 MiB, of which memory is taken where something changed.
pub(crate) const CHANGES: usize = 1 << 21;
/// Slots for cuts.
const CUTS: usize = 1 << 16;
const WORD_BYTES: usize = size_of::<u64>();

pub(crate) const CHANGES_AT: usize = HEADER_WORDS * WORD_BYTES;
const CUTS_AT: usize = CHANGES_AT + CHANGES * WORD_BYTES;
const PARTITIONS_AT: usize = CUTS_AT + CUTS * WORD_BYTES;

const PAGES_PER_PARTITION_WANTED: usize = 1024;
const PARTITIONS_MAX: usize = 256;
/// More than any setting allows, and few enough that no offset overflows.
const REPORTED_PAGES_MAX: u64 = 1 << 40;

/// Where something begins, in bytes, and how many of them there are.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Part {
    /// Its first byte.
    pub offset: usize,
    /// How many items it has.
    pub count: usize,
}

/// Where a partition's parts are, but for its pages.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PartitionParts {
    /// Its header.
    pub header: Part,
    /// Its tags.
    pub tags: Part,
    /// Its entries.
    pub entries: Part,
}

/// Where everything is for a cache of some size.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Layout {
    partitions: usize,
    /// Sets of a partition.
    sets: usize,
    /// Sets of a partition whose pages are on disk.
    disk_sets: usize,
}

impl Layout {
    /// For at least so many pages in memory, and on disk; a few more make it even.
    pub fn new(pages: usize, disk_pages: usize) -> Layout {
        // Neighbours have a set each: there are as many rows of those as make one partition of a thousand pages, or of more if
        // there would be too many, and so many partitions that all have the same number of rows.
        let rows = pages / (NEIGHBOURS * WAYS);
        let most = (rows * NEIGHBOURS * WAYS / PAGES_PER_PARTITION_WANTED).clamp(1, PARTITIONS_MAX);
        let partitions = (most / 2 + 1..=most).min_by_key(|count| rows.next_multiple_of(*count));
        let partitions = partitions.unwrap_or(1);
        let sets = match pages.div_ceil(partitions * WAYS) {
            few if few < NEIGHBOURS => few.max(1),
            sets => sets.next_multiple_of(NEIGHBOURS),
        };
        Layout {
            partitions,
            sets,
            disk_sets: disk_pages.div_ceil(partitions * WAYS),
        }
    }

    /// The layout that a server has reported, unless the numbers are impossible.
    pub(crate) fn reported(partitions: u64, pages: u64, disk_pages: u64) -> Option<Layout> {
        let is_possible =
            (1..=PARTITIONS_MAX as u64).contains(&partitions) && pages.max(disk_pages) <= REPORTED_PAGES_MAX;
        let sets = |pages: u64| (pages / partitions) as usize / WAYS;
        is_possible.then(|| Layout {
            partitions: partitions as usize,
            sets: sets(pages),
            disk_sets: sets(disk_pages),
        })
    }

    /// The bytes of all headers, tags and entries of the partitions.
    pub fn index_bytes(&self) -> Range<usize> {
        PARTITIONS_AT..self.pages_of(0).offset
    }

    /// The bytes of the tags, the entries and the pages of the tier in memory. Zeroing them in this order empties that tier.
    pub fn memory_tier_bytes(&self) -> [Range<usize>; 3] {
        let [tags, disk_tags, entries, disk_entries, _, pages] = self.starts();
        [tags..disk_tags, entries..disk_entries, pages..self.bytes()]
    }

    /// How many partitions there are.
    pub fn partitions(&self) -> usize {
        self.partitions
    }

    /// How many pages there is room for in memory.
    #[inline]
    pub fn pages(&self) -> usize {
        self.partitions * self.sets * WAYS
    }

    /// How many pages there is room for on disk.
    #[inline]
    pub fn disk_pages(&self) -> usize {
        self.partitions * self.disk_sets * WAYS
    }

    /// The partition that a page belongs to.
    #[inline]
    pub fn partition_of(&self, key: &PageKey) -> usize {
        (key.hashed() >> 48) as usize % self.partitions
    }

    /// The header, of words.
    pub fn header(&self) -> Part {
        Part {
            offset: 0,
            count: HEADER_WORDS,
        }
    }

    /// When each page changed last, in words.
    pub fn changes(&self) -> Part {
        Part {
            offset: CHANGES_AT,
            count: CHANGES,
        }
    }

    /// The cuts, in words.
    pub fn cuts(&self) -> Part {
        Part {
            offset: CUTS_AT,
            count: CUTS,
        }
    }

    /// All partitions' headers.
    pub fn headers(&self) -> Part {
        Part {
            offset: PARTITIONS_AT,
            count: self.partitions,
        }
    }

    /// The headers of what is on disk.
    pub fn disk_headers(&self) -> Part {
        Part {
            offset: PARTITIONS_AT + self.partitions * size_of::<PartitionHeader>(),
            count: if self.disk_sets == 0 { 0 } else { self.partitions },
        }
    }

    /// Where what is known of the pages begins: in memory, on disk; the pages themselves come last.
    #[inline]
    fn starts(&self) -> [usize; 6] {
        let tags = PARTITIONS_AT + 2 * self.partitions * size_of::<PartitionHeader>();
        let disk_tags = tags + self.pages() * size_of::<u32>();
        let entries = (disk_tags + self.disk_pages() * size_of::<u32>()).next_multiple_of(64);
        let disk_entries = entries + self.pages() * size_of::<Entry>();
        let authenticators = disk_entries + self.disk_pages() * size_of::<Entry>();
        let end = authenticators + self.disk_pages() * size_of::<Authenticator>();
        let pages = end.next_multiple_of(NEIGHBOURS_BYTES);
        [tags, disk_tags, entries, disk_entries, authenticators, pages]
    }

    /// What a partition has in memory.
    #[inline]
    pub fn memory(&self, partition: usize) -> PartitionParts {
        let [tags, _, entries, ..] = self.starts();
        self.parts(self.headers(), [tags, entries], partition, self.sets)
    }

    /// What is known in memory of what a partition has on disk; `None`: it has nothing there.
    #[inline]
    pub fn disk(&self, partition: usize) -> Option<PartitionParts> {
        let [_, tags, _, entries, ..] = self.starts();
        (self.disk_sets != 0).then(|| self.parts(self.disk_headers(), [tags, entries], partition, self.disk_sets))
    }

    #[inline]
    fn parts(&self, headers: Part, [tags, entries]: [usize; 2], partition: usize, sets: usize) -> PartitionParts {
        let count = sets * WAYS;
        let part = |start: usize, item_bytes: usize| Part {
            offset: start + partition * count * item_bytes,
            count,
        };
        PartitionParts {
            header: Part {
                offset: headers.offset + partition * size_of::<PartitionHeader>(),
                count: 1,
            },
            tags: part(tags, size_of::<u32>()),
            entries: part(entries, size_of::<Entry>()),
        }
    }

    /// A partition's pages.
    #[inline]
    pub fn pages_of(&self, partition: usize) -> Part {
        let [.., pages] = self.starts();
        let count = self.sets * WAYS;
        Part {
            offset: pages + partition * count * PAGE_BYTES,
            count,
        }
    }

    /// The authenticators of a partition's pages on disk.
    pub fn authenticators_of(&self, partition: usize) -> Part {
        let [.., authenticators, _] = self.starts();
        let count = self.disk_sets * WAYS;
        Part {
            offset: authenticators + partition * count * size_of::<Authenticator>(),
            count,
        }
    }

    /// Where a partition's pages begin in the file on disk.
    pub fn disk_offset(&self, partition: usize) -> u64 {
        (partition * self.disk_sets * WAYS * PAGE_BYTES) as u64
    }

    /// Where the pages of a partition lie that are in these of its slots.
    pub fn bytes_of(&self, partition: usize, slots: Range<usize>) -> Range<usize> {
        let first = self.pages_of(partition).offset;
        first + slots.start * PAGE_BYTES..first + slots.end * PAGE_BYTES
    }

    /// Bytes of everything together.
    pub fn bytes(&self) -> usize {
        self.pages_of(self.partitions).offset
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cache_is_hardly_larger_than_it_was_asked_to_be() {
        for megabytes in (64..1000).chain((1000..70_000).step_by(97)) {
            let pages = megabytes * 128;
            let layout = Layout::new(pages, 2 * pages);
            assert!((1..=PARTITIONS_MAX).contains(&layout.partitions()));
            for (asked, given) in [(pages, layout.pages()), (2 * pages, layout.disk_pages())] {
                assert!((asked..=asked + asked / 16).contains(&given), "{given} for {asked}");
            }
        }
    }
}
