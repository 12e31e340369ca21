//! Claims runs of blocks, and keeps the uncached ones in flight to the storage nodes.
//!
//! Invariant: each claimed block leaves the queue exactly once, in ascending order.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use page_cache::Hashed;
use pg_scan::answer::{Answer, PageOutcome};
use pg_scan::bloom::BloomFilter;
use pg_scan::placement::{self, Backoff, Table};
use pg_scan::program::Program;
use units::PAGE_BYTES;

use crate::binding::pg_sys;
use crate::memory::{cache_memory, shared_memory};
use crate::query::page_scan::heap::{self, Heap};
use crate::query::settings::{self, Location};
use crate::query::storage::StorageScan;
use crate::storage::cache;

/// One pass over a table. The processes of a parallel scan share it.
pub struct Pass {
    table: Table,
    location: Location,
    next_block: AtomicU32,
    is_started: AtomicBool,
}

impl Pass {
    pub fn new(relation: &pg_sys::RelationData, blocks_count: u32) -> Pass {
        // SAFETY: a plain variable that is fixed when the server starts. A table beyond a quarter of it is read through a ring.
        let buffered_pages = unsafe { pg_sys::NBuffers }.cast_unsigned() / 4;
        let disk_pages = u32::try_from(cache::pages_max().1).unwrap_or(u32::MAX);
        let table = Table {
            hash: heap::main_fork(relation).hashed(),
            pages: blocks_count,
            cache_pages: cache_memory::limit().max(disk_pages).max(buffered_pages),
        };
        let location = match settings::location() {
            Location::Auto if shared_memory::pushed_tables().should_fetch(table) => Location::Local,
            location => location,
        };
        Pass {
            table,
            location,
            next_block: AtomicU32::new(0),
            is_started: AtomicBool::new(false),
        }
    }

    /// Records that a process takes part, and returns whether it is the first.
    pub fn note_start(&self) -> bool {
        !self.is_started.swap(true, Ordering::Relaxed)
    }
}

/// The state of the scan, as far as it decides where a run goes.
pub struct Demand<'a> {
    pub pass: &'a Pass,
    pub heap: &'a Heap,
    /// `None` while all pages are handed back.
    pub program: Option<&'a Program>,
    pub filters: &'a [Option<BloomFilter>],
    pub scanned_pages: u32,
}

/// Consecutive blocks that are ready to be processed.
pub enum Run {
    Local(Range<u32>),
    Answered { answer: Answer, bytes: u64 },
}

#[derive(Clone, Copy, PartialEq)]
enum Place {
    Local,
    /// The run waits for room among the requests.
    Uncached,
    Submitted,
}

enum Storage {
    Unopened,
    Open(Box<StorageScan>),
    Closed,
}

/// The runs that this process has claimed in one pass.
pub struct Runs {
    queue: VecDeque<(Range<u32>, Place)>,
    storage: Storage,
    backoff: Backoff,
}

impl Runs {
    pub fn new() -> Runs {
        Runs {
            queue: VecDeque::new(),
            storage: Storage::Unopened,
            backoff: Backoff::PUSHDOWN,
        }
    }

    /// The next run, or `None` at the end of the table. This waits for a storage node's answer.
    pub fn next(&mut self, demand: &Demand<'_>) -> Option<Run> {
        self.submit(demand);
        while self.wants_more(demand.scanned_pages)
            && let Some(blocks) =
                placement::claim(&demand.pass.next_block, demand.pass.table.pages, demand.scanned_pages)
        {
            self.place(blocks, demand);
            self.submit(demand);
        }
        let (blocks, place) = self.queue.pop_front()?;
        let (Place::Submitted, Storage::Open(storage)) = (place, &mut self.storage) else {
            return Some(Run::Local(blocks));
        };
        let answer = storage.next().expect("each submitted run is answered");
        assert!(answer.pages.iter().map(|(block, _)| *block).eq(blocks.clone()));
        let bytes = storage.take_received_bytes();
        if demand.pass.location == Location::Auto {
            let outcomes = answer.pages.iter().map(|(_, outcome)| outcome);
            let returned =
                outcomes.filter(|outcome| matches!(outcome, PageOutcome::HandedBack(_) | PageOutcome::Declined));
            // A page's worth of rows or groups in the answer costs as much as a page that has to be fetched.
            let wasted_pages = returned.count() + bytes as usize / PAGE_BYTES;
            self.backoff
                .note_attempt(demand.scanned_pages, blocks.len() as u32, wasted_pages as u32);
        }
        Some(Run::Answered { answer, bytes })
    }

    /// Applies a new filter to later requests. It may shrink their answers, so a pause ends.
    pub fn add_bloom_filter(&mut self, index: usize, filter: &BloomFilter) {
        self.backoff = Backoff::PUSHDOWN;
        if let Storage::Open(storage) = &mut self.storage {
            storage.set_bloom_filter(index, filter);
        }
    }

    /// Abandons the requests in flight. Their blocks and all later ones are read locally.
    pub fn close_storage(&mut self) {
        if matches!(self.storage, Storage::Open(_)) {
            self.storage = Storage::Closed;
        }
    }

    fn wants_more(&self, scanned_pages: u32) -> bool {
        let queued_pages = self.queue.iter().map(|(blocks, _)| blocks.len() as u32).sum();
        self.queue.is_empty()
            || matches!(&self.storage, Storage::Open(storage) if storage.has_room())
                && self.queue.iter().any(|(_, place)| *place == Place::Submitted)
                && !self.backoff.is_probing()
                && placement::may_look_ahead(queued_pages, scanned_pages)
    }

    fn place(&mut self, mut blocks: Range<u32>, demand: &Demand<'_>) {
        let may_push = demand.program.is_some()
            && !matches!(self.storage, Storage::Closed)
            && !self.backoff.is_paused(demand.scanned_pages);
        while !blocks.is_empty() {
            let pushed = match demand.pass.location {
                Location::Auto if may_push => {
                    placement::first_uncached(blocks.clone(), |block| demand.heap.is_cached(block))
                }
                Location::Storage if may_push => Some(blocks.clone()),
                _ => None,
            };
            let pushed = pushed.unwrap_or(blocks.end..blocks.end);
            let local = blocks.start..pushed.start;
            blocks.start = pushed.end;
            let runs = [(local, Place::Local), (pushed, Place::Uncached)];
            self.queue
                .extend(runs.into_iter().filter(|(blocks, _)| !blocks.is_empty()));
        }
    }

    fn submit(&mut self, demand: &Demand<'_>) {
        let Some(program) = demand.program else { return };
        for (blocks, place) in self.queue.iter_mut().filter(|(_, place)| *place == Place::Uncached) {
            if matches!(self.storage, Storage::Unopened) {
                self.storage = open(program, demand);
            }
            match &mut self.storage {
                Storage::Open(storage) if storage.has_room() && !storage.is_declining() => {
                    storage.submit(blocks.clone())
                }
                _ => return,
            }
            *place = Place::Submitted;
            if demand.pass.location == Location::Auto {
                shared_memory::pushed_tables().note_request(demand.pass.table, blocks.len() as u32);
            }
        }
    }
}

fn open(program: &Program, demand: &Demand<'_>) -> Storage {
    let scan = &demand.heap.descriptor().rs_base;
    // SAFETY: the executor keeps the table open and the snapshot registered while the scan runs.
    let Some(mut storage) = (unsafe { StorageScan::open(scan.rs_rd, scan.rs_snapshot, program) }) else {
        return Storage::Closed;
    };
    for (index, filter) in demand.filters.iter().enumerate() {
        if let Some(filter) = filter {
            storage.set_bloom_filter(index, filter);
        }
    }
    Storage::Open(Box::new(storage))
}
