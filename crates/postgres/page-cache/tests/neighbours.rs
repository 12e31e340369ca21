//! Where pages come to lie: those that follow each other together, and those of small forks anywhere.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::AtomicU64;

use page_cache::{
    Cuts, Entry, Facts, HEADER_WORDS, Header, NEIGHBOURS_BYTES, PageBytes, Pages, Partition, PartitionHeader, WAYS,
};
use units::{Lsn, PAGE_BYTES, PageKey, RelationKey};

const SETS: usize = 128;
const NEIGHBOURS: usize = NEIGHBOURS_BYTES / PAGE_BYTES;

/// Notes where each page is put.
#[derive(Default)]
struct Places(RefCell<Vec<usize>>);

impl Pages for &Places {
    const ARE_CHECKED: bool = false;

    fn read(&self, _: usize, _: &mut PageBytes) -> io::Result<()> {
        Ok(())
    }

    fn write(&mut self, at: usize, _: &PageBytes) -> io::Result<()> {
        self.0.borrow_mut().push(at);
        Ok(())
    }
}

fn page(relation: u32, block: u32) -> PageKey {
    let relation = RelationKey {
        tablespace: 1663,
        database: 5,
        relation,
    };
    relation.fork(0).page(block)
}

/// Stores the pages in an empty partition. Where each was put, and how many are still there at the end.
fn store(keys: &[PageKey]) -> (BTreeMap<PageKey, usize>, u64) {
    let words: Vec<AtomicU64> = (0..HEADER_WORDS).map(|_| AtomicU64::new(0)).collect();
    let cuts = [const { AtomicU64::new(0) }; 8];
    let cuts = Cuts::new(Header::new(&words), &cuts);
    let places = Places::default();
    let mut partition = Partition {
        header: &mut PartitionHeader::default(),
        tags: &mut [0; SETS * WAYS],
        entries: &mut [Entry::default(); SETS * WAYS],
        pages: &places,
    };
    let facts = Facts {
        complete: Lsn::ZERO,
        through: Lsn::ZERO,
        from_volume: true,
    };
    for key in keys {
        let stored = partition.store(*key, &[0; PAGE_BYTES], facts, cuts);
        stored.expect("every page is taken");
    }
    partition.check();
    let used = partition.usage().pages;
    let put = keys.iter().copied().zip(places.0.take()).collect();
    (put, used)
}

#[test]
fn most_pages_that_follow_each_other_are_mapped_together() {
    // Half of the places: tables of a hundred pages, and as many of one.
    let long = (0..10).flat_map(|table| (0..100).map(move |block| page(table, block)));
    let keys: Vec<PageKey> = long.chain((0..10).map(|table| page(1000 + table, 0))).collect();
    let (places, _) = store(&keys);
    let windows: Vec<Vec<usize>> = (0..10)
        .flat_map(|table| (0..96).step_by(NEIGHBOURS).map(move |first| (table, first)))
        .map(|(table, first)| {
            let blocks = first..first + NEIGHBOURS as u32;
            blocks.map(|block| places[&page(table, block)] / NEIGHBOURS).collect()
        })
        .collect();
    let together = windows.iter().filter(|window| window.iter().all(|at| *at == window[0]));
    let together = together.count();
    assert!(windows.len() * 3 / 4 <= together, "{together} of {}", windows.len());
}

#[test]
fn pages_of_small_forks_find_room_nearly_to_the_last_place() {
    let count = SETS * WAYS * 9 / 10;
    let keys: Vec<PageKey> = (0..count as u32).map(|table| page(table, 0)).collect();
    let (_, used) = store(&keys);
    assert!(count as u64 * 98 / 100 <= used, "{used} of {count} are left");
}
