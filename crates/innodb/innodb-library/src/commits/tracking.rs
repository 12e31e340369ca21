//! Follows which tables a statement uses. If it may read past the table handlers, or have an effect that no commit carries, it suspends
//! early release.
//!
//! Source: sql_parse.cc (`mysql_execute_command`), handler.cc (`ha_external_lock`) of MariaDB 10.11 and MySQL 8.4.

use std::cell::Cell;
use std::ffi::{CStr, c_int, c_void};
use std::io;

use early_release::Tables;

use super::dependencies::{self, suspend};
use super::{foreign_keys, groups, obstacles, other_engines, settings};
use crate::patches::Stock;
use crate::thd::{Commands, Session, defers_commit, has_locked_tables};

/// `THD_WAIT_ROW_LOCK`.
const ROW_LOCK_WAIT: c_int = 3;
/// The classes and the methods of the functions for user locks, whose names other sessions see at once.
const USER_LOCK_FUNCTIONS: [[&CStr; 2]; 3] = [
    [c"_ZTV18Item_func_get_lock", c"_ZN18Item_func_get_lock7val_intEv"],
    [
        c"_ZTV22Item_func_release_lock",
        c"_ZN22Item_func_release_lock7val_intEv",
    ],
    [
        c"_ZTV27Item_func_release_all_locks",
        c"_ZN27Item_func_release_all_locks7val_intEv",
    ],
];

/// These reach rows only through the handlers that they lock, and change nothing else that other sessions see.
static TRACKED: Commands = Commands::named(&[
    c"select",
    c"update",
    c"insert",
    c"delete",
    c"begin",
    c"commit",
    c"rollback",
    c"set_option",
    c"insert_select",
    c"replace",
    c"replace_select",
    c"update_multi",
    c"delete_multi",
    c"savepoint",
    c"release_savepoint",
    c"rollback_to_savepoint",
    c"call_procedure",
    c"prepare_sql",
    c"execute_sql",
    c"dealloc_sql",
    c"do",
    c"signal",
    c"resignal",
    c"get_diagnostics",
    c"empty_query",
    c"change_db",
    c"kill",
    c"show_charsets",
    c"show_collations",
    c"show_create_table",
    c"show_databases",
    c"show_engine_status",
    c"show_errors",
    c"show_fields",
    c"show_grants",
    c"show_keys",
    c"show_processlist",
    c"show_status",
    c"show_table_status",
    c"show_tables",
    c"show_variables",
    c"show_warnings",
]);
/// They may begin the next transaction at once.
static TRANSACTION_ENDS: Commands = Commands::named(&[c"begin", c"commit", c"rollback"]);

type Evaluate = unsafe extern "C" fn(*mut c_void) -> i64;

static RUN_EVENT: Stock<unsafe extern "C" fn(*mut c_void, Session, bool) -> bool> = Stock::new();
static USE_LOCK: [Stock<Evaluate>; USER_LOCK_FUNCTIONS.len()] = [const { Stock::new() }; _];

thread_local! {
    /// Whether the client's statement has begun inside a transaction of several statements.
    static IS_IN_BLOCK: Cell<bool> = const { Cell::new(false) };
    /// The tables that this thread has named in its current lock wait.
    static AWAITED: Cell<Option<Tables>> = const { Cell::new(None) };
}

/// What differs between the servers' statements. The functions take this thread's session.
pub struct Dialect {
    /// The server's further statements that can be followed.
    pub tracked: Commands,
    /// Whether a transaction of several statements has begun.
    pub is_in_transaction: unsafe fn(Session) -> bool,
    /// Whether a statement that cannot be followed is DDL.
    pub is_ddl: unsafe fn(Session) -> bool,
}

/// Must run before the server's `main`.
pub fn install() -> io::Result<()> {
    let ours: [Evaluate; _] = [use_lock::<0>, use_lock::<1>, use_lock::<2>];
    // SAFETY: the process has one thread, and the names of the symbols encode these types.
    unsafe {
        for ((stock, [class, method]), ours) in USE_LOCK.iter().zip(USER_LOCK_FUNCTIONS).zip(ours) {
            stock.wrap_method(class, method, ours)?;
        }
        RUN_EVENT.wrap(c"_ZN14Event_job_data7executeEP3THDb", run_event)
    }
}

/// Runs a statement, also within a stored program. `run` learns whether it is DDL, and returns zero for success.
///
/// # Safety
/// The session must be this thread's.
pub unsafe fn execute(dialect: &Dialect, session: Session, run: impl FnOnce(bool) -> c_int) -> c_int {
    let mut error = 0;
    // SAFETY: see above.
    unsafe {
        if !dependencies::is_in_statement() {
            IS_IN_BLOCK.set(defers_commit(session));
            if dependencies::written() != Tables::NONE && !(dialect.is_in_transaction)(session) {
                dependencies::set_written(Tables::NONE);
            }
        }
        let run = || {
            error = run_statement(dialect, session, run);
            error == 0
        };
        dependencies::within_statement(run, obstacles::before_resuming);
    }
    error
}

unsafe fn run_statement(dialect: &Dialect, session: Session, run: impl FnOnce(bool) -> c_int) -> c_int {
    // SAFETY: as for `execute`.
    unsafe {
        let has_locked_tables = has_locked_tables(session);
        if has_locked_tables {
            dependencies::set_written(Tables::ALL);
        }
        let is_tracked = TRACKED.has_statement_of(session) || dialect.tracked.has_statement_of(session);
        if has_locked_tables || !is_tracked {
            suspend();
        }
        let is_ddl = !is_tracked && (dialect.is_ddl)(session);
        if has_locked_tables || is_ddl {
            other_engines::note_use(true);
        }
        let ends_transaction = TRANSACTION_ENDS.has_statement_of(session);
        let error = run(is_ddl);
        if is_ddl {
            foreign_keys::forget();
        }
        if ends_transaction && error == 0 {
            dependencies::set_written(Tables::NONE);
        }
        error
    }
}

/// An event is one statement, like a call of a procedure, because it evaluates expressions between its own statements.
unsafe extern "C" fn run_event(event: *mut c_void, session: Session, drops: bool) -> bool {
    let mut has_failed = false;
    IS_IN_BLOCK.set(false);
    let run = || {
        // SAFETY: the arguments are the server's.
        has_failed = unsafe { RUN_EVENT.get()(event, session, drops) };
        !has_failed
    };
    dependencies::within_statement(run, obstacles::before_resuming);
    has_failed
}

unsafe extern "C" fn use_lock<const FUNCTION: usize>(item: *mut c_void) -> i64 {
    suspend();
    // SAFETY: the argument is the server's.
    unsafe { USE_LOCK[FUNCTION].get()(item) }
}

/// Runs `send`, which gives a replica or another consumer each event as soon as the binlog's sync has returned.
pub fn send_binlog(send: impl FnOnce()) {
    let run = || {
        suspend();
        send();
        true
    };
    dependencies::within_statement(run, || ());
}

/// The statement locks the table of InnoDB with this database and name.
pub fn note_table(names: [&[u8]; 2], may_write: bool) {
    dependencies::note_table(foreign_keys::number_of(names), may_write);
}

/// The statement locks a permanent table of another engine.
pub fn note_other_table(may_write: bool) {
    if may_write {
        suspend();
    }
    if dependencies::is_in_statement() {
        other_engines::note_use(may_write);
    }
}

/// The server's callback before any wait. It asks for an early release, unless the statement's reply would wait for the same commit.
///
/// # Safety
/// A session that waits for a row lock must be this thread's.
pub unsafe extern "C" fn begin_wait(session: Session, kind: c_int) {
    // SAFETY: see above.
    let would_gain = || !IS_IN_BLOCK.get() || unsafe { settings::has_opted_in(session) };
    if kind == ROW_LOCK_WAIT && dependencies::is_in_statement() && !dependencies::is_suspending() && would_gain() {
        let tables = dependencies::written();
        AWAITED.set(Some(tables));
        groups::begin_lock_wait(&tables);
    }
}

/// The server's callback after any wait.
pub extern "C" fn end_wait(_: Session) {
    if let Some(tables) = AWAITED.take() {
        groups::end_lock_wait(&tables);
    }
}
