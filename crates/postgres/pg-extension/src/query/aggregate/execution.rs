//! The executor's side of the node, which alternates between the evaluator's groups and passes over handed-back pages.

use std::ffi::{CStr, c_int};
use std::ptr::null_mut;
use std::rc::Rc;

use pg_scan::groups::{Records, Shape};

use super::outputs::Outputs;
use crate::binding::pg_sys::{self, CustomScan, CustomScanState, EState, NodeTag, PlanState, TupleTableSlot};
use crate::binding::{guarded, pg_guard};
use crate::query::handed_back;
use crate::query::node::{self, Methods, Node};
use crate::query::page_scan::Step;
use crate::query::rows::slot;
use crate::query::translate::Stage;
use crate::server::{lists, nodes, plans};

pub const NAME: &CStr = c"Parallel Query Aggregate";

/// The handed-back pages of one pass.
const PASS_PAGES_MAX: usize = 16_384;

/// The first pass takes one page, so that a subquery that the evaluator waits for runs without delay. Later passes grow by this
/// factor, because each one returns its groups again.
const PASS_GROWTH: usize = 128;

/// Above this size, a table of groups leaves the CPU's caches. A merge combines what a smaller one does not.
const MERGED_GROUPS_BYTES_MAX: usize = 512 << 10;
/// The table grows while a page is locked, which takes some milliseconds at this size.
const GROUPS_BYTES_MAX: usize = 64 << 20;

static METHODS: Methods<pg_sys::CustomExecMethods> = node::methods(NAME, begin, next_row, end, rescan);

/// Takes the evaluator's groups in place of the node's parent.
pub trait Receiver {
    fn receive(&self, records: &Records, shape: &Shape);
}

#[derive(Default)]
struct Aggregation {
    /// The `Partial Aggregate` above the `Seq Scan` of handed-back pages.
    fallback: *mut PlanState,
    outputs: Outputs,
    shape: Shape,
    receiver: Option<Rc<dyn Receiver>>,
    /// The evaluator's groups, and the position of the first that has not been returned yet.
    groups: (Records, usize),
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
        let expressions = node::expressions(plan.custom_scan_tlist);
        let (columns, coarser_keys) = expressions.split_at(lists::cells((*(*fallback).plan).targetlist).len());
        let node = Node::<Aggregation>::of(scan);
        node.pages.groups_bytes_max = (pg_sys::get_hash_memory_limit() / 2).min(GROUPS_BYTES_MAX);
        node.state.outputs = Outputs::new(columns, coarser_keys)
            .ok()
            .expect("the planner has accepted the columns");
        node.state.shape = node.state.outputs.shape([]);
        node.state.fallback = fallback;
    }
}

/// Diverts the groups of the evaluators whose rows reach this node unchanged.
///
/// # Safety
/// The node must have been initialized.
pub unsafe fn set_receiver(input: *mut PlanState, receiver: &Rc<dyn Receiver>) {
    // SAFETY: see above. Each node is cast to the type of its tag.
    unsafe {
        if nodes::tag(input) == NodeTag::T_AppendState {
            plans::appended(input)
                .iter()
                .for_each(|&input| set_receiver(input, receiver));
        } else if nodes::tag(input) == NodeTag::T_ResultState && !(*input).lefttree.is_null() {
            set_receiver((*input).lefttree, receiver);
        } else if node::has_methods(input, &METHODS) {
            let node = Node::<Aggregation>::of(input.cast());
            node.pages.groups_bytes_max = (pg_sys::get_hash_memory_limit() / 8).min(MERGED_GROUPS_BYTES_MAX);
            node.state.receiver = Some(receiver.clone());
        }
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
            if let Some(group) = state.groups.0.next(&mut state.groups.1, &state.shape) {
                return slot::store_with(&scan.ps, |store| state.outputs.datums(group, 0, store));
            }
            let stage = Stage::Execution(scan.ps.state);
            let mut translate = || {
                state
                    .outputs
                    .program(scan.ss_currentRelation, (*(*rows).plan).qual, stage)
                    .ok()
            };
            match node.pages.next(&mut translate) {
                Some(Step::Groups(groups)) => match &state.receiver {
                    None => state.groups = (groups, 0),
                    Some(receiver) => {
                        receiver.receive(&groups, &state.shape);
                        if let Some(instrument) = scan.ps.instrument.as_mut() {
                            instrument.tuplecount += groups.iter(&state.shape).count() as f64;
                        }
                    }
                },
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
