//! Fetches the outer rows of a nested loop ahead, and prefetches what its inner index scan will read for their keys.
//!
//! Invariants:
//! - The join gets the same rows in the same order, in slots of the same kind.
//! - Only a [harmless](super::harmless) outer plan runs ahead, and it is not called again after its end.
//! - A rescan of the join discards the rows that were fetched ahead.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::ptr::null_mut;

use crate::binding::pg_sys::{self, Datum, MemoryContext, NodeTag, PlanState, TupleTableSlot};
use crate::binding::{give_to_context, guarded, pg_guard_ffi_boundary};
use crate::configuration::settings;
use crate::prefetch::inner_scan::InnerScan;
use crate::prefetch::pace::Pace;
use crate::prefetch::{harmless, index_scans};
use crate::server::process_local::ProcessLocal;
use crate::storage::recent_misses;

/// A node's `ExecProcNode`.
pub type Execute = unsafe extern "C-unwind" fn(*mut PlanState) -> *mut TupleTableSlot;

/// By the outer node. Each belongs to the memory of its executor.
static LOOKAHEADS: ProcessLocal<RefCell<BTreeMap<*mut PlanState, *mut Lookahead>>> =
    ProcessLocal(RefCell::new(BTreeMap::new()));

struct Lookahead {
    join: *mut PlanState,
    outer: *mut PlanState,
    /// The outer node's own function.
    execute: Execute,
    /// Whether running ahead is harmless and of use. That is examined when it is first wanted.
    is_possible: Option<bool>,
    pace: Pace,
    /// The copies of the rows are in this memory.
    memory: MemoryContext,
    slots: Vec<*mut TupleTableSlot>,
    /// The slots that the join has not got yet, and whether the outer plan has ended behind them.
    unread: Range<usize>,
    has_ended: bool,
    hears_rescan: bool,
}

impl Drop for Lookahead {
    fn drop(&mut self) {
        LOOKAHEADS.with_borrow_mut(|all| all.remove(&self.outer));
    }
}

fn find(outer: *mut PlanState) -> Option<*mut Lookahead> {
    LOOKAHEADS.with_borrow(|all| all.get(&outer).copied())
}

/// Wraps the outer node of a join whose inner side is an index scan.
///
/// # Safety
/// `join` must be an initialized nested loop that has not run yet.
pub unsafe fn install(join: *mut PlanState) {
    // SAFETY: see above. The state is dropped with the executor's memory, like the nodes that it names.
    unsafe {
        let outer = (*join).lefttree;
        if InnerScan::node_of(join).is_none() || find(outer).is_some() {
            return;
        }
        let lookahead = Lookahead {
            join,
            outer,
            execute: (*outer).ExecProcNodeReal.expect("an initialized node has a function"),
            is_possible: None,
            pace: Pace::START,
            memory: null_mut(),
            slots: Vec::new(),
            unread: 0..0,
            has_ended: false,
            hears_rescan: false,
        };
        let lookahead = give_to_context((*(*join).state).es_query_cxt, lookahead);
        LOOKAHEADS.with_borrow_mut(|all| all.insert(outer, lookahead));
        (*outer).ExecProcNodeReal = Some(next_outer_row);
    }
}

/// A node has given `returned` rows, of at most `wanted`. This tells the join or the scan that drives it.
///
/// # Safety
/// The node must be initialized, and must not be running.
pub unsafe fn note_demand(mut node: *mut PlanState, returned: u64, wanted: u64) {
    // SAFETY: see above. A node's tag tells its type.
    unsafe {
        while !node.is_null() {
            let scan = match (*node).type_ {
                NodeTag::T_IndexScanState => (*node.cast::<pg_sys::IndexScanState>()).iss_ScanDesc,
                NodeTag::T_IndexOnlyScanState => (*node.cast::<pg_sys::IndexOnlyScanState>()).ioss_ScanDesc,
                _ => null_mut(),
            };
            if !scan.is_null() {
                return index_scans::note_demand(scan, returned, wanted);
            }
            node = (*node).lefttree;
            if let Some(lookahead) = find(node).filter(|lookahead| (**lookahead).is_possible != Some(false)) {
                return (*lookahead).pace.note_demand(returned, wanted);
            }
        }
    }
}

/// This frame has no destructor, so that an error of the outer plan keeps all its fields.
unsafe extern "C-unwind" fn next_outer_row(outer: *mut PlanState) -> *mut TupleTableSlot {
    // SAFETY: only a node with a lookahead has this function. No reference to that is held while the node runs.
    unsafe {
        let lookahead = find(outer).unwrap_unchecked();
        (*lookahead).pace.advance(1);
        if (*lookahead).unread.is_empty() && !(*lookahead).has_ended {
            let rows_count = if recent_misses::any() {
                guarded(|| (*lookahead).begin_batch())
            } else {
                1
            };
            if rows_count == 1 {
                return ((*lookahead).execute)(outer);
            }
            for _ in 0..rows_count {
                let row = ((*lookahead).execute)(outer);
                if !guarded(|| (*lookahead).keep(row)) {
                    break;
                }
            }
            guarded(|| (*lookahead).prefetch());
        }
        match (*lookahead).unread.next() {
            Some(index) => (&(*lookahead).slots)[index],
            None => {
                (*lookahead).has_ended = false;
                null_mut()
            }
        }
    }
}

/// `ExecReScan` calls this through the join's expression context, and removes it from there.
unsafe extern "C-unwind" fn note_rescan(lookahead: Datum) {
    // SAFETY: the context is shut down before the executor's memory goes.
    let lookahead = unsafe { &mut *lookahead.cast_mut_ptr::<Lookahead>() };
    (lookahead.unread, lookahead.has_ended) = (0..0, false);
    (lookahead.pace, lookahead.hears_rescan) = (Pace::START, false);
}

impl Lookahead {
    /// How many rows to fetch now, including the one that the join has asked for.
    unsafe fn begin_batch(&mut self) -> usize {
        // SAFETY: the join is running, and no longer refers to its previous outer row.
        unsafe {
            if !std::mem::replace(&mut self.hears_rescan, true) {
                pg_sys::RegisterExprContextCallback(
                    (*self.join).ps_ExprContext,
                    Some(note_rescan),
                    (&raw mut *self).into(),
                );
                // Earlier rows may belong to earlier scans.
                self.pace = Pace::START;
                self.pace.advance(1);
            }
            let rows_count = (1 + self.pace.distance()).min(settings::readahead_blocks().into());
            if rows_count == 1 || !self.is_possible() {
                return 1;
            }
            for slot in &self.slots {
                pg_guard_ffi_boundary(|| (*(**slot).tts_ops).clear.unwrap_unchecked()(*slot));
            }
            self.unread = 0..0;
            if let Some(total) = self.pace.expected_total() {
                let fetched = self.pace.consumed() - 1;
                note_demand(self.outer, fetched, total.max(fetched + rows_count as u64));
            }
            rows_count
        }
    }

    unsafe fn is_possible(&mut self) -> bool {
        // SAFETY: the join is running.
        *self.is_possible.get_or_insert_with(|| unsafe {
            let statement = (*(*self.join).state).es_plannedstmt;
            InnerScan::of(self.join).is_some() && harmless::may_run_ahead(statement, (*self.outer).plan)
        })
    }

    /// Copies a row of the outer plan, and returns whether another one may follow. The copies take about `work_mem` at most.
    unsafe fn keep(&mut self, row: *mut TupleTableSlot) -> bool {
        // SAFETY: the node has just returned the slot. The executor clears the new slots at its end, before their memory goes.
        unsafe {
            if row.is_null() || u32::from((*row).tts_flags) & pg_sys::TTS_FLAG_EMPTY != 0 {
                self.has_ended = true;
                return false;
            }
            let executor = (*self.join).state;
            if self.memory.is_null() {
                let (name, bytes) = (
                    c"borealis lookahead".as_ptr(),
                    pg_sys::ALLOCSET_DEFAULT_INITSIZE as usize,
                );
                self.memory =
                    pg_sys::AllocSetContextCreateInternal((*executor).es_query_cxt, name, 0, bytes, 8 * bytes);
            }
            if self.slots.len() == self.unread.end {
                let before = pg_sys::MemoryContextSwitchTo(self.memory);
                self.slots.push(pg_sys::ExecInitExtraTupleSlot(
                    executor,
                    (*row).tts_tupleDescriptor,
                    (*row).tts_ops,
                ));
                pg_sys::MemoryContextSwitchTo(before);
            }
            let (slot, functions) = (self.slots[self.unread.end], &*(*row).tts_ops);
            assert_eq!((*slot).tts_ops, (*row).tts_ops, "a node returns one kind of slot");
            pg_guard_ffi_boundary(|| functions.copyslot.unwrap_unchecked()(slot, row));
            // The copy must not keep its buffer pinned.
            pg_guard_ffi_boundary(|| functions.materialize.unwrap_unchecked()(slot));
            (*slot).tts_tableOid = (*row).tts_tableOid;
            self.unread.end += 1;
            pg_sys::MemoryContextMemAllocated(self.memory, false) < (pg_sys::work_mem as usize) << 10
        }
    }

    unsafe fn prefetch(&self) {
        // SAFETY: the join is between two scans of its inner side, and the slots hold its outer rows.
        unsafe {
            if let Some(scan) = InnerScan::of(self.join) {
                scan.prefetch(&self.slots[self.unread.clone()]);
            }
        }
    }
}
