//! Fills a virtual slot with the columns that a plan needs. The slot's other columns stay NULL.
//!
//! The functions of a [`Filler`] for each row have no guard and no destructor.

use std::ffi::c_int;

use pg_scan::page::AlignedPage;
use pg_scan::program::ColumnIndex;
use pg_scan::rows::{Field, Rows};

use crate::binding::pg_sys::{self, Datum, PlanState, TupleDesc, TupleTableSlot};
use crate::version::tuples;

// Declared without the binding's error guard.
unsafe extern "C-unwind" {
    fn slot_getsomeattrs_int(slot: *mut TupleTableSlot, count: c_int);
}

/// How one column gets into the slot.
struct Assignment {
    column: usize,
    /// Its position among the projected columns.
    position: usize,
    /// Its position in the slot.
    target: usize,
    /// Its length if it is passed by value, or zero.
    value_bytes: u8,
    /// Its datum in rows that are older than the column, and whether that is NULL.
    missing: (Datum, bool),
}

/// A virtual slot, and how to fill it.
#[derive(Default)]
pub struct Filler {
    pub slot: *mut TupleTableSlot,
    assignments: Vec<Assignment>,
    /// The table's columns up to the last projected one.
    columns_count: c_int,
}

impl Filler {
    /// Prepares to store each of the `targets`' columns at its position in the slot.
    ///
    /// # Safety
    /// The slot must be virtual, and have the types of the table's columns at those positions.
    pub unsafe fn new(
        slot: *mut TupleTableSlot,
        table: TupleDesc,
        projection: &[ColumnIndex],
        targets: Vec<(usize, ColumnIndex)>,
    ) -> Filler {
        // SAFETY: the descriptor has as many attributes as it says. A missing value lives as long as the process (`getmissingattr`).
        unsafe {
            pg_sys::ExecStoreAllNullTuple(slot);
            clear(slot);
            let attributes = tuples::columns(table);
            let assignments = targets.into_iter().map(|(target, column)| {
                let attribute = &attributes[usize::from(column.0)];
                let mut is_null = true;
                let missing = pg_sys::getmissingattr(table, attribute.attnum.into(), &raw mut is_null);
                Assignment {
                    column: column.0.into(),
                    position: projection.binary_search(&column).expect("each target is projected"),
                    target,
                    value_bytes: if attribute.attbyval { attribute.attlen as u8 } else { 0 },
                    missing: (missing, is_null),
                }
            });
            Filler {
                slot,
                assignments: assignments.collect(),
                columns_count: projection.last().map_or(0, |last| c_int::from(last.0) + 1),
            }
        }
    }

    /// Stores one of the evaluator's rows.
    ///
    /// # Safety
    /// The rows must have this projection and lie in `page`, which must not change while the slot is read.
    #[inline]
    pub unsafe fn store_evaluated(&self, rows: &Rows, row: usize, page: &AlignedPage) {
        // SAFETY: the evaluator has checked that each datum lies within the page. This follows `fetch_att`.
        unsafe {
            self.store(|assignment| match rows.field(row, assignment.position) {
                Field::At(offset) => {
                    let stored = page.0.as_ptr().add(offset.into());
                    let datum = match assignment.value_bytes {
                        0 => Datum::from(stored),
                        4 => Datum::from(stored.cast::<i32>().read_unaligned()),
                        8 => Datum::from(stored.cast::<i64>().read_unaligned()),
                        2 => Datum::from(stored.cast::<i16>().read_unaligned()),
                        _ => Datum::from(stored.cast::<std::ffi::c_char>().read()),
                    };
                    (datum, false)
                }
                Field::Null => (Datum::null(), true),
                Field::Missing => assignment.missing,
            });
        }
    }

    /// Stores a row of a page that was handed back.
    ///
    /// # Safety
    /// `source` must hold a row of the table for as long as the slot is read.
    #[inline]
    pub unsafe fn store_tuple(&self, source: *mut TupleTableSlot) {
        // SAFETY: the columns are extracted before they are read.
        unsafe {
            if c_int::from((*source).tts_nvalid) < self.columns_count {
                slot_getsomeattrs_int(source, self.columns_count);
            }
            let (values, nulls) = ((*source).tts_values, (*source).tts_isnull);
            self.store(|assignment| (*values.add(assignment.column), *nulls.add(assignment.column)));
        }
    }

    #[inline]
    unsafe fn store(&self, field: impl Fn(&Assignment) -> (Datum, bool)) {
        // SAFETY: the slot is virtual, and has each target position.
        unsafe {
            // The slot has something to free only if a node above has materialized the previous row.
            if u32::from((*self.slot).tts_flags) & pg_sys::TTS_FLAG_SHOULDFREE != 0 {
                clear(self.slot);
            }
            let (values, nulls) = ((*self.slot).tts_values, (*self.slot).tts_isnull);
            for assignment in &self.assignments {
                (*values.add(assignment.target), *nulls.add(assignment.target)) = field(assignment);
            }
            mark_stored(self.slot);
        }
    }
}

/// `ExecClearTuple`.
///
/// # Safety
/// The slot must be valid.
#[inline]
pub unsafe fn clear(slot: *mut TupleTableSlot) {
    // SAFETY: every kind of slot has this function.
    unsafe { (*(*slot).tts_ops).clear.unwrap_unchecked()(slot) }
}

/// `ExecStoreVirtualTuple`.
///
/// # Safety
/// The slot must be virtual, and all its columns must be set.
#[inline]
pub unsafe fn mark_stored(slot: *mut TupleTableSlot) {
    // SAFETY: a slot of a plan node has a descriptor.
    unsafe {
        (*slot).tts_flags &= !(pg_sys::TTS_FLAG_EMPTY as u16);
        (*slot).tts_nvalid = (*(*slot).tts_tupleDescriptor).natts as i16;
    }
}

/// Makes a row in a node's result slot. `fill` stores the datum or NULL of each column, in memory that the next row reuses.
///
/// # Safety
/// The node must have begun, its result slot must be virtual, and the datums must be those of its columns.
#[inline]
pub unsafe fn store_with(
    node: &PlanState,
    fill: impl FnOnce(&mut dyn FnMut(usize, Option<Datum>)),
) -> *mut TupleTableSlot {
    // SAFETY: see above.
    unsafe {
        let slot = node.ps_ResultTupleSlot;
        clear(slot);
        let previous = enter_row_memory(node);
        fill(&mut |at, datum| {
            (*(*slot).tts_values.add(at), *(*slot).tts_isnull.add(at)) =
                (datum.unwrap_or(Datum::null()), datum.is_none())
        });
        pg_sys::MemoryContextSwitchTo(previous);
        mark_stored(slot);
        slot
    }
}

/// Empties the node's memory for one row, and makes it current. Returns the previous context.
///
/// # Safety
/// The node must have begun.
#[inline]
pub unsafe fn enter_row_memory(node: &PlanState) -> pg_sys::MemoryContext {
    // SAFETY: see above.
    unsafe {
        let memory = (*node.ps_ExprContext).ecxt_per_tuple_memory;
        pg_sys::MemoryContextReset(memory);
        pg_sys::MemoryContextSwitchTo(memory)
    }
}
