//! The statements and the tablespaces to which [`growth`] applies.

use std::ffi::c_int;

use innodb_library::growth;

use super::server::EXECUTE;
use crate::thd::Session;

/// The system tablespace and the undo tablespaces have lower numbers.
const FIRST_TABLE_SPACE: u32 = 4;

/// Runs a client's statement.
pub(super) unsafe fn execute(session: Session, is_prepared: bool) -> c_int {
    // SAFETY: the arguments are MariaDB's, and the session is this thread's.
    unsafe {
        growth::around(growth::STATEMENTS.has_statement_of(session), || {
            EXECUTE.get()(session, is_prepared)
        })
    }
}

/// Whether this thread's extension of a tablespace to this length fails.
pub(crate) fn is_refused(space: u32, length: i64) -> bool {
    FIRST_TABLE_SPACE <= space && growth::is_refused(length)
}
