//! Reading rows of the system catalogs.

use std::ffi::c_int;

use crate::binding::FromDatum;
use crate::binding::pg_sys::{self, Datum, SysCacheIdentifier};

/// A copy of the fixed part of a catalog's row.
///
/// # Safety
/// In a transaction; `Row` must be what the cache's rows begin with.
pub unsafe fn row<Row>(cache: SysCacheIdentifier::Type, key: Datum) -> Option<Row> {
    // SAFETY: see above.
    unsafe { read(cache, key, |tuple| pg_sys::GETSTRUCT(tuple).cast::<Row>().read()) }
}

/// A copy of one column of a catalog's row, unless it is null.
///
/// # Safety
/// In a transaction; `Value` must own its data, and match the type of the column.
pub unsafe fn column<Value: FromDatum>(cache: SysCacheIdentifier::Type, key: Datum, number: u32) -> Option<Value> {
    // SAFETY: see above.
    unsafe {
        read(cache, key, |tuple| {
            let mut is_null = false;
            let value = pg_sys::SysCacheGetAttr(cache as c_int, tuple, number as i16, &raw mut is_null);
            Value::from_datum(value, is_null)
        })?
    }
}

/// # Safety
/// In a transaction; the result of `copy` must not point into the row.
unsafe fn read<R>(cache: SysCacheIdentifier::Type, key: Datum, copy: impl FnOnce(pg_sys::HeapTuple) -> R) -> Option<R> {
    // SAFETY: see above.
    unsafe {
        let tuple = std::ptr::NonNull::new(pg_sys::SearchSysCache1(cache as c_int, key))?.as_ptr();
        let copied = copy(tuple);
        pg_sys::ReleaseSysCache(tuple);
        Some(copied)
    }
}
