//! Runs the scan of rows.
//!
//! A row reaches a virtual slot either from the evaluator, or from a page that was handed back, after PostgreSQL has tested the
//! conditions up to the last one of the evaluator. The remaining conditions and the projection then run on that slot.

use std::ffi::{CStr, c_int};
use std::ops::Range;
use std::ptr::null_mut;

use pg_scan::program::{Bound, ColumnIndex, Expression, Output, Program};

use crate::binding::pg_sys::{
    self, CustomScan, CustomScanState, List, NodeTag, ScanDirection, TableScanDesc, TupleTableSlot,
};
use crate::binding::{guarded, pg_guard};
use crate::query::bloom::JoinFilters;
use crate::query::node::{self, Methods, Node};
use crate::query::page_scan::Step;
use crate::query::rows::expressions;
use crate::query::rows::slot::{self, Filler};
use crate::query::sort_bound::Sort;
use crate::query::{conditions, eligibility, translate};
use crate::server::lists;
use crate::version::tuples;

pub const NAME: &CStr = c"Parallel Query";

static METHODS: Methods<pg_sys::CustomExecMethods> = node::methods(NAME, begin, execute, end, rescan);

// Declared without the binding's error guard.
unsafe extern "C-unwind" {
    fn heap_getnextslot(scan: TableScanDesc, direction: ScanDirection::Type, slot: *mut TupleTableSlot) -> bool;
    fn ProcessInterrupts();
}

#[derive(Default)]
struct RowScan {
    /// The conditions of the evaluator.
    evaluated: Vec<*mut pg_sys::Node>,
    projection: Vec<ColumnIndex>,
    /// Fills the scan slot, or the result slot if nothing is left to compute.
    filler: Filler,
    /// The slot and the conditions for pages that are handed back.
    tuple_slot: *mut TupleTableSlot,
    tuple_conditions: *mut pg_sys::ExprState,
    source: Source,
    /// Whether PostgreSQL tests no further condition, so that the evaluator knows which rows are returned.
    is_exact: bool,
    sort: Option<Sort>,
}

/// Where the rows of the current page come from.
#[derive(Default)]
enum Source {
    #[default]
    None,
    Evaluated {
        block: u32,
        rows: Range<usize>,
    },
    HandedBack(TableScanDesc),
}

/// `CreateCustomScanState`.
#[pg_guard]
pub unsafe extern "C-unwind" fn create(_plan: *mut CustomScan) -> *mut pg_sys::Node {
    // SAFETY: the executor initializes its nodes in the query's memory context.
    unsafe { node::create(&METHODS, RowScan::default()) }
}

#[pg_guard]
unsafe extern "C-unwind" fn begin(node: *mut CustomScanState, estate: *mut pg_sys::EState, _flags: c_int) {
    // SAFETY: `ExecInitCustomScan` has opened the table, made both slots virtual, and compiled the plan's expressions.
    unsafe {
        let (plan, table) = (&*(*node).ss.ps.plan.cast::<CustomScan>(), (*node).ss.ss_currentRelation);
        node::begin(node, table);

        let all = lists::pointers::<pg_sys::Node>(plan.scan.plan.qual);
        let positions: Vec<_> = lists::cells(plan.custom_private)
            .iter()
            .map(|cell| cell.int_value as usize)
            .collect();
        let others = (0..all.len()).filter(|position| !positions.contains(position));
        let remaining = lists::from_pointers(others.map(|position| all[position]));
        let mut tuple_conditions = null_mut();
        if let Some(&last) = positions.last() {
            expressions::replace_conditions(node.cast(), remaining);
            tuple_conditions =
                expressions::compile_for_tuples(node.cast(), lists::from_pointers(all[..=last].iter().copied()));
        }

        let (descriptor, targets) = ((*table).rd_att, plan.scan.plan.targetlist);
        let used = eligibility::attributes(&[targets, remaining], plan.scan.scanrelid);
        let attributes = tuples::columns(descriptor).iter();
        let projection: Vec<_> = attributes
            .filter(|attribute| used.contains(&attribute.attnum.into()) || used.contains(&0) && !attribute.attisdropped)
            .map(|attribute| ColumnIndex(attribute.attnum as u16 - 1))
            .collect();
        let scan_slot = (*node).ss.ss_ScanTupleSlot;
        let in_place = projection.iter().map(|&column| (column.0.into(), column));
        let mut filler = Filler::new(scan_slot, descriptor, &projection, in_place.collect());
        if remaining.is_null()
            && let Some(columns) = plain_columns(targets, descriptor)
        {
            filler = Filler::new((*node).ss.ps.ps_ResultTupleSlot, descriptor, &projection, columns);
        }

        if remaining.is_null() {
            Node::<RowScan>::of(node).pages.joins = JoinFilters::new(node);
            Sort::request();
        }
        Node::of(node).state = RowScan {
            evaluated: positions.iter().map(|&position| all[position]).collect(),
            projection,
            filler,
            tuple_slot: pg_sys::table_slot_create(table, &raw mut (*estate).es_tupleTable),
            tuple_conditions,
            is_exact: remaining.is_null(),
            ..RowScan::default()
        };
    }
}

/// Tells any node which sort reads its rows, if it is a scan that can use the sort's bound.
///
/// # Safety
/// Both nodes must have been initialized.
pub unsafe fn set_sort(node: *mut pg_sys::PlanState, sort: Sort) {
    // SAFETY: see above.
    unsafe {
        if node::has_methods(node, &METHODS) {
            let scan = &mut Node::<RowScan>::of(node.cast()).state;
            scan.sort = scan.is_exact.then_some(sort);
        }
    }
}

/// The sort's key and bound. PostgreSQL would compute all columns for each row, so the others must not be able to fail.
unsafe fn bound(sort: Sort, node: &pg_sys::PlanState) -> Option<(Expression, Bound)> {
    // SAFETY: the sort is fetching a row from the node.
    unsafe {
        let columns = (*node.plan).targetlist;
        let (bound, key) = sort.bound(columns)?;
        let is_harmless = |column| column == key || conditions::is_harmless(column, &[]);
        let key = node::expressions(columns)
            .into_iter()
            .all(is_harmless)
            .then(|| translate::expression(key, node.state))??;
        Some((key, bound))
    }
}

/// The position and the column of each target, if all are ordinary columns that `CheckVarSlotCompatibility` would accept.
unsafe fn plain_columns(targets: *mut List, table: pg_sys::TupleDesc) -> Option<Vec<(usize, ColumnIndex)>> {
    // SAFETY: the list has target entries, and an expression's tag is checked before the cast.
    unsafe {
        let attributes = tuples::columns(table);
        let column = |(position, target): (usize, *mut pg_sys::TargetEntry)| {
            let expression = (*target).expr;
            let variable = ((*expression).type_ == NodeTag::T_Var).then(|| &*expression.cast::<pg_sys::Var>())?;
            let index = u16::try_from(variable.varattno - 1).ok()?;
            (attributes.get(usize::from(index))?.atttypid == variable.vartype).then_some((position, ColumnIndex(index)))
        };
        lists::pointers(targets).into_iter().enumerate().map(column).collect()
    }
}

/// This frame has no guard and no destructor, so that the error of an expression keeps all its fields.
unsafe extern "C-unwind" fn execute(node: *mut CustomScanState) -> *mut TupleTableSlot {
    // SAFETY: `begin` has prepared the slots and the conditions. A row's page stays unchanged or pinned until the next call.
    unsafe {
        let scan_slot = (*node).ss.ss_ScanTupleSlot;
        loop {
            if (&raw const pg_sys::InterruptPending).read_volatile() != 0 {
                ProcessInterrupts();
            }
            let Node::<RowScan> { pages, state: scan, .. } = Node::of(node);
            if let Source::Evaluated { block, rows } = &mut scan.source
                && let Some(row) = rows.next()
                && let Some((rows, page)) = pages.rows()
            {
                scan.filler.store_evaluated(rows, row, page);
                pg_sys::ItemPointerSet(&mut (*scan_slot).tts_tid, *block, rows.item(row));
            } else if let Source::HandedBack(tuples) = scan.source
                && heap_getnextslot(tuples, ScanDirection::ForwardScanDirection, scan.tuple_slot)
            {
                if !expressions::passes(node.cast(), scan.tuple_conditions, scan.tuple_slot) {
                    continue;
                }
                scan.filler.store_tuple(scan.tuple_slot);
                (*scan_slot).tts_tid = (*scan.tuple_slot).tts_tid;
            } else if guarded(|| next_page(node)) {
                continue;
            } else {
                slot::clear(scan_slot);
                return null_mut();
            }
            if scan.filler.slot != scan_slot {
                // `WHERE CURRENT OF` can name a portal of the protocol, and looks for the row's position in the scan slot.
                slot::mark_stored(scan_slot);
                return scan.filler.slot;
            }
            // An `INSERT` above may have overwritten this in the previous row.
            (*scan_slot).tts_tableOid = (*(*node).ss.ss_currentRelation).rd_id;
            if expressions::passes(node.cast(), (*node).ss.ps.qual, scan_slot) {
                return expressions::project(node.cast(), scan_slot);
            }
        }
    }
}

/// Moves to the next page that may have rows, and returns whether there is one.
unsafe fn next_page(node: *mut CustomScanState) -> bool {
    // SAFETY: the executor runs the node, and the conditions are those that the planner found supported.
    unsafe {
        let (estate, table) = ((*node).ss.ps.state, (*node).ss.ss_currentRelation);
        let Node::<RowScan> { pages, state: scan, .. } = Node::of(node);
        let step = pages.next(&mut || {
            let conditions = scan
                .evaluated
                .iter()
                .map(|&condition| translate::expression(condition, estate));
            Some(Program {
                conditions: conditions.collect::<Option<_>>()?,
                columns: translate::columns((*table).rd_att),
                join_keys: Vec::new(),
                bound: scan.sort.and_then(|sort| bound(sort, &(*node).ss.ps)),
                output: Output::Rows(scan.projection.clone()),
            })
        });
        scan.source = match step {
            Some(Step::Rows(block)) => Source::Evaluated {
                block,
                rows: 0..pages.rows().expect("the step has rows").0.len(),
            },
            Some(Step::HandedBack(block)) => Source::HandedBack(pages.scan_block(block)),
            Some(Step::Groups(_)) => unreachable!("a program for rows has no groups"),
            None => Source::None,
        };
        step.is_some()
    }
}

#[pg_guard]
unsafe extern "C-unwind" fn rescan(node: *mut CustomScanState) {
    // SAFETY: `begin` has prepared the node. `ExecReScan` clears the set of changed parameters only after this call.
    unsafe {
        let node = Node::<RowScan>::of(node);
        node.state.source = Source::None;
        slot::clear(node.state.tuple_slot);
        slot::clear(node.base.ss.ss_ScanTupleSlot);
        // As for an index scan's keys, a stable function is called again. The statement may have changed a setting that it reads.
        let is_mutable = |&condition| pg_sys::contain_mutable_functions(condition);
        let has_changed = !node.base.ss.ps.chgParam.is_null() || node.state.evaluated.iter().any(is_mutable);
        // The rows of the previous pass say nothing about the bound in the next one.
        node.pages.rescan(has_changed || node.state.sort.is_some());
    }
}

#[pg_guard]
unsafe extern "C-unwind" fn end(node: *mut CustomScanState) {
    // SAFETY: only nodes from `create` have this callback.
    unsafe { Node::<RowScan>::of(node) }.pages.end();
}
