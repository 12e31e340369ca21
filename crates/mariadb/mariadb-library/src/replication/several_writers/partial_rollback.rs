//! Keeps the rows of a failed statement, or of a rollback to a savepoint, out of the write set.
//!
//! Without a binlog, the server collects a transaction's events in the binlog cache, but does not register that cache as a
//! participant. A failed statement then removes only its last event, and a connection's first savepoint has no position.
//!
//! Source: log.cc (`wsrep_thd_binlog_stmt_rollback`, `wsrep_register_binlog_handler`) of MariaDB 10.11.

use std::cell::Cell;
use std::ffi::{c_int, c_void};
use std::io;
use std::ptr::NonNull;
use std::sync::LazyLock;

use crate::calls;
use crate::patches::Stock;
use crate::replication::unrepeatable;
use crate::symbols::function;
use crate::thd::{Session, is_galera_applier};

/// A value of `cache_type`.
const WRITE_CACHE: c_int = 2;

/// An `IO_CACHE`.
type Cache = NonNull<c_void>;
type Step = unsafe extern "C" fn(Session) -> bool;

struct CacheFunctions {
    create: unsafe extern "C" fn(Session) -> usize,
    of: unsafe extern "C" fn(Session, bool) -> Option<Cache>,
    length: unsafe extern "C" fn(Cache) -> u64,
    reopen_at: unsafe extern "C" fn(Cache, c_int, u64, bool, bool) -> bool,
}

// SAFETY: the symbols have these types in sql_class.h, log.h and my_sys.h.
static CACHE: LazyLock<CacheFunctions> = LazyLock::new(|| unsafe {
    CacheFunctions {
        create: function(c"_ZN3THD21binlog_setup_trx_dataEv"),
        of: function(c"_Z15wsrep_get_cacheP3THDb"),
        length: function(c"my_b_safe_tell"),
        reopen_at: function(c"reinit_io_cache"),
    }
});
static MAP_TABLES: Stock<Step> = Stock::new();
static COMMIT: Stock<Step> = Stock::new();
static ROLL_BACK: Stock<Step> = Stock::new();
static SET_SAVEPOINT: Stock<unsafe extern "C" fn(Session, usize) -> c_int> = Stock::new();
static WRITE_EVENT: Stock<unsafe extern "C" fn(usize, usize, usize) -> bool> = Stock::new();

thread_local! {
    static OMITS_EVENT: Cell<bool> = const { Cell::new(false) };
    /// The session whose statement has written events, and the length of its cache before the first one.
    static START: Cell<Option<(Session, u64)>> = const { Cell::new(None) };
}

pub(super) fn install() -> io::Result<()> {
    // SAFETY: this runs before `main`, and the names of the symbols encode these types.
    unsafe {
        MAP_TABLES.wrap(c"_ZN3THD23binlog_write_table_mapsEv", map_tables)?;
        COMMIT.wrap(c"_Z17trans_commit_stmtP3THD", commit_statement)?;
        ROLL_BACK.wrap(c"_Z19trans_rollback_stmtP3THD", roll_back_statement)?;
        WRITE_EVENT.wrap(c"_ZN13MYSQL_BIN_LOG5writeEP9Log_eventPc", write_event)?;
        SET_SAVEPOINT.wrap(c"_Z12ha_savepointP3THDP12st_savepoint", set_savepoint)
    }
}

/// Precedes the first row event of a statement.
unsafe extern "C" fn map_tables(session: Session) -> bool {
    // SAFETY: the argument is MariaDB's, and the cache is this session's.
    unsafe {
        START.set(Some((session, take_start(session).unwrap_or_else(|| length(session)))));
        MAP_TABLES.get()(session)
    }
}

unsafe extern "C" fn commit_statement(session: Session) -> bool {
    take_start(session);
    // SAFETY: the argument is MariaDB's.
    unsafe { COMMIT.get()(session) }
}

unsafe extern "C" fn roll_back_statement(session: Session) -> bool {
    // SAFETY: the argument is MariaDB's, and the cache is this session's.
    unsafe {
        let has_failed = ROLL_BACK.get()(session);
        // An unrepeatable transaction needs a write set, at which the other writers leave.
        if let Some(start) = take_start(session)
            && unrepeatable::reason().is_none()
            && let Some(cache) = (CACHE.of)(session, true)
            && start < (CACHE.length)(cache)
            && (CACHE.reopen_at)(cache, WRITE_CACHE, start, false, false)
        {
            calls::end("the rows of a failed statement cannot be removed from its write set");
        }
        has_failed
    }
}

/// A rollback to a savepoint that precedes all rows may empty the cache. That savepoint stays valid only if its position is zero.
unsafe extern "C" fn set_savepoint(session: Session, savepoint: usize) -> c_int {
    // SAFETY: the arguments are MariaDB's. A session that has a cache keeps it.
    unsafe {
        if !is_galera_applier(session) {
            (CACHE.create)(session);
            OMITS_EVENT.set(length(session) == 0);
        }
        let error = SET_SAVEPOINT.get()(session, savepoint);
        OMITS_EVENT.set(false);
        error
    }
}

unsafe extern "C" fn write_event(log: usize, event: usize, annotates: usize) -> bool {
    // SAFETY: the arguments are MariaDB's.
    !OMITS_EVENT.get() && unsafe { WRITE_EVENT.get()(log, event, annotates) }
}

unsafe fn length(session: Session) -> u64 {
    // SAFETY: the session is this thread's.
    unsafe { (CACHE.of)(session, true).map_or(0, |cache| (CACHE.length)(cache)) }
}

/// A statement may open a local session, which runs on the same thread.
fn take_start(session: Session) -> Option<u64> {
    START.get().filter(|(owner, _)| *owner == session)?;
    START.take().map(|(_, start)| start)
}
