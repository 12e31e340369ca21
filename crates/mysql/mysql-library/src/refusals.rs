//! Statements and settings that would bypass the volume, or write a log that redo cannot follow. No privilege overrides these refusals.

use std::ffi::{CStr, c_int, c_void};
use std::io;

use innodb_library::patches::{Stock, replace_function};

use crate::system_variables::{self, Assignment};
use crate::thd::refuse;

/// InnoDB's settings that become read-only, without their prefix `innodb_`.
const PROTECTED: [&CStr; 10] = [
    c"flush_log_at_trx_commit",
    c"change_buffering",
    c"checksum_algorithm",
    c"log_checksums",
    c"default_row_format",
    c"redo_log_encrypt",
    c"undo_log_encrypt",
    c"redo_log_archive_dirs",
    c"undo_log_truncate",
    // A log that shrinks below its unwritten part deadlocks InnoDB: the log writer waits for a checkpoint, which waits for the log writer.
    c"redo_log_capacity",
];
/// The server's own settings that become read-only. With a binlog, its sync is what makes a commit durable.
const PROTECTED_OF_SERVER: [&CStr; 2] = [c"sync_binlog", c"binlog_error_action"];
/// The scopes of `SET PERSIST` and `SET PERSIST_ONLY`.
const PERSISTENT: [c_int; 2] = [3, 4];

static RESOLVE: Stock<unsafe extern "C" fn(*const Assignment, *mut c_void) -> c_int> = Stock::new();

/// Must run before MySQL's `main`.
pub(crate) fn install() -> io::Result<()> {
    // SAFETY: the process has one thread, and the names of the symbols encode their arguments.
    unsafe {
        RESOLVE.wrap_method(c"_ZTV7set_var", c"_ZN7set_var7resolveEP3THD", resolve)?;
        replace_function(c"_ZN15Innodb_redo_log7executeEv", switch_redo_log as _)
    }
}

/// MySQL resolves all assignments of a statement before it carries out the first.
unsafe extern "C" fn resolve(assignment: *const Assignment, session: *mut c_void) -> c_int {
    // SAFETY: the arguments are MySQL's.
    unsafe {
        if PERSISTENT.contains(&(*assignment).scope) {
            refuse("SET PERSIST; put the setting into mysql.cnf, and run `borealis reload`");
            return -1;
        }
        RESOLVE.get()(assignment, session)
    }
}

/// Returns that it has failed.
extern "C" fn switch_redo_log(_statement: *mut c_void) -> bool {
    refuse("switching the redo log, because the volume makes all pages from it");
    true
}

/// Must run after MySQL's static data is complete, and before it registers InnoDB's settings.
pub(crate) fn protect_settings() {
    PROTECTED.into_iter().for_each(system_variables::protect_of_innodb);
    PROTECTED_OF_SERVER.into_iter().for_each(system_variables::protect);
}
