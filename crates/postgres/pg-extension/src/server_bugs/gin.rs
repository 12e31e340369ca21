//! Guards GIN indexes against two bugs.
//!
//! `VACUUM` empties the pending list only before its first pass over an index, so later passes leave entries that point to other rows.
//! A parallel build truncates the length of a key of 64 KiB or more.

use std::ffi::c_void;
use std::sync::OnceLock;

use crate::binding::pg_sys::{self, Datum, FunctionCallInfo, IndexBulkDeleteResult, IndexVacuumInfo};
use crate::server::builtin_functions::{self, Function};
use crate::version::indexes;

static STOCK_HANDLER: OnceLock<Function> = OnceLock::new();

// Declared without the binding's error guard. The frame that calls them has no destructor.
unsafe extern "C-unwind" {
    fn ginbulkdelete(
        vacuum: *mut IndexVacuumInfo,
        totals: *mut IndexBulkDeleteResult,
        is_dead: pg_sys::IndexBulkDeleteCallback,
        state: *mut c_void,
    ) -> *mut IndexBulkDeleteResult;
    fn pfree(pointer: *mut c_void);
}

pub fn install() {
    let [stock] = builtin_functions::replace([(c"ginhandler", handler as Function)]);
    STOCK_HANDLER.get_or_init(|| stock.expect("a built-in function has an address"));
}

unsafe extern "C-unwind" fn handler(call: FunctionCallInfo) -> Datum {
    // SAFETY: `install` has run. Up to PostgreSQL 18 the stock handler allocates the table for each call.
    unsafe {
        let datum = STOCK_HANDLER.get().unwrap_unchecked()(call);
        let method = &mut *datum.cast_mut_ptr::<pg_sys::IndexAmRoutine>();
        method.ambulkdelete = Some(remove_entries);
        indexes::forbid_parallel_builds(method);
        datum
    }
}

/// Runs each pass as if it were the first. The totals are changed in place, because a parallel `VACUUM` has them in shared memory.
unsafe extern "C-unwind" fn remove_entries(
    vacuum: *mut IndexVacuumInfo,
    totals: *mut IndexBulkDeleteResult,
    is_dead: pg_sys::IndexBulkDeleteCallback,
    state: *mut c_void,
) -> *mut IndexBulkDeleteResult {
    // SAFETY: the arguments are PostgreSQL's. A first pass allocates its result.
    unsafe {
        let pass = ginbulkdelete(vacuum, std::ptr::null_mut(), is_dead, state);
        let Some(sum) = totals.as_mut() else { return pass };
        sum.num_index_tuples = (*pass).num_index_tuples;
        sum.tuples_removed += (*pass).tuples_removed;
        sum.pages_deleted += (*pass).pages_deleted;
        sum.pages_newly_deleted += (*pass).pages_newly_deleted;
        pfree(pass.cast());
        totals
    }
}
