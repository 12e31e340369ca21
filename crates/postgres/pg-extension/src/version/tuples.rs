//! Tuple descriptors and slots.

use crate::binding::pg_sys::{FormData_pg_attribute, MinimalTuple, TupleDesc, TupleTableSlot};

/// `TupleDescAttr` of all columns.
///
/// # Safety
/// The descriptor must outlive the result.
pub unsafe fn columns<'a>(descriptor: TupleDesc) -> &'a [FormData_pg_attribute] {
    // SAFETY: a descriptor has as many columns as it says.
    unsafe { std::slice::from_raw_parts(first_column(descriptor), (*descriptor).natts as usize) }
}

/// The first column of a tuple descriptor.
///
/// # Safety
/// The descriptor must be PostgreSQL's.
pub unsafe fn first_column(descriptor: TupleDesc) -> *mut FormData_pg_attribute {
    // SAFETY: see above. In 18 the columns follow their compact copies.
    unsafe {
        #[cfg(not(since_18))]
        return (&raw mut (*descriptor).attrs).cast();
        #[cfg(since_18)]
        return (&raw mut (*descriptor).compact_attrs)
            .cast::<crate::binding::pg_sys::CompactAttribute>()
            .add((*descriptor).natts as usize)
            .cast();
    }
}

/// `ExecCopySlotMinimalTuple`, without the binding's error guard.
///
/// # Safety
/// The slot must hold a row.
pub unsafe fn copy_row(slot: *mut TupleTableSlot) -> MinimalTuple {
    // SAFETY: every kind of slot has this function. From 18 on it can reserve bytes before the tuple.
    unsafe {
        (*(*slot).tts_ops).copy_minimal_tuple.unwrap_unchecked()(
            slot,
            #[cfg(since_18)]
            0,
        )
    }
}
