//! The functions of the server that the hooks of all roles wrap or call.

use std::ffi::{c_int, c_uint};
use std::io;

use innodb_library::replication::comparison::Message;

use crate::patches::Stock;
use crate::restrictions::session::statement_of;
use crate::tables::Handler;
use crate::thd::{Commands, Session, raise};

/// `ER_OPTION_PREVENTS_STATEMENT`, which `read_only` also raises.
const PREVENTED: c_uint = 1290;
/// `HA_ERR_TABLE_READONLY`.
pub(super) const TABLE_IS_READ_ONLY: c_int = 165;

pub(super) type Execute = unsafe extern "C" fn(Session, bool) -> c_int;
type Lock = unsafe extern "C" fn(*const Handler, Session, c_int) -> c_int;

/// Runs one statement, also within a stored program.
pub(super) static EXECUTE: Stock<Execute> = Stock::new();
/// Tells a table's engine that a statement begins or ends to use it.
pub(super) static LOCK: Stock<Lock> = Stock::new();

/// Must run before MariaDB's `main`.
pub(super) fn wrap(execute: Execute, lock: Lock) -> io::Result<()> {
    // SAFETY: the process has one thread, and the names of the symbols encode these types.
    unsafe {
        EXECUTE.wrap(c"_Z21mysql_execute_commandP3THDb", execute)?;
        LOCK.wrap(c"_ZN7handler16ha_external_lockEP3THDi", lock)
    }
}

/// Sets the error of this thread's statement. The caller must also make it fail.
pub(super) fn refuse(message: &str) {
    raise(PREVENTED, message);
}

/// The message of the comparison that a session's statement carries.
///
/// # Safety
/// The session must be this thread's.
pub(super) unsafe fn message_of(session: Session) -> Option<Message> {
    static DO: Commands = Commands::named(&[c"do"]);
    // SAFETY: see above.
    Message::of(unsafe { DO.has_statement_of(session).then(|| statement_of(session))? }.as_bytes())
}
