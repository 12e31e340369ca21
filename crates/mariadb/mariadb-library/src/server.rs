//! MariaDB, as the shared parts of the library see it.
//!
//! Source: mysqld.h, sql_class.h and include/mysql/plugin.h of MariaDB 10.11.

use std::ffi::{c_char, c_int};
use std::io;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, Ordering};

use early_release::Tables;
use innodb_library::server::{self, Names, Scope, Server, Statements, Work};
use innodb_messages::memory::Report;

use crate::session_state::{self, Current};
use crate::symbols::{find, function};
use crate::thd::{Session, THD};
use crate::{audit_plugin, commits, local_sessions, memory, system_variables};

/// `THD_WAIT_SLEEP`, which lets the thread pool run other sessions.
const SLEEPING: c_int = 1;

static STATEMENTS: Statements = Statements {
    // With readers, the library sends the row changes to the binlog all the same.
    maintenance_settings: "SET sql_log_off = 1, sql_log_bin = 0, binlog_annotate_row_events = 0, slow_query_log = 0, \
        sql_mode = 'STRICT_ALL_TABLES', autocommit = 1, tx_read_only = 0, sql_safe_updates = 0, sql_big_selects = 1, \
        sql_select_limit = 100000, max_statement_time = 0, lock_wait_timeout = 10, NAMES utf8mb4",
    sampling_settings: "SET sql_log_off = 1, slow_query_log = 0, sql_select_limit = 100000, max_statement_time = 0, \
        sql_big_selects = 1, NAMES utf8mb4",
    comparison_settings: "SET sql_log_off = 1, slow_query_log = 0, sql_mode = '', time_zone = '+00:00', NAMES utf8mb4, \
        tx_isolation = 'REPEATABLE-READ', system_versioning_asof = DEFAULT, sql_big_selects = 1, \
        sql_select_limit = 18446744073709551615, max_statement_time = 1, lock_wait_timeout = 0",
    further_counters: &[],
};

struct Symbols {
    has_started: &'static AtomicI32,
    is_shutting_down: &'static AtomicBool,
    query_id: &'static AtomicI64,
    /// `LEX_STRING` is laid out like `iovec`.
    statement: unsafe extern "C" fn(Session) -> *const libc::iovec,
    account: [unsafe extern "C" fn(Session, &mut usize) -> *const c_char; 2],
    kill_level: unsafe extern "C" fn(Session) -> c_int,
    begin_wait: unsafe extern "C" fn(Session, c_int),
    end_wait: unsafe extern "C" fn(Session),
}

// SAFETY: the symbols have these types.
static SYMBOLS: LazyLock<Symbols> = LazyLock::new(|| unsafe {
    Symbols {
        has_started: AtomicI32::from_ptr(find(c"mysqld_server_started")),
        is_shutting_down: AtomicBool::from_ptr(find(c"abort_loop")),
        query_id: AtomicI64::from_ptr(find(c"global_query_id")),
        statement: function(c"thd_query_string"),
        account: [function(c"thd_priv_user"), function(c"thd_priv_host")],
        kill_level: function(c"thd_kill_level"),
        begin_wait: function(c"thd_wait_begin"),
        end_wait: function(c"thd_wait_end"),
    }
});

struct MariaDb;

/// Looks up the server's symbols, so that a MariaDB that lacks one is refused at its start.
pub(crate) fn install() {
    LazyLock::force(&SYMBOLS);
    LazyLock::force(&THD);
    server::register(&MariaDb);
}

fn session() -> Option<Session> {
    Some((THD.current)()).filter(|session| !session.is_null())
}

impl Server for MariaDb {
    fn statements(&self) -> &'static Statements {
        &STATEMENTS
    }

    fn has_started(&self) -> bool {
        SYMBOLS.has_started.load(Ordering::Relaxed) != 0
    }

    fn is_shutting_down(&self) -> bool {
        SYMBOLS.is_shutting_down.load(Ordering::Relaxed)
    }

    fn memory(&self) -> io::Result<Report> {
        memory::report()
    }

    fn query_id(&self) -> i64 {
        SYMBOLS.query_id.load(Ordering::Relaxed)
    }

    fn in_local_session(&self, work: Work<'_>) -> io::Result<()> {
        local_sessions::run(work)
    }

    fn session(&self) -> Option<Session> {
        session()
    }

    /// Authentication gives a session the user and the host of an account.
    fn authenticated_user(&self) -> Option<Vec<u8>> {
        let session = session()?;
        let has_account = SYMBOLS.account.iter().any(|part| {
            let mut length = 0;
            // SAFETY: the session is this thread's own.
            unsafe { part(session, &mut length) };
            length != 0
        });
        has_account.then(|| audit_plugin::session_text(c"thd_user_name").into_bytes())
    }

    fn names(&self) -> Names {
        audit_plugin::names()
    }

    fn connection_id(&self) -> Option<u64> {
        // SAFETY: the session is this thread's.
        session().map(|session| unsafe { (THD.id)(session) })
    }

    fn statement(&self) -> Option<(u64, &[u8])> {
        let session = session()?;
        // SAFETY: the session is this thread's, and only its own thread changes its statement.
        unsafe {
            let text = (SYMBOLS.statement)(session)
                .as_ref()
                .filter(|text| !text.iov_base.is_null())?;
            Some((
                (THD.id)(session),
                std::slice::from_raw_parts(text.iov_base.cast(), text.iov_len),
            ))
        }
    }

    fn is_killed(&self) -> bool {
        // SAFETY: the session is this thread's.
        session().is_some_and(|session| unsafe { (SYMBOLS.kill_level)(session) } != 0)
    }

    fn setting(&self, name: &str, scope: Scope) -> Option<Vec<u8>> {
        // SAFETY: the session is this thread's.
        unsafe { system_variables::text(name, session()?.cast(), scope) }
    }

    fn keeps_sessions(&self) -> bool {
        session_state::are_supported()
    }

    fn session_state(&self, is_recalled: bool) -> &'static dyn innodb_session::Server {
        if is_recalled {
            &Current { is_recalled: true }
        } else {
            &Current { is_recalled: false }
        }
    }

    fn linked_tables(&self) -> io::Result<Tables> {
        commits::linked_tables()
    }

    fn while_waiting(&self, wait: &mut dyn FnMut()) {
        let session = (THD.current)();
        // SAFETY: the session is this thread's.
        unsafe { (SYMBOLS.begin_wait)(session, SLEEPING) };
        wait();
        // SAFETY: the same.
        unsafe { (SYMBOLS.end_wait)(session) };
    }
}
