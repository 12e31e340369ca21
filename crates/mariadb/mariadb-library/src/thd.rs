//! MariaDB's sessions, whose class is `THD`, and the kinds of their statements.
//!
//! Source: include/mysql/plugin.h and sql_class.h of MariaDB 10.11.

use std::ffi::{CString, c_char, c_uint, c_ulong};
use std::sync::LazyLock;

pub(crate) use innodb_library::thd::{
    Commands, PROBE_MARK, PROBE_WORDS, Session, command_number, defers_commit, probe,
};

use crate::symbols::function;
use crate::system_variables::{Variable, built_in, value};

/// `CF_IMPLICIT_COMMIT_BEGIN`, which all DDL has.
const IMPLICIT_COMMIT: c_uint = 1 << 6;
/// The functions of the server that describe or mark a session.
pub(crate) struct Accessors {
    pub(crate) current: extern "C" fn() -> Session,
    pub(crate) id: unsafe extern "C" fn(Session) -> u64,
    pub(crate) options: unsafe extern "C" fn(Session, u64) -> u64,
    pub(crate) error_number: unsafe extern "C" fn(Session) -> c_uint,
    commits_implicitly: unsafe extern "C" fn(Session, c_uint) -> bool,
    pub(crate) has_temporary_tables: unsafe extern "C" fn(Session) -> bool,
    pub(crate) is_replica: unsafe extern "C" fn(Session) -> bool,
    pub(crate) is_in_total_order: unsafe extern "C" fn(Session) -> bool,
    pub(crate) has_own_write_set: unsafe extern "C" fn(Session) -> bool,
    pub(crate) forbid_parallel_apply: unsafe extern "C" fn(Session),
    is_origin_in_total_order: unsafe extern "C" fn(Session) -> bool,
    applies_write_set: unsafe extern "C" fn(Session) -> bool,
}

// SAFETY: the symbols have these types in mysql/plugin.h, service_wsrep.h, sql_class.h and sql_parse.h.
pub(crate) static THD: LazyLock<Accessors> = LazyLock::new(|| unsafe {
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
    }
});

/// The statements that prepare or end an XA transaction.
pub(crate) static XA_STEPS: Commands = Commands::named(&[c"xa_prepare", c"xa_commit", c"xa_rollback"]);

/// Whether the session's statement begins with an implicit commit.
///
/// # Safety
/// The session must be this thread's.
pub(crate) unsafe fn commits_implicitly(session: Session) -> bool {
    // SAFETY: see above.
    unsafe { (THD.commits_implicitly)(session, IMPLICIT_COMMIT) }
}

/// # Safety
/// The session must be this thread's.
pub(crate) unsafe fn is_in_transaction(session: Session) -> bool {
    static VARIABLE: LazyLock<Variable> = LazyLock::new(|| built_in("in_transaction"));
    // SAFETY: the variable has this type.
    unsafe { *value::<u64>(*VARIABLE, session.cast()) != 0 }
}

/// Whether the session applies what Galera has ordered.
///
/// # Safety
/// The session must be this thread's.
pub(crate) unsafe fn is_galera_applier(session: Session) -> bool {
    // SAFETY: see above.
    unsafe {
        (THD.applies_write_set)(session)
            || ((THD.is_in_total_order)(session) && !(THD.is_origin_in_total_order)(session))
    }
}

/// Sets the error of this thread's statement. The caller must also make it fail.
pub(crate) fn raise(number: c_uint, message: &str) {
    let message = CString::new(message).unwrap_or_default();
    // SAFETY: the symbol has this type in my_sys.h, and the format takes one C string.
    unsafe {
        let raise: unsafe extern "C" fn(c_uint, *const c_char, c_ulong, ...) = function(c"my_printf_error");
        raise(number, c"%s".as_ptr(), 0, message.as_ptr());
    }
}
