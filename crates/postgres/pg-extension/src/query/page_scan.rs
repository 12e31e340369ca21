//! Drives one scan of a table, for rows or for aggregates.
//!
//! Invariants:
//! - Each block is evaluated locally, evaluated in storage or handed back, exactly once. A process takes its blocks in ascending order.
//! - Dropping a scan touches neither PostgreSQL nor dynamic shared memory, so it is safe after an error.

mod heap;
mod prefetch;
mod runs;

use std::mem::take;
use std::ops::Range;
use std::ptr::NonNull;

use page_cache::scan_counters::{ScanCounters, ScanCounts};
use pg_scan::answer::PageOutcome;
use pg_scan::bloom::BloomFilter;
use pg_scan::evaluator::Evaluator;
use pg_scan::groups::Records;
use pg_scan::outcome::{HandBack, RowCounts};
use pg_scan::page::AlignedPage;
use pg_scan::placement::Backoff;
use pg_scan::program::Program;
use pg_scan::rows::Rows;

use crate::binding;
use crate::binding::pg_sys::{self, PlanState, Relation};
use crate::query::bloom::JoinFilters;
use crate::query::{counters, eligibility};
use crate::server::errors;
use heap::{Found, Heap};
use runs::{Demand, Pass, Run, Runs};

/// A pass that is abandoned within this many pages, as by `EXISTS`, is faster row by row. The next pass starts in that way.
const SHORT_PASS_PAGES_MAX: u32 = 4;

/// What a scan yields.
pub enum Step {
    /// [`PageScan::rows`] has at least one row of this block.
    Rows(u32),
    /// Partial aggregates of some pages.
    Groups(Records),
    /// PostgreSQL's executor must process all of this block.
    HandedBack(u32),
}

/// What the processes of a parallel plan share about one node.
pub struct Shared {
    /// `None` if each process scans the whole table.
    pass: Option<Pass>,
    counters: ScanCounters,
}

/// A program that the evaluator has accepted, and the memory that it needs.
struct Evaluation {
    program: Program,
    evaluator: Evaluator,
    page: AlignedPage,
    unpacked: Rows,
    is_unpacked: bool,
}

/// The progress of this process in one pass over the table.
struct Progress {
    own_pass: Option<Pass>,
    runs: Runs,
    local: Range<u32>,
    answered: std::vec::IntoIter<(u32, PageOutcome)>,
    backoff: Backoff,
    scanned_pages: u32,
    is_finished: bool,
}

impl Default for Progress {
    fn default() -> Progress {
        Progress {
            own_pass: None,
            runs: Runs::new(),
            local: 0..0,
            answered: Default::default(),
            backoff: Backoff::EVALUATION,
            scanned_pages: 0,
            is_finished: false,
        }
    }
}

/// The scan of one plan node. It opens nothing until its first step.
#[derive(Default)]
pub struct PageScan {
    node: *mut PlanState,
    table: Relation,
    shared: Option<NonNull<Shared>>,
    heap: Option<Heap>,
    evaluation: Option<Box<Evaluation>>,
    /// The hash joins above the scan, which supply the `join_keys` of its program, and their filters in this pass.
    pub joins: JoinFilters,
    filters: Vec<Option<BloomFilter>>,
    /// The size at which the groups are passed on.
    pub groups_bytes_max: usize,
    progress: Progress,
    unpublished: ScanCounts,
    published: ScanCounters,
}

impl PageScan {
    /// # Safety
    /// The table must be a heap. It and the node must stay valid until [`PageScan::end`] or an error.
    pub unsafe fn begin(&mut self, node: *mut PlanState, table: Relation) {
        (self.node, self.table) = (node, table);
    }

    /// The next step, or `None` at the end. While `translate` gives no program, pages are handed back and it is called again later.
    ///
    /// # Safety
    /// The executor must be running the node that was given to [`PageScan::begin`].
    pub unsafe fn next(&mut self, translate: &mut dyn FnMut() -> Option<Program>) -> Option<Step> {
        if self.progress.own_pass.is_none() {
            self.start_pass();
        }
        self.add_bloom_filters();
        while !self.progress.is_finished {
            binding::check_for_interrupts();
            if self.evaluation.is_none() && !self.progress.backoff.is_paused(self.progress.scanned_pages) {
                self.prepare(translate);
            }
            let step = if let Some(block) = self.progress.local.next() {
                self.evaluate(block)
            } else if let Some((block, outcome)) = self.progress.answered.next() {
                self.accept(block, outcome)
            } else {
                self.start_run()
            };
            if step.is_some() {
                return step;
            }
        }
        None
    }

    /// The rows of the latest [`Step::Rows`], and the page that holds their datums.
    #[inline]
    pub fn rows(&self) -> Option<(&Rows, &AlignedPage)> {
        self.evaluation
            .as_deref()
            .map(|evaluation| match evaluation.is_unpacked {
                true => (&evaluation.unpacked, &evaluation.page),
                false => (evaluation.evaluator.rows(), &evaluation.page),
            })
    }

    /// A scan for `heap_getnextslot` of a block that was handed back. It must be read to its end before the next step.
    pub fn scan_block(&mut self, block: u32) -> pg_sys::TableScanDesc {
        self.heap().scan_block(block)
    }

    /// Starts again at the first block. The program is kept unless a parameter has changed.
    pub fn rescan(&mut self, parameters_changed: bool) {
        if self.progress.own_pass.is_some() {
            let previous = take(&mut self.progress);
            if !previous.is_finished && previous.scanned_pages <= SHORT_PASS_PAGES_MAX && !eligibility::is_forced() {
                self.progress.backoff.pause(0, SHORT_PASS_PAGES_MAX);
            }
        }
        match &mut self.evaluation {
            Some(evaluation) if !parameters_changed => {
                evaluation.evaluator.take_groups();
                (0..self.filters.len()).for_each(|index| evaluation.evaluator.set_bloom_filter(index, None));
            }
            _ => self.evaluation = None,
        }
        self.filters.clear();
    }

    /// Closes the scan.
    pub fn end(&mut self) {
        self.progress.runs.close_storage();
        if let Some(heap) = self.heap.take() {
            heap.end();
        }
    }

    /// Initializes the shared state in the leader, for the first pass or another one.
    ///
    /// # Safety
    /// No worker may be running, and the memory must stay mapped until [`PageScan::detach`] or an error.
    pub unsafe fn share(&mut self, shared: *mut Shared, divides_blocks: bool) {
        self.detach();
        // SAFETY: the table is open, and the caller vouches for the memory.
        unsafe {
            let blocks_count = || pg_sys::RelationGetNumberOfBlocksInFork(self.table, pg_sys::ForkNumber::MAIN_FORKNUM);
            let pass = divides_blocks.then(|| Pass::new(&*self.table, blocks_count()));
            shared.write(Shared {
                pass,
                counters: ScanCounters::default(),
            });
            self.attach(shared);
        }
    }

    /// # Safety
    /// The leader must have initialized the memory, which must stay mapped until [`PageScan::detach`] or an error.
    pub unsafe fn attach(&mut self, shared: *mut Shared) {
        self.shared = NonNull::new(shared);
    }

    /// Publishes the counts of this process, collects those of the others, and stops using the shared state.
    pub fn detach(&mut self) {
        self.publish();
        if let Some(shared) = self.shared() {
            self.published.add(shared.counters.load());
        }
        self.shared = None;
    }

    /// The work of all passes and processes, once the scan is detached.
    pub fn counts(&mut self) -> ScanCounts {
        self.publish();
        self.published.load()
    }

    fn shared<'a>(&self) -> Option<&'a Shared> {
        // SAFETY: the memory is mapped while the scan is attached, and no caller keeps the reference.
        self.shared.map(|shared| unsafe { shared.as_ref() })
    }

    fn heap(&mut self) -> &mut Heap {
        self.heap.as_mut().expect("the pass has started")
    }

    fn start_pass(&mut self) {
        // SAFETY: the executor runs the node, so its table, snapshot and memory are valid until it ends.
        unsafe {
            let estate = &*(*self.node).state;
            let previous = pg_sys::MemoryContextSwitchTo(estate.es_query_cxt);
            match &mut self.heap {
                Some(heap) => heap.rescan(),
                None => self.heap = Some(Heap::begin(self.table, estate.es_snapshot)),
            }
            pg_sys::MemoryContextSwitchTo(previous);
            self.progress.own_pass = Some(Pass::new(&*self.table, self.heap().descriptor().rs_nblocks));
        }
        self.progress.is_finished = self.heap().descriptor().rs_nblocks == 0;
        let pass = self.shared().and_then(|shared| shared.pass.as_ref());
        self.unpublished.scans += u64::from(pass.is_none_or(Pass::note_start));
    }

    /// Takes the filters of the joins that have built their tables since the previous step.
    fn add_bloom_filters(&mut self) {
        self.filters.resize(self.joins.count(), None);
        for (index, awaited) in self
            .filters
            .iter_mut()
            .enumerate()
            .filter(|(_, filter)| filter.is_none())
        {
            let Some(filter) = self.joins.filter(index) else {
                continue;
            };
            self.progress.runs.add_bloom_filter(index, &filter);
            if let Some(evaluation) = &mut self.evaluation {
                evaluation.evaluator.set_bloom_filter(index, Some(filter.clone()));
            }
            *awaited = Some(filter);
        }
    }

    fn prepare(&mut self, translate: &mut dyn FnMut() -> Option<Program>) {
        if self.heap().has_page_mode()
            && let Some(program) = translate().map(|program| Program {
                join_keys: self.joins.keys(),
                ..program
            })
            && let Ok(mut evaluator) = Evaluator::new(&program)
        {
            evaluator.set_groups_bytes_max(self.groups_bytes_max);
            for (index, filter) in self.filters.iter().enumerate() {
                evaluator.set_bloom_filter(index, filter.clone());
            }
            self.evaluation = Some(Box::new(Evaluation {
                unpacked: Rows::new(&program),
                program,
                evaluator,
                page: AlignedPage::default(),
                is_unpacked: false,
            }));
        } else {
            let scanned_pages = self.progress.scanned_pages;
            self.progress.backoff.pause(scanned_pages, scanned_pages.max(1));
        }
    }

    fn start_run(&mut self) -> Option<Step> {
        self.publish();
        let shared_pass = self.shared().and_then(|shared| shared.pass.as_ref());
        let progress = &mut self.progress;
        let program = self.evaluation.as_ref().map(|evaluation| &evaluation.program);
        let demand = Demand {
            pass: shared_pass
                .or(progress.own_pass.as_ref())
                .expect("the pass has started"),
            heap: self.heap.as_ref().expect("the pass has started"),
            program: program.filter(|_| !progress.backoff.is_paused(progress.scanned_pages)),
            filters: &self.filters,
            scanned_pages: progress.scanned_pages,
        };
        let groups = match progress.runs.next(&demand) {
            Some(Run::Local(blocks)) => {
                progress.local = blocks;
                return None;
            }
            Some(Run::Answered { answer, bytes }) => {
                progress.answered = answer.pages.into_iter();
                self.unpublished.storage_bytes += bytes;
                self.count_rows(answer.counts);
                answer.groups
            }
            None => {
                progress.is_finished = true;
                progress.runs.close_storage();
                let groups = self.evaluation.as_mut()?.evaluator.take_groups();
                // The partitions of a table must not all keep the memory of their groups until the statement ends.
                if !groups.is_empty() {
                    self.evaluation = None;
                }
                groups
            }
        };
        (!groups.is_empty()).then_some(Step::Groups(groups))
    }

    fn evaluate(&mut self, block: u32) -> Option<Step> {
        let progress = &mut self.progress;
        let is_paused = progress.backoff.is_paused(progress.scanned_pages);
        let (Some(evaluation), Some(heap), false) = (self.evaluation.as_deref_mut(), &mut self.heap, is_paused) else {
            return Some(self.hand_back(block, HandBack::Skipped));
        };
        let evaluator = &mut evaluation.evaluator;
        let result = heap.visit(block, &mut evaluation.page.0, |page, visible| match page {
            Found::Copied(page) => evaluator.evaluate(page, visible),
            Found::Buffered { page, copy } => {
                (evaluator.evaluate(page, visible)).inspect(|()| evaluator.rows().copy_datums(page, copy))
            }
        });
        if !eligibility::is_forced() {
            progress
                .backoff
                .note_attempt(progress.scanned_pages, 1, result.is_err().into());
        }
        if let Err(reason) = result {
            return Some(self.hand_back(block, reason));
        }
        evaluation.is_unpacked = false;
        progress.scanned_pages += 1;
        self.unpublished.local_pages += 1;
        let step = match evaluator.is_full() {
            true => Some(Step::Groups(evaluator.take_groups())),
            false => (!evaluator.rows().is_empty()).then_some(Step::Rows(block)),
        };
        let counts = evaluator.take_counts();
        self.count_rows(counts);
        step
    }

    fn accept(&mut self, block: u32, outcome: PageOutcome) -> Option<Step> {
        let step = match outcome {
            PageOutcome::Evaluated => None,
            PageOutcome::Rows(packed) => {
                let evaluation = self.evaluation.as_deref_mut().expect("storage has run the program");
                if let Err(error) = evaluation.unpacked.unpack(&packed, &mut evaluation.page) {
                    errors::warn(format!(
                        "block {block} is read again, because a storage node's answer is invalid: {error}"
                    ));
                    return self.accept(block, PageOutcome::Declined);
                }
                evaluation.is_unpacked = true;
                (!evaluation.unpacked.is_empty()).then_some(Step::Rows(block))
            }
            PageOutcome::Declined => {
                self.unpublished.declined_pages += 1;
                return self.evaluate(block);
            }
            PageOutcome::HandedBack(reason) => return Some(self.hand_back(block, reason)),
        };
        self.progress.scanned_pages += 1;
        self.unpublished.storage_pages += 1;
        self.heap().count_read();
        step
    }

    fn hand_back(&mut self, block: u32, reason: HandBack) -> Step {
        self.progress.scanned_pages += 1;
        self.unpublished.handed_back_pages[reason as usize] += 1;
        Step::HandedBack(block)
    }

    fn count_rows(&mut self, counts: RowCounts) {
        self.heap().count_rows(counts.visible);
        self.unpublished.bloom_filtered_rows += counts.removed_by_bloom_filters;
        // SAFETY: the executor runs the node.
        if let Some(instrument) = unsafe { (*self.node).instrument.as_mut() } {
            instrument.nfiltered1 += counts.removed_by_conditions as f64;
            instrument.nfiltered2 += counts.removed_by_bound as f64;
        }
    }

    fn publish(&mut self) {
        let counts = take(&mut self.unpublished);
        counters::add(counts);
        self.shared()
            .map_or(&self.published, |shared| &shared.counters)
            .add(counts);
    }
}

impl Drop for PageScan {
    fn drop(&mut self) {
        counters::add(self.unpublished);
    }
}
