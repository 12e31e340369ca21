//! Follows which tables a statement uses. If it may read past the table handlers, or have an effect that no commit carries, it suspends
//! early release.
//!
//! Source: sql_parse.cc (`mysql_execute_command`), handler.cc (`ha_external_lock`) of MariaDB 10.11.

use std::cell::Cell;
use std::ffi::{c_char, c_int, c_void};
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

use early_release::Tables;
use innodb_messages::Role;

use super::dependencies::{self, suspend};
use super::syncs::{self, StockSyncs};
use super::{foreign_keys, obstacles, settings};
use crate::patches::Stock;
use crate::symbols::try_find;
use crate::tables::{self, Handler, Kind};
use crate::thd::{Commands, Session, THD, XA_STEPS, commits_implicitly, defers_commit, is_in_transaction};

/// `OPTION_TABLE_LOCK`. After `LOCK TABLES`, statements do not lock their tables again.
const HAS_LOCKED_TABLES: u64 = 1 << 21;
/// `THD_WAIT_ROW_LOCK`.
const ROW_LOCK_WAIT: c_int = 3;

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
    c"compound_sql",
    c"prepare_sql",
    c"execute_sql",
    c"execute_immediate",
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
    c"show_slave_status",
    c"show_status",
    c"show_table_status",
    c"show_tables",
    c"show_variables",
    c"show_warnings",
]);
/// They may begin the next transaction at once.
static TRANSACTION_ENDS: Commands = Commands::named(&[c"begin", c"commit", c"rollback"]);

static EXECUTE: Stock<unsafe extern "C" fn(Session, bool) -> c_int> = Stock::new();
static RUN_EVENT: Stock<unsafe extern "C" fn(*mut c_void, Session, bool) -> bool> = Stock::new();
static SEND_BINLOG: Stock<unsafe extern "C" fn(Session, *mut c_char, u64, u16)> = Stock::new();
static LOCK: Stock<unsafe extern "C" fn(*const Handler, Session, c_int) -> c_int> = Stock::new();
/// With readers, every DDL statement ends with a sync of the binlog.
static IS_DDL_LOGGED: AtomicBool = AtomicBool::new(false);

thread_local! {
    /// Whether the client's statement has begun inside a transaction of several statements.
    static IS_IN_BLOCK: Cell<bool> = const { Cell::new(false) };
    /// The tables that this thread has named in its current lock wait.
    static AWAITED: Cell<Option<Tables>> = const { Cell::new(None) };
}

/// The beginning of `scheduler_functions`.
#[repr(C)]
struct Scheduler {
    threads_and_connections_count: [usize; 2],
    max_connections: *mut c_void,
    init_and_add_connection: [usize; 2],
    begin_wait: Option<unsafe extern "C" fn(Session, c_int)>,
    end_wait: Option<unsafe extern "C" fn(Session)>,
}

/// Must run before MariaDB's `main`.
pub(super) fn install(role: Role) -> io::Result<()> {
    IS_DDL_LOGGED.store(role == Role::WriterWithReaders, Ordering::Relaxed);
    // SAFETY: the process has one thread, and the names of the symbols encode these types.
    unsafe {
        EXECUTE.wrap(c"_Z21mysql_execute_commandP3THDb", execute)?;
        RUN_EVENT.wrap(c"_ZN14Event_job_data7executeEP3THDb", run_event)?;
        SEND_BINLOG.wrap(c"_Z17mysql_binlog_sendP3THDPcyt", send_binlog)?;
        LOCK.wrap(c"_ZN7handler16ha_external_lockEP3THDi", lock)
    }
}

/// Has the server report lock waits, and returns whether it will. A thread pool has its own callbacks. Without these reports, no commit
/// is released early.
///
/// # Safety
/// The server must have read its options, and have no sessions yet.
pub(super) unsafe fn watch_lock_waits() -> io::Result<bool> {
    // SAFETY: see above. The variable points to a static structure of this type.
    let scheduler = unsafe { &mut **try_find::<*mut Scheduler>(c"thread_scheduler")? };
    let is_free = scheduler.max_connections == try_find(c"max_connections")? && scheduler.begin_wait.is_none();
    if is_free {
        scheduler.begin_wait = Some(begin_wait);
        scheduler.end_wait = Some(end_wait);
    }
    Ok(is_free)
}

unsafe extern "C" fn execute(session: Session, is_prepared: bool) -> c_int {
    let mut error = 0;
    // SAFETY: the arguments are MariaDB's, and the session is this thread's.
    unsafe {
        if !dependencies::is_in_statement() {
            IS_IN_BLOCK.set(defers_commit(session));
            if dependencies::written() != Tables::NONE && !is_in_transaction(session) {
                dependencies::set_written(Tables::NONE);
            }
        }
        let run = || {
            error = run_statement(session, is_prepared);
            error == 0
        };
        dependencies::within_statement(run, || obstacles::before_resuming(session));
    }
    error
}

unsafe fn run_statement(session: Session, is_prepared: bool) -> c_int {
    // SAFETY: as for `execute`.
    unsafe {
        let has_locked_tables = (THD.options)(session, HAS_LOCKED_TABLES) != 0;
        if has_locked_tables {
            dependencies::set_written(Tables::ALL);
        }
        let is_tracked = TRACKED.has_statement_of(session);
        if has_locked_tables || !is_tracked {
            suspend();
        }
        let is_ddl = !is_tracked && commits_implicitly(session);
        let relies_on_innodb = XA_STEPS.has_statement_of(session) || (is_ddl && !IS_DDL_LOGGED.load(Ordering::Relaxed));
        let _stock = relies_on_innodb.then(StockSyncs::begin);
        let ends_transaction = TRANSACTION_ENDS.has_statement_of(session);
        let error = EXECUTE.get()(session, is_prepared);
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
    // SAFETY: the arguments are MariaDB's, and the session is this thread's.
    unsafe {
        let run = || {
            has_failed = RUN_EVENT.get()(event, session, drops);
            !has_failed
        };
        dependencies::within_statement(run, || obstacles::before_resuming(session));
    }
    has_failed
}

/// A replica or another consumer gets each event as soon as the binlog's sync has returned.
unsafe extern "C" fn send_binlog(session: Session, file: *mut c_char, position: u64, flags: u16) {
    let run = || {
        suspend();
        // SAFETY: the arguments are MariaDB's.
        unsafe { SEND_BINLOG.get()(session, file, position, flags) };
        true
    };
    dependencies::within_statement(run, || ());
}

/// A statement locks its tables, and those of its triggers and functions, before it reads any.
unsafe extern "C" fn lock(handler: *const Handler, session: Session, mode: c_int) -> c_int {
    // SAFETY: the arguments are MariaDB's.
    unsafe {
        let may_write = mode == libc::F_WRLCK;
        match (mode != libc::F_UNLCK).then(|| tables::kind(handler, session)) {
            Some(Kind::Transactional | Kind::Registry) => {
                dependencies::note_table(foreign_keys::number_of(tables::names(handler, session)), may_write)
            }
            Some(Kind::System | Kind::WriterOnly) if may_write => suspend(),
            _ => {}
        }
        LOCK.get()(handler, session, mode)
    }
}

/// Asks for an early release, unless the statement's reply would wait for the same commit.
unsafe extern "C" fn begin_wait(session: Session, kind: c_int) {
    // SAFETY: a session reports its own lock waits.
    let would_gain = || !IS_IN_BLOCK.get() || unsafe { settings::has_opted_in(session) };
    if kind == ROW_LOCK_WAIT && dependencies::is_in_statement() && !dependencies::is_suspending() && would_gain() {
        let tables = dependencies::written();
        AWAITED.set(Some(tables));
        syncs::begin_lock_wait(&tables);
    }
}

unsafe extern "C" fn end_wait(_: Session) {
    if let Some(tables) = AWAITED.take() {
        syncs::end_lock_wait(&tables);
    }
}
