//! Charges storage reads and redo log to the statement whose thread performs them.
//!
//! Read-ahead and the periodic log flush run on InnoDB's own threads, which have no statement.

use std::ffi::{c_ulong, c_void};
use std::mem::transmute;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{LazyLock, Mutex};

use load_sample::{Dialect, QueryCounts, QueryTable, Statement};

use crate::instance::locked;
use crate::symbols::find;

/// The work since the previous sample.
pub(crate) static QUERIES: QueryTable = QueryTable::empty();
/// The IDs of the connections that are waiting for a page.
pub(crate) static READING: Mutex<Vec<u64>> = Mutex::new(Vec::new());

/// MariaDB's `THD`.
type Session = *mut c_void;
type CurrentSession = unsafe extern "C" fn() -> Session;
type ConnectionId = unsafe extern "C" fn(Session) -> c_ulong;
type QueryString = unsafe extern "C" fn(Session) -> *const LexString;

#[repr(C)]
struct LexString {
    start: *const u8,
    length: usize,
}

struct Server {
    current_session: CurrentSession,
    connection_id: ConnectionId,
    query_string: QueryString,
    query_id: &'static AtomicI64,
}

static SERVER: LazyLock<Server> = LazyLock::new(|| {
    // SAFETY: the symbols have these types in mysqld.h and sql_class.h of MariaDB 10.11.
    unsafe {
        Server {
            current_session: transmute::<*mut c_void, CurrentSession>(find(c"_current_thd")),
            connection_id: transmute::<*mut c_void, ConnectionId>(find(c"thd_get_thread_id")),
            query_string: transmute::<*mut c_void, QueryString>(find(c"thd_query_string")),
            query_id: AtomicI64::from_ptr(find(c"global_query_id")),
        }
    }
});

/// Looks up the server's symbols, so that a MariaDB that lacks one is refused at its start.
pub(crate) fn install() {
    LazyLock::force(&SERVER);
}

/// A counter that each command of a client and each local statement increments.
pub(crate) fn query_id() -> i64 {
    SERVER.query_id.load(Ordering::Relaxed)
}

/// Shows that this thread's connection waits for pages, until it is dropped.
pub(crate) struct StorageRead(u64);

impl StorageRead {
    /// Counts the pages. The result is `None` if this thread runs no statement.
    pub(crate) fn begin(reads: u64) -> Option<StorageRead> {
        let connection = charge(QueryCounts {
            reads,
            ..QueryCounts::ZERO
        })?;
        locked(&READING).push(connection);
        Some(StorageRead(connection))
    }
}

impl Drop for StorageRead {
    fn drop(&mut self) {
        locked(&READING).retain(|connection| *connection != self.0);
    }
}

/// Counts redo log that this thread has written.
pub(crate) fn note_log(wal_bytes: u64) {
    charge(QueryCounts {
        wal_bytes,
        ..QueryCounts::ZERO
    });
}

/// Returns the ID of the connection that was charged.
fn charge(counts: QueryCounts) -> Option<u64> {
    let mut statement = Statement::none(Dialect::Mariadb);
    // SAFETY: the session is this thread's, and only its own thread changes its statement.
    let connection = unsafe {
        let session = std::ptr::NonNull::new((SERVER.current_session)())?.as_ptr();
        let text = (SERVER.query_string)(session)
            .as_ref()
            .filter(|text| !text.start.is_null())?;
        statement.set(std::slice::from_raw_parts(text.start, text.length));
        (SERVER.connection_id)(session)
    };
    QUERIES.charge(&mut statement, counts);
    Some(connection)
}
