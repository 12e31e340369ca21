//! The caches of a backend that pooling resets or fills.
//!
//! Source: pl_comp.c of PostgreSQL 15 to 17, funccache.c and tupdesc.h of 18, ts_cache.c.

use std::ffi::{CStr, c_int};

use crate::binding::pg_sys::{self, FormData_pg_attribute};
use crate::version::tuples::first_column;

/// Whether the table of compiled functions belongs to the server, and has SQL functions as well as those in PL/pgSQL.
pub const HAS_SQL_FUNCTIONS: bool = cfg!(since_18);

/// The name of that hash table.
pub const FUNCTION_TABLE: &CStr = if cfg!(since_18) {
    c"Cached function hash"
} else {
    c"PLpgSQL function hash"
};

/// Whether `isn_weak` changes an ordinary setting, and not a private variable.
pub const HAS_ISN_SETTING: bool = cfg!(since_18);

/// `plpgsql_HashEnt`.
#[cfg(not(since_18))]
#[repr(C)]
pub struct FunctionEntry {
    key: pg_sys::PLpgSQL_func_hashkey,
    pub function: *mut pg_sys::PLpgSQL_function,
}

/// `CachedFunctionHashEntry`.
#[cfg(since_18)]
#[repr(C)]
pub struct FunctionEntry {
    key: pg_sys::CachedFunctionHashKey,
    pub function: *mut pg_sys::CachedFunction,
}

/// Makes PostgreSQL look up `default_text_search_config` again.
pub fn forget_text_search_configuration() {
    #[cfg(not(since_16))]
    let assign = pg_sys::assign_TSCurrentConfig;
    #[cfg(since_16)]
    let assign = pg_sys::assign_default_text_search_config;
    // SAFETY: the function only resets a variable, and ignores its arguments.
    unsafe { assign(std::ptr::null(), std::ptr::null_mut()) };
}

/// A new tuple descriptor in the current memory context.
///
/// # Safety
/// `columns` must be the bytes of the columns of a descriptor of this version.
pub unsafe fn descriptor_of(columns: &[u8]) -> pg_sys::TupleDesc {
    let count = (columns.len() / size_of::<FormData_pg_attribute>()) as c_int;
    // SAFETY: see above. The descriptor has room for so many columns.
    unsafe {
        let descriptor = pg_sys::CreateTemplateTupleDesc(count);
        std::ptr::copy_nonoverlapping(columns.as_ptr(), first_column(descriptor).cast(), columns.len());
        #[cfg(since_18)]
        (0..count).for_each(|at| pg_sys::populate_compact_attribute(descriptor, at));
        descriptor
    }
}
