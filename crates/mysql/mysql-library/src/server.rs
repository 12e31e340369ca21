//! MySQL, as the shared parts of the library see it.

use std::ffi::c_uint;
use std::io;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU32, Ordering};

use early_release::Tables;
use innodb_library::audit;
use innodb_library::server::{self, Names, Scope, Server, Statements, Work};
use innodb_library::symbols::{find, function};
use innodb_messages::memory::Report;
use innodb_page::PAGE_BYTES;

use crate::logins::HAS_LOGGED_IN;
use crate::session_state::{self, Current};
use crate::thd::{self, Session, THD, name, session};
use crate::{commits, local_sessions, system_variables};

static STATEMENTS: Statements = Statements {
    // With readers, the library sends the statements to the binlog all the same.
    maintenance_settings: "SET sql_log_off = 1, sql_log_bin = 0, long_query_time = 31536000, sql_mode = 'STRICT_ALL_TABLES', \
        autocommit = 1, transaction_read_only = 0, sql_safe_updates = 0, sql_big_selects = 1, sql_select_limit = 100000, \
        max_execution_time = 0, lock_wait_timeout = 10, information_schema_stats_expiry = 0, NAMES utf8mb4",
    sampling_settings: "SET sql_log_off = 1, long_query_time = 31536000, sql_select_limit = 100000, max_execution_time = 0, \
        sql_big_selects = 1, NAMES utf8mb4",
    comparison_settings: "SET sql_log_off = 1, long_query_time = 31536000, sql_mode = '', time_zone = '+00:00', NAMES utf8mb4, \
        transaction_isolation = 'REPEATABLE-READ', sql_big_selects = 1, sql_select_limit = 18446744073709551615, \
        show_gipk_in_create_table_and_information_schema = 1, max_execution_time = 1000, lock_wait_timeout = 1",
    further_counters: &[
        "SELECT IF(name = 'lock_deadlocks', 'Innodb_deadlocks', 'Innodb_history_list_length'), count \
        FROM information_schema.innodb_metrics WHERE name IN ('lock_deadlocks', 'trx_rseg_history_len') \
        UNION ALL SELECT 'Local_sessions', 1",
    ],
};

struct Symbols {
    has_started: extern "C" fn() -> c_uint,
    is_shutting_down: &'static AtomicBool,
    query_id: &'static AtomicI64,
    connections_count: &'static AtomicU32,
    pool_bytes: &'static AtomicI64,
    /// Counts the pages with data, the free ones and the dirty ones.
    count_pages: extern "C" fn(&mut usize, &mut usize, &mut usize),
}

// SAFETY: the symbols have these types.
static SYMBOLS: LazyLock<Symbols> = LazyLock::new(|| unsafe {
    Symbols {
        has_started: function(c"_Z31srv_session_server_is_availablev"),
        is_shutting_down: AtomicBool::from_ptr(find(c"connection_events_loop_aborted_flag")),
        query_id: AtomicI64::from_ptr(find(c"atomic_global_query_id")),
        connections_count: AtomicU32::from_ptr(find(c"_ZN26Connection_handler_manager16connection_countE")),
        pool_bytes: AtomicI64::from_ptr(find(c"srv_buf_pool_curr_size")),
        count_pages: function(c"_Z22buf_get_total_list_lenPmS_S_"),
    }
});

struct MySql;

/// Looks up the server's symbols, so that a build that lacks one is refused at its start.
pub(crate) fn install() {
    LazyLock::force(&SYMBOLS);
    LazyLock::force(&THD);
    server::register(&MySql);
}

impl Server for MySql {
    fn statements(&self) -> &'static Statements {
        &STATEMENTS
    }

    fn has_started(&self) -> bool {
        (SYMBOLS.has_started)() != 0
    }

    fn is_shutting_down(&self) -> bool {
        SYMBOLS.is_shutting_down.load(Ordering::Relaxed)
    }

    fn memory(&self) -> io::Result<Report> {
        let (mut data_pages, mut free_pages) = (0, 0);
        (SYMBOLS.count_pages)(&mut data_pages, &mut free_pages, &mut 0);
        Ok(Report {
            total_pages: (SYMBOLS.pool_bytes.load(Ordering::Relaxed) / PAGE_BYTES as i64) as u32,
            data_pages: data_pages as u32,
            free_pages: free_pages as u32,
            sessions: SYMBOLS
                .connections_count
                .load(Ordering::Relaxed)
                .saturating_sub(local_sessions::count()),
            ..Report::default()
        })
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

    fn authenticated_user(&self) -> Option<Vec<u8>> {
        let has_account = !name(c"priv_user").is_empty() || !name(c"priv_host").is_empty();
        (HAS_LOGGED_IN.get() && has_account).then(|| name(c"user").to_vec())
    }

    fn names(&self) -> Names {
        let [user, client, database] = [name(c"user"), name(c"ip"), thd::database()].map(audit::name);
        Names { user, client, database }
    }

    fn connection_id(&self) -> Option<u64> {
        // SAFETY: the session is this thread's.
        session().map(|session| unsafe { (THD.id)(session) })
    }

    fn statement(&self) -> Option<(u64, &[u8])> {
        let session = session()?;
        // SAFETY: the session is this thread's, and only its own thread changes its statement.
        let (id, text) = unsafe { ((THD.id)(session), (THD.statement)(session).bytes()) };
        (!text.is_empty()).then_some((id, text))
    }

    fn is_killed(&self) -> bool {
        // SAFETY: the session is this thread's.
        session().is_some_and(|session| unsafe { (THD.killed)(session) } != 0)
    }

    fn setting(&self, name: &str, scope: Scope) -> Option<Vec<u8>> {
        system_variables::text(name, scope)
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
}
