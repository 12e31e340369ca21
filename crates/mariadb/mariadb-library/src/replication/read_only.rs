//! Keeps a session that has begun on a reader or at a read-only endpoint from writing on the writer.

use std::ffi::c_int;

use innodb_library::read_only::REFUSAL;

use super::definitions::is_ddl;
use super::growth;
use super::server::{LOCK, TABLE_IS_READ_ONLY, refuse};
use crate::sessions::is_read_only;
use crate::tables::{self, Handler, Kind};
use crate::thd::{Commands, Session, is_in_transaction};

/// `read_only` does not prevent these.
pub(super) static REFUSED: Commands = Commands::named(&[
    c"binlog",
    c"change_master",
    c"reset",
    c"start_slave",
    c"start_all_slaves",
    c"stop_slave",
    c"stop_all_slaves",
    c"xa_prepare",
]);
/// Outside a transaction, these end one that another session has prepared.
static XA_ENDS: Commands = Commands::named(&[c"xa_commit", c"xa_rollback"]);
static PURGE: Commands = Commands::named(&[c"purge", c"purge_before_date"]);

pub(super) unsafe extern "C" fn execute(session: Session, is_prepared: bool) -> c_int {
    // SAFETY: the arguments are MariaDB's, and the session is this thread's.
    unsafe {
        let may_write = || {
            is_ddl(session)
                || REFUSED.has_statement_of(session)
                || PURGE.has_statement_of(session)
                || (XA_ENDS.has_statement_of(session) && !is_in_transaction(session))
        };
        if is_read_only() && may_write() {
            refuse(REFUSAL);
            return 1;
        }
        growth::execute(session, is_prepared)
    }
}

pub(super) unsafe extern "C" fn lock(handler: *const Handler, session: Session, mode: c_int) -> c_int {
    // SAFETY: the arguments are MariaDB's.
    unsafe {
        if mode == libc::F_WRLCK && is_read_only() && tables::kind(handler, session) != Kind::Local {
            refuse(REFUSAL);
            return TABLE_IS_READ_ONLY;
        }
        LOCK.get()(handler, session, mode)
    }
}
