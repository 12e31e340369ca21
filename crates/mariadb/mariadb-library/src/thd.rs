//! MariaDB's sessions, whose class is `THD`, and the kinds of their statements.
//!
//! Source: include/mysql/plugin.h, sql_class.h and mysqld.cc (`com_status_vars`) of MariaDB 10.11.

use std::ffi::{CStr, c_char, c_int, c_uint, c_ulong, c_void};
use std::sync::{LazyLock, OnceLock};

use crate::symbols::{find, function};
use crate::system_variables::{Variable, built_in, value};

/// `OPTION_NOT_AUTOCOMMIT` and `OPTION_BEGIN`.
const DEFERRED_COMMIT: u64 = 1 << 19 | 1 << 20;
/// `CF_IMPLICIT_COMMIT_BEGIN`, which all DDL has.
const IMPLICIT_COMMIT: c_uint = 1 << 6;
/// More words than a `THD` has.
pub(crate) const PROBE_WORDS: usize = 16 << 10;
/// Each word of a probe is this plus its index.
pub(crate) const PROBE_MARK: u64 = 0x5a5a << 48;

/// A `THD`.
pub(crate) type Session = *mut c_void;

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
    command: unsafe extern "C" fn(Session) -> c_int,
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
        command: function(c"thd_sql_command"),
    }
});

/// The statements that prepare or end an XA transaction.
pub(crate) static XA_STEPS: Commands = Commands::named(&[c"xa_prepare", c"xa_commit", c"xa_rollback"]);

/// `SHOW_VAR`. In `com_status_vars`, the value is the offset of a counter.
#[repr(C)]
struct Counter {
    name: *const c_char,
    offset: usize,
    kind: c_int,
}

/// Kinds of statements, which are named as in `SHOW STATUS LIKE 'Com%'`.
pub(crate) struct Commands(&'static [&'static CStr], OnceLock<Vec<c_int>>);

impl Commands {
    pub(crate) const fn named(names: &'static [&'static CStr]) -> Commands {
        Commands(names, OnceLock::new())
    }

    /// Whether the session's statement is one of them.
    ///
    /// # Safety
    /// The session must be this thread's.
    pub(crate) unsafe fn has_statement_of(&self, session: Session) -> bool {
        let numbers = self
            .1
            .get_or_init(|| self.0.iter().map(|name| command_number(name)).collect());
        // SAFETY: see above.
        numbers.contains(&unsafe { (THD.command)(session) })
    }
}

/// The `enum_sql_command` of a kind of statement, which is named as in `SHOW STATUS LIKE 'Com%'`.
pub(crate) fn command_number(kind: &CStr) -> c_int {
    let first = find::<Counter>(c"com_status_vars");
    // SAFETY: the list ends with an entry without a name.
    let offset = |kind: &CStr| unsafe {
        let mut counters = (0..)
            .map(|index| &*first.add(index))
            .take_while(|counter| !counter.name.is_null());
        counters
            .find(|counter| CStr::from_ptr(counter.name) == kind)
            .expect("MariaDB counts these statements")
            .offset
    };
    // The counters are an array that the command indexes, and `SELECT` is command 0.
    ((offset(kind) - offset(c"select")) / size_of::<c_ulong>()) as c_int
}

/// Whether the session is in a transaction block or has autocommit off.
///
/// # Safety
/// The session must be this thread's.
pub(crate) unsafe fn defers_commit(session: Session) -> bool {
    // SAFETY: see above.
    unsafe { (THD.options)(session, DEFERRED_COMMIT) != 0 }
}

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

/// Finds a field whose place differs between builds. `getter` gets a fake session, and returns the value that it has read from it.
/// The result is the index of that word.
pub(crate) fn probe(getter: impl FnOnce(Session) -> u64) -> Option<usize> {
    let mut words = Vec::from_iter((0..PROBE_WORDS as u64).map(|index| PROBE_MARK + index));
    let index = getter(words.as_mut_ptr().cast()).checked_sub(PROBE_MARK)?;
    usize::try_from(index).ok().filter(|index| *index < PROBE_WORDS)
}
