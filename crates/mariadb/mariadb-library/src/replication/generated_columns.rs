//! Makes a server that applies row events keep the origin's values of stored generated columns.
//!
//! For a table with a `UNIQUE ... USING HASH` key, it would compute them again, without the settings of the origin's session.
//!
//! Source: log_event_server.cc (`long_unique_table`) and table.cc (`update_virtual_fields`) of MariaDB 10.11.

use std::cell::Cell;
use std::ffi::c_int;
use std::io;

use crate::patches::Stock;

/// `VCOL_UPDATE_FOR_READ` and `VCOL_UPDATE_FOR_WRITE`. The hash is a virtual column.
const VIRTUAL_COLUMNS: c_int = 0;
const ALL_COLUMNS: c_int = 1;

static APPLY_ROWS: Stock<unsafe extern "C" fn(usize, usize) -> c_int> = Stock::new();
static COMPUTE: Stock<unsafe extern "C" fn(usize, usize, c_int) -> c_int> = Stock::new();

thread_local! {
    static IS_APPLYING: Cell<bool> = const { Cell::new(false) };
}

pub(super) fn install() -> io::Result<()> {
    // SAFETY: this runs before `main`, and the names of the symbols encode these types.
    unsafe {
        APPLY_ROWS.wrap(c"_ZN14Rows_log_event14do_apply_eventEP14rpl_group_info", apply_rows)?;
        COMPUTE.wrap(
            c"_ZN5TABLE21update_virtual_fieldsEP7handler21enum_vcol_update_mode",
            compute,
        )
    }
}

unsafe extern "C" fn apply_rows(event: usize, group: usize) -> c_int {
    IS_APPLYING.set(true);
    // SAFETY: the arguments are MariaDB's.
    let error = unsafe { APPLY_ROWS.get()(event, group) };
    IS_APPLYING.set(false);
    error
}

unsafe extern "C" fn compute(table: usize, handler: usize, columns: c_int) -> c_int {
    let columns = if columns == ALL_COLUMNS && IS_APPLYING.get() {
        VIRTUAL_COLUMNS
    } else {
        columns
    };
    // SAFETY: the other arguments are MariaDB's.
    unsafe { COMPUTE.get()(table, handler, columns) }
}
