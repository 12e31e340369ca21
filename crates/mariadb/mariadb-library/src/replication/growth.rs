//! The statements and the tablespaces to which [`growth`] applies.

use std::ffi::c_int;

use innodb_library::{growth, sessions};
use innodb_session::PinReason;

use super::server::EXECUTE;
use crate::thd::{Commands, Session};

/// The system tablespace and the undo tablespaces have lower numbers.
const FIRST_TABLE_SPACE: u32 = 4;

/// The session keeps the format description by which it reads the next such statement.
static BINLOG: Commands = Commands::named(&[c"binlog"]);

/// Runs a client's statement.
pub(super) unsafe fn execute(session: Session, is_prepared: bool) -> c_int {
    // SAFETY: the arguments are MariaDB's, and the session is this thread's.
    unsafe {
        if BINLOG.has_statement_of(session) {
            sessions::pin(PinReason::Setting);
        }
        growth::around(growth::STATEMENTS.has_statement_of(session), || {
            EXECUTE.get()(session, is_prepared)
        })
    }
}

/// Whether this thread's extension of a tablespace to this length fails.
pub(crate) fn is_refused(space: u32, length: i64) -> bool {
    FIRST_TABLE_SPACE <= space && growth::is_refused(length)
}
