//! The executor's side of the node, which alternates between the evaluator's groups and passes over handed-back pages.

use std::ffi::{CStr, c_int};
use std::ptr::null_mut;

use pg_scan::outcome::Group;

use super::outputs::Outputs;
use crate::binding::pg_sys::{
    self, CustomScan, CustomScanState, Datum, EState, PlanState, TargetEntry, TupleTableSlot,
};
use crate::binding::{guarded, pg_guard};
use crate::query::handed_back;
use crate::query::node::{self, Methods, Node};
use crate::query::page_scan::Step;
use crate::query::rows::slot;
use crate::query::translate::Stage;
use crate::server::lists;

pub const NAME: &CStr = c"Parallel Query Aggregate";

/// The handed-back pages of one pass.
const PASS_PAGES_MAX: usize = 16_384;

/// The first pass takes one page, so that a subquery that the evaluator waits for runs without delay. Later passes grow by this
/// factor, because each one returns its groups again.
const PASS_GROWTH: usize = 128;

static METHODS: Methods<pg_sys::CustomExecMethods> = node::methods(NAME, begin, next_row, end, rescan);

#[derive(Default)]
struct Aggregation {
    /// The `Partial Aggregate` above the `Seq Scan` of handed-back pages.
    fallback: *mut PlanState,
    outputs: Outputs,
    /// The evaluator's groups that have not been returned yet.
    groups: std::vec::IntoIter<Group>,
    /// The pages of the next pass.
    handed_back: Vec<u32>,
    last_pass_pages_count: usize,
    is_in_pass: bool,
}

#[pg_guard]
pub unsafe extern "C-unwind" fn create(_plan: *mut CustomScan) -> *mut pg_sys::Node {
    // SAFETY: the executor is initializing the node, and the methods expect this state.
    unsafe { node::create(&METHODS, Aggregation::default()) }
}

#[pg_guard]
unsafe extern "C-unwind" fn begin(scan: *mut CustomScanState, execution: *mut EState, flags: c_int) {
    // SAFETY: the node comes from `create`, and its plan has the layout that `plan` describes.
    unsafe {
        node::begin(scan, (*scan).ss.ss_currentRelation);
        let plan = &*(*scan).ss.ps.plan.cast::<CustomScan>();
        // The fallback rarely runs, so it is not worth compiling.
        let jit_flags = std::mem::take(&mut (*execution).es_jit_flags);
        let fallback = pg_sys::ExecInitNode(lists::pointers(plan.custom_plans)[0], execution, flags);
        (*execution).es_jit_flags = jit_flags;
        (*scan).custom_ps = lists::from_pointers([fallback]);
        Node::<Aggregation>::of(scan).state.fallback = fallback;
    }
}

/// This frame has no guard and no destructor, so that an error of the fallback keeps all its fields (see `process_utility`).
unsafe extern "C-unwind" fn next_row(scan: *mut CustomScanState) -> *mut TupleTableSlot {
    // SAFETY: the node has begun. The fallback returns a virtual slot with the same columns as this node's.
    unsafe {
        let node = Node::<Aggregation>::of(scan);
        loop {
            if node.state.is_in_pass {
                let fallback = node.state.fallback;
                let row = (*fallback).ExecProcNode.map_or(null_mut(), |next| next(fallback));
                if !row.is_null() && u32::from((*row).tts_flags) & pg_sys::TTS_FLAG_EMPTY == 0 {
                    return row;
                }
                guarded(|| end_pass(&mut node.state));
            }
            let row = guarded(|| next_group(node));
            if !node.state.is_in_pass {
                return row;
            }
        }
    }
}

/// The evaluator's next group. The result is null at the end of the scan, and when a pass has begun instead.
///
/// # Safety
/// The node must have begun, and must not be in a pass.
unsafe fn next_group(node: &mut Node<Aggregation>) -> *mut TupleTableSlot {
    let (scan, state) = (&node.base.ss, &mut node.state);
    // SAFETY: the plan has the layout that `plan` describes.
    unsafe {
        let rows = (*state.fallback).lefttree;
        while state.handed_back.len() < (PASS_GROWTH * state.last_pass_pages_count).clamp(1, PASS_PAGES_MAX) {
            if let Some(group) = state.groups.next() {
                return store(&scan.ps, state.outputs.datums(&group));
            }
            let mut translate = || {
                let stage = Stage::Execution(scan.ps.state);
                let columns = lists::pointers::<TargetEntry>((*scan.ps.plan.cast::<CustomScan>()).custom_scan_tlist);
                state.outputs = Outputs::translate(columns.into_iter().map(|entry| (*entry).expr.cast()), stage)?;
                state
                    .outputs
                    .program(scan.ss_currentRelation, (*(*rows).plan).qual, stage)
            };
            match node.pages.next(&mut translate) {
                Some(Step::Groups(groups)) => state.groups = groups.into_iter(),
                Some(Step::HandedBack(block)) => state.handed_back.push(block),
                Some(Step::Rows(_)) => unreachable!("an aggregation returns no rows of the table"),
                None => break,
            }
        }
        state.groups = Default::default();
        if !state.handed_back.is_empty() {
            handed_back::set_blocks(rows, &state.handed_back);
            state.last_pass_pages_count = std::mem::take(&mut state.handed_back).len();
            state.is_in_pass = true;
        }
        null_mut()
    }
}

/// Makes a row in the node's result slot. Its datums are allocated in memory that the next row reuses.
///
/// # Safety
/// The node must have begun, and the datums must be those of its columns.
unsafe fn store(node: &PlanState, datums: impl Iterator<Item = Option<Datum>>) -> *mut TupleTableSlot {
    // SAFETY: see above. The slot is virtual.
    unsafe {
        let (slot, memory) = (node.ps_ResultTupleSlot, (*node.ps_ExprContext).ecxt_per_tuple_memory);
        slot::clear(slot);
        pg_sys::MemoryContextReset(memory);
        let previous = pg_sys::MemoryContextSwitchTo(memory);
        for (at, datum) in datums.enumerate() {
            *(*slot).tts_values.add(at) = datum.unwrap_or(Datum::null());
            *(*slot).tts_isnull.add(at) = datum.is_none();
        }
        pg_sys::MemoryContextSwitchTo(previous);
        slot::mark_stored(slot);
        slot
    }
}

/// Frees the fallback's groups, and prepares it for another pass.
///
/// # Safety
/// The node must have begun.
unsafe fn end_pass(state: &mut Aggregation) {
    if !std::mem::take(&mut state.is_in_pass) {
        return;
    }
    // SAFETY: see above. The scan has no subplans, so it ignores which parameter has changed. `ExecReScan` frees the set.
    unsafe {
        // A hashed aggregation returns its old groups again unless a parameter of its input has changed (`ExecReScanAgg`).
        let rows = (*state.fallback).lefttree;
        (*rows).chgParam = pg_sys::bms_add_member((*rows).chgParam, 0);
        pg_sys::ExecReScan(state.fallback);
        pg_sys::ExecReScan(rows);
    }
}

#[pg_guard]
unsafe extern "C-unwind" fn rescan(scan: *mut CustomScanState) {
    // SAFETY: the node has begun.
    unsafe {
        let node = Node::<Aggregation>::of(scan);
        end_pass(&mut node.state);
        node.state.groups = Default::default();
        node.state.handed_back.clear();
        node.state.last_pass_pages_count = 0;
        // Parameters and the settings that stable functions read may have changed. Translating costs little beside a whole scan.
        node.pages.rescan(true);
    }
}

#[pg_guard]
unsafe extern "C-unwind" fn end(scan: *mut CustomScanState) {
    // SAFETY: the node has begun.
    unsafe {
        let node = Node::<Aggregation>::of(scan);
        node.pages.end();
        pg_sys::ExecEndNode(node.state.fallback);
    }
}
