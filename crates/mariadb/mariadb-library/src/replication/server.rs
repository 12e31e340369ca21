//! The functions of the server that the hooks of both roles wrap or call.

use std::ffi::{CStr, CString, c_char, c_int, c_uint, c_ulong, c_void};
use std::io;
use std::sync::{LazyLock, OnceLock};

use super::tables::Handler;
use crate::patches::wrap_function;
use crate::restrictions::session::command_number;
use crate::symbols::function;

/// `ER_OPTION_PREVENTS_STATEMENT`, which `read_only` also raises.
const PREVENTED: c_uint = 1290;

/// A `THD`.
pub(super) type Session = *mut c_void;
type Execute = unsafe extern "C" fn(Session, bool) -> c_int;
type Lock = unsafe extern "C" fn(*const Handler, Session, c_int) -> c_int;

/// The originals of the wrapped functions.
pub(super) struct Stock {
    /// Runs one statement, also within a stored program.
    pub(super) execute: Execute,
    /// Tells a table's engine that a statement begins or ends to use it.
    pub(super) lock: Lock,
}

static STOCK: OnceLock<Stock> = OnceLock::new();
// SAFETY: the symbol has this type in mysql/plugin.h.
static COMMAND: LazyLock<unsafe extern "C" fn(Session) -> c_int> =
    LazyLock::new(|| unsafe { function(c"thd_sql_command") });

/// Kinds of statements, which are named as in `SHOW STATUS LIKE 'Com%'`.
pub(super) struct Commands(&'static [&'static CStr], OnceLock<Vec<c_int>>);

impl Commands {
    pub(super) const fn named(names: &'static [&'static CStr]) -> Commands {
        Commands(names, OnceLock::new())
    }

    /// Whether the session's statement is one of them.
    ///
    /// # Safety
    /// The session must be this thread's.
    pub(super) unsafe fn has_statement_of(&self, session: Session) -> bool {
        let numbers = self
            .1
            .get_or_init(|| self.0.iter().map(|name| command_number(name)).collect());
        // SAFETY: see above.
        numbers.contains(&unsafe { COMMAND(session) })
    }
}

/// Must run before MariaDB's `main`.
pub(super) fn wrap(execute: Execute, lock: Lock) -> io::Result<()> {
    // SAFETY: the process has one thread, and the names of the symbols encode these types.
    let stock = unsafe {
        Stock {
            execute: wrap_function(c"_Z21mysql_execute_commandP3THDb", execute)?,
            lock: wrap_function(c"_ZN7handler16ha_external_lockEP3THDi", lock)?,
        }
    };
    STOCK.get_or_init(|| stock);
    Ok(())
}

pub(super) fn stock() -> &'static Stock {
    STOCK.get().expect("the hooks are installed before the server runs")
}

/// Sets the error of this thread's statement. The caller must also make it fail.
pub(super) fn refuse(message: &str) {
    let message = CString::new(message).unwrap_or_default();
    // SAFETY: the symbol has this type in my_sys.h, and the format takes one C string.
    unsafe {
        let raise: unsafe extern "C" fn(c_uint, *const c_char, c_ulong, ...) = function(c"my_printf_error");
        raise(PREVENTED, c"%s".as_ptr(), 0, message.as_ptr());
    }
}
