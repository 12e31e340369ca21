//! The conditions and the projection that PostgreSQL evaluates for a scan of rows.
//!
//! The functions for each row follow the inline functions of `executor.h`. They have no guard and no destructor.

use crate::binding::pg_sys::{self, Datum, ExprContext, ExprState, List, PlanState, TupleTableSlot};
use crate::query::rows::slot;
use crate::server::lists;

// Declared without the binding's error guard.
unsafe extern "C-unwind" {
    fn MemoryContextReset(context: pg_sys::MemoryContext);
}

/// Replaces the node's compiled conditions with these, which include all that have a subplan.
///
/// # Safety
/// The node's own conditions must be the last expression that was compiled for it, as they are in `BeginCustomScan`.
pub unsafe fn replace_conditions(node: *mut PlanState, conditions: *mut List) {
    // SAFETY: compiling appends a state for each subplan to the node's list. The states of the replaced conditions precede them.
    unsafe {
        let old_count = lists::cells((*node).subPlan).len();
        (*node).qual = pg_sys::ExecInitQual(conditions, node);
        let mut subplans = lists::pointers::<pg_sys::SubPlanState>((*node).subPlan);
        let added_count = subplans.len() - old_count;
        subplans.drain(old_count - added_count..old_count);
        (*node).subPlan = lists::from_pointers(subplans);
    }
}

/// Compiles conditions for the tuples of pages that are handed back. Most scans have none, so they are not worth JIT compilation.
///
/// # Safety
/// The conditions must be the node's, and have no subplan.
pub unsafe fn compile_for_tuples(node: *mut PlanState, conditions: *mut List) -> *mut ExprState {
    // SAFETY: both fields are read only while an expression is compiled. An error here ends the executor state.
    unsafe {
        let slot_kind = std::mem::replace(&mut (*node).scanops, &raw const pg_sys::TTSOpsBufferHeapTuple);
        let jit_flags = std::mem::take(&mut (*(*node).state).es_jit_flags);
        let compiled = pg_sys::ExecInitQual(conditions, node);
        ((*node).scanops, (*(*node).state).es_jit_flags) = (slot_kind, jit_flags);
        compiled
    }
}

/// Whether the row passes. `EXPLAIN ANALYZE` counts one that does not.
///
/// # Safety
/// The conditions must be null, or compiled for this node and this kind of slot.
#[inline]
pub unsafe fn passes(node: *mut PlanState, conditions: *mut ExprState, row: *mut TupleTableSlot) -> bool {
    // SAFETY: the caller vouches for the arguments.
    unsafe {
        let passes = conditions.is_null() || evaluate(conditions, (*node).ps_ExprContext, row).value() != 0;
        if !passes && let Some(instrument) = (*node).instrument.as_mut() {
            instrument.nfiltered1 += 1.0;
        }
        passes
    }
}

/// Computes the node's target list.
///
/// # Safety
/// `row` must be the node's scan slot, with a row.
#[inline]
pub unsafe fn project(node: *mut PlanState, row: *mut TupleTableSlot) -> *mut TupleTableSlot {
    // SAFETY: a projection sets all columns of its virtual result slot.
    unsafe {
        let projection = (*node).ps_ProjInfo;
        if projection.is_null() {
            return row;
        }
        let result = (*projection).pi_state.resultslot;
        slot::clear(result);
        evaluate(&raw mut (*projection).pi_state, (*node).ps_ExprContext, row);
        slot::mark_stored(result);
        result
    }
}

/// Evaluates an expression, after it has freed what the previous one allocated.
#[inline]
unsafe fn evaluate(expression: *mut ExprState, context: *mut ExprContext, row: *mut TupleTableSlot) -> Datum {
    // SAFETY: a compiled expression has a function. The row's datums lie outside the memory that is reset.
    unsafe {
        MemoryContextReset((*context).ecxt_per_tuple_memory);
        (*context).ecxt_scantuple = row;
        let previous = pg_sys::MemoryContextSwitchTo((*context).ecxt_per_tuple_memory);
        let mut is_null = false;
        let result = (*expression).evalfunc.unwrap_unchecked()(expression, context, &raw mut is_null);
        pg_sys::MemoryContextSwitchTo(previous);
        result
    }
}
