//! Local sessions, through the SQL service that MariaDB offers to plugins.
//!
//! Source: include/mysql/service_sql.h of MariaDB 10.11.

use std::cell::Cell;
use std::ffi::{CStr, c_char, c_int, c_uint, c_ulong, c_void};
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};

use innodb_library::server::{LocalSession, Row, Work};

use crate::calls;
use crate::patches::Stock;
use crate::symbols::find;

static CREATE_SESSION: Stock<unsafe extern "C" fn(*mut c_void, u64, bool)> = Stock::new();
static SESSIONS_COUNT: AtomicU64 = AtomicU64::new(0);

thread_local! {
    /// The connection ID of the local session that this thread is opening.
    static OPENING_ID: Cell<Option<u64>> = const { Cell::new(None) };
}

type Connection = *mut c_void;
type ResultSet = *mut c_void;

/// The beginning of `sql_service_st`.
#[repr(C)]
struct SqlService {
    init: unsafe extern "C" fn(Connection) -> Connection,
    connect_local: unsafe extern "C" fn(Connection) -> Connection,
    _connect: usize,
    errno: unsafe extern "C" fn(Connection) -> c_uint,
    error: unsafe extern "C" fn(Connection) -> *const c_char,
    query: unsafe extern "C" fn(Connection, *const u8, c_ulong) -> c_int,
    _row_counts: [usize; 2],
    store_result: unsafe extern "C" fn(Connection) -> ResultSet,
    free_result: unsafe extern "C" fn(ResultSet),
    fetch_row: unsafe extern "C" fn(ResultSet) -> *const *const c_char,
    close: unsafe extern "C" fn(Connection),
    _options_lengths_and_character_set: [usize; 3],
    fields_count: unsafe extern "C" fn(ResultSet) -> c_uint,
}

/// An open local session of this thread.
struct Open<'a>(&'a SqlService, Connection);

impl LocalSession for Open<'_> {
    fn run(&self, statement: &[u8]) -> io::Result<Vec<Row>> {
        // SAFETY: the value exists only while its connection is open, and cannot leave its thread.
        unsafe { query(self.0, self.1, statement) }
    }

    fn error_number(&self) -> c_uint {
        // SAFETY: as above.
        unsafe { (self.0.errno)(self.1) }
    }

    fn is_in_transaction(&self) -> bool {
        self.run(b"SELECT @@in_transaction").is_ok_and(|rows| rows == [["1"]])
    }
}

/// Must run before MariaDB's `main`.
pub(crate) fn install() {
    // SAFETY: the process has one thread, and the name of the symbol encodes its type.
    if let Err(error) = unsafe { CREATE_SESSION.wrap(c"_ZN3THDC1Eyb", create_session) } {
        calls::end(format_args!("local sessions cannot get connection IDs: {error}"));
    }
}

/// MariaDB gives all local sessions the ID 0. Their temporary tables would get the same names, and Galera would confuse their statements.
unsafe extern "C" fn create_session(session: *mut c_void, id: u64, is_applier: bool) {
    // SAFETY: the arguments are MariaDB's, and the ID is unused.
    unsafe { CREATE_SESSION.get()(session, OPENING_ID.take().unwrap_or(id), is_applier) }
}

pub(crate) fn run(work: Work<'_>) -> io::Result<()> {
    // SAFETY: the symbols have these types in my_pthread.h and service_sql.h. This thread is registered with MariaDB for
    // as long as its connection is open.
    unsafe {
        let enter = std::mem::transmute::<*mut c_void, extern "C" fn() -> c_char>(find(c"my_thread_init"));
        let leave = std::mem::transmute::<*mut c_void, extern "C" fn()>(find(c"my_thread_end"));
        let service = &*find::<SqlService>(c"sql_service_handler");
        if enter() != 0 {
            return Err(io::ErrorKind::OutOfMemory.into());
        }
        let connection = (service.init)(std::ptr::null_mut());
        // The IDs of clients use only the low 32 bits, and the binlog stores only those.
        OPENING_ID.set(Some((SESSIONS_COUNT.fetch_add(1, Ordering::Relaxed) + 1) << 32));
        let outcome = if connection.is_null() || (service.connect_local)(connection).is_null() {
            Err(io::Error::other("MariaDB opens no local session"))
        } else {
            work(&Open(service, connection))
        };
        (service.close)(connection);
        leave();
        outcome
    }
}

/// Runs one statement.
///
/// # Safety
/// `connection` must be open, and belong to this thread.
unsafe fn query(service: &SqlService, connection: Connection, statement: &[u8]) -> io::Result<Vec<Row>> {
    // SAFETY: these are the calls of MariaDB's C client. A row has one pointer for each field, to a C string or null, and lives until
    // its result is freed.
    unsafe {
        let text = |field: &*const c_char| {
            if field.is_null() {
                "NULL".into()
            } else {
                CStr::from_ptr(*field).to_string_lossy().into_owned()
            }
        };
        // The parser reads one byte beyond the statement.
        let terminated = [statement, b"\0"].concat();
        if (service.query)(connection, terminated.as_ptr(), statement.len() as c_ulong) != 0 {
            return Err(io::Error::other(text(&(service.error)(connection))));
        }
        let (result, mut rows) = ((service.store_result)(connection), Vec::new());
        if result.is_null() {
            return Ok(rows);
        }
        loop {
            let row = (service.fetch_row)(result);
            if row.is_null() {
                break;
            }
            let fields = std::slice::from_raw_parts(row, (service.fields_count)(result) as usize);
            rows.push(fields.iter().map(text).collect());
        }
        (service.free_result)(result);
        Ok(rows)
    }
}
