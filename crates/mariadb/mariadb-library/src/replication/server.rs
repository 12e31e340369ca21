//! The functions of the server that the hooks of all roles wrap or call.

use std::ffi::{CStr, CString, c_char, c_int, c_uint, c_ulong, c_void};
use std::io;
use std::sync::{LazyLock, OnceLock};

use crate::patches::Stock;
use crate::restrictions::session::command_number;
use crate::symbols::function;
use crate::system_variables::{Variable, built_in, value};
use crate::tables::Handler;

/// `ER_OPTION_PREVENTS_STATEMENT`, which `read_only` also raises.
const PREVENTED: c_uint = 1290;
/// `HA_ERR_TABLE_READONLY`.
pub(super) const TABLE_IS_READ_ONLY: c_int = 165;

/// A `THD`.
pub(super) type Session = *mut c_void;
pub(super) type Execute = unsafe extern "C" fn(Session, bool) -> c_int;
type Lock = unsafe extern "C" fn(*const Handler, Session, c_int) -> c_int;

/// The functions of the server that describe or mark a session.
pub(super) struct Accessors {
    pub(super) current: extern "C" fn() -> Session,
    pub(super) id: unsafe extern "C" fn(Session) -> u64,
    pub(super) options: unsafe extern "C" fn(Session, u64) -> u64,
    pub(super) error_number: unsafe extern "C" fn(Session) -> c_uint,
    pub(super) commits_implicitly: unsafe extern "C" fn(Session, c_uint) -> bool,
    pub(super) has_temporary_tables: unsafe extern "C" fn(Session) -> bool,
    pub(super) is_replica: unsafe extern "C" fn(Session) -> bool,
    pub(super) is_in_total_order: unsafe extern "C" fn(Session) -> bool,
    pub(super) has_own_write_set: unsafe extern "C" fn(Session) -> bool,
    pub(super) forbid_parallel_apply: unsafe extern "C" fn(Session),
    is_origin_in_total_order: unsafe extern "C" fn(Session) -> bool,
    applies_write_set: unsafe extern "C" fn(Session) -> bool,
    command: unsafe extern "C" fn(Session) -> c_int,
}

// SAFETY: the symbols have these types in mysql/plugin.h, service_wsrep.h, sql_class.h and sql_parse.h.
pub(super) static THD: LazyLock<Accessors> = LazyLock::new(|| unsafe {
    Accessors {
        current: function(c"_current_thd"),
        id: function(c"thd_get_thread_id"),
        options: function(c"thd_test_options"),
        error_number: function(c"thd_get_error_number"),
        commits_implicitly: function(c"_Z27stmt_causes_implicit_commitP3THDj"),
        has_temporary_tables: function(c"_ZN3THD24has_thd_temporary_tablesEv"),
        is_replica: function(c"thd_is_slave"),
        is_in_total_order: function(c"wsrep_thd_is_toi"),
        has_own_write_set: function(c"wsrep_thd_is_local_transaction"),
        forbid_parallel_apply: function(c"wsrep_thd_set_PA_unsafe"),
        is_origin_in_total_order: function(c"wsrep_thd_is_local_toi"),
        applies_write_set: function(c"wsrep_thd_is_applying"),
        command: function(c"thd_sql_command"),
    }
});
/// Runs one statement, also within a stored program.
pub(super) static EXECUTE: Stock<Execute> = Stock::new();
/// Tells a table's engine that a statement begins or ends to use it.
pub(super) static LOCK: Stock<Lock> = Stock::new();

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
        numbers.contains(&unsafe { (THD.command)(session) })
    }
}

/// Must run before MariaDB's `main`.
pub(super) fn wrap(execute: Execute, lock: Lock) -> io::Result<()> {
    // SAFETY: the process has one thread, and the names of the symbols encode these types.
    unsafe {
        EXECUTE.wrap(c"_Z21mysql_execute_commandP3THDb", execute)?;
        LOCK.wrap(c"_ZN7handler16ha_external_lockEP3THDi", lock)
    }
}

/// Whether the session applies what Galera has ordered.
///
/// # Safety
/// The session must be this thread's.
pub(super) unsafe fn is_galera_applier(session: Session) -> bool {
    // SAFETY: see above.
    unsafe {
        (THD.applies_write_set)(session)
            || ((THD.is_in_total_order)(session) && !(THD.is_origin_in_total_order)(session))
    }
}

/// # Safety
/// The session must be this thread's.
pub(super) unsafe fn is_in_transaction(session: Session) -> bool {
    static VARIABLE: LazyLock<Variable> = LazyLock::new(|| built_in("in_transaction"));
    // SAFETY: the variable has this type.
    unsafe { *value::<u64>(*VARIABLE, session.cast()) != 0 }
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
