//! Lets the extension of a tablespace fail while the volume is full, so that InnoDB reports that the table is full.
//!
//! Invariant: only one extension fails in a statement that adds data, because InnoDB aborts if a rollback finds no space.

use std::cell::Cell;
use std::ffi::c_int;

use super::server::EXECUTE;
use crate::read_lease::is_volume_full;
use crate::thd::{Commands, Session};

/// The system tablespace and the undo tablespaces have lower numbers.
const FIRST_TABLE_SPACE: u32 = 4;
/// An empty table is smaller than this.
const SMALL_BYTES_MAX: i64 = 1 << 20;

static GROWING: Commands = Commands::named(&[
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

thread_local! {
    static MAY_FAIL: Cell<bool> = const { Cell::new(false) };
}

/// Runs a client's statement.
pub(super) unsafe fn execute(session: Session, is_prepared: bool) -> c_int {
    // SAFETY: the arguments are MariaDB's, and the session is this thread's.
    unsafe {
        let outer = MAY_FAIL.replace(GROWING.has_statement_of(session));
        let error = EXECUTE.get()(session, is_prepared);
        MAY_FAIL.set(outer && error == 0);
        error
    }
}

/// Whether this thread's extension of a tablespace to this length fails.
pub(crate) fn is_refused(space: u32, length: i64) -> bool {
    is_volume_full() && FIRST_TABLE_SPACE <= space && SMALL_BYTES_MAX < length && MAY_FAIL.take()
}
