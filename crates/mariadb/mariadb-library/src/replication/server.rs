//! The functions of the server that the hooks of all roles wrap or call.

use std::ffi::{CString, c_char, c_int, c_uint, c_ulong};
use std::io;

use crate::patches::Stock;
use crate::symbols::function;
use crate::tables::Handler;
use crate::thd::Session;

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

/// A name as SQL, in any `sql_mode`.
pub(super) fn identifier(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

/// Sets the error of this thread's statement. The caller must also make it fail.
pub(super) fn refuse(message: &str) {
    raise(PREVENTED, message);
}

/// The same with another error number.
pub(super) fn raise(number: c_uint, message: &str) {
    let message = CString::new(message).unwrap_or_default();
    // SAFETY: the symbol has this type in my_sys.h, and the format takes one C string.
    unsafe {
        let raise: unsafe extern "C" fn(c_uint, *const c_char, c_ulong, ...) = function(c"my_printf_error");
        raise(number, c"%s".as_ptr(), 0, message.as_ptr());
    }
}
