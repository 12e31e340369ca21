//! Lets the extension of a tablespace fail while the volume is full, so that InnoDB reports that the table is full.
//!
//! Invariant: only one extension fails in a statement that adds data, because InnoDB aborts if a rollback finds no space.

use std::cell::Cell;
use std::ffi::c_int;

use crate::read_lease::is_volume_full;
use crate::thd::Commands;

/// The statements whose tables may be refused more room.
pub static STATEMENTS: Commands = Commands::named(&[
    c"insert",
    c"insert_select",
    c"replace",
    c"replace_select",
    c"load",
    c"update",
    c"update_multi",
    c"create_table",
    c"create_index",
    c"alter_table",
    c"optimize",
]);

/// An empty table is smaller than this.
const SMALL_BYTES_MAX: i64 = 1 << 20;

thread_local! {
    static MAY_FAIL: Cell<bool> = const { Cell::new(false) };
}

/// Runs a statement, and returns its error.
pub fn around(adds_data: bool, execute: impl FnOnce() -> c_int) -> c_int {
    let outer = MAY_FAIL.replace(adds_data);
    let error = execute();
    MAY_FAIL.set(outer && error == 0);
    error
}

/// Whether this thread's extension of a table's tablespace to this length fails.
pub fn is_refused(length: i64) -> bool {
    is_volume_full() && SMALL_BYTES_MAX < length && MAY_FAIL.take()
}
