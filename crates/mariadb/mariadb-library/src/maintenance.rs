//! Runs the instance's statements with all privileges and without an account, through the SQL service that MariaDB offers to plugins.
//!
//! Invariant: no local session runs while MariaDB shuts down its storage engines. MariaDB does not wait for local sessions, but it first
//! announces the shutdown, after which no session begins, and then closes its listening socket, which waits for the current ones.
//!
//! Source: include/mysql/service_sql.h of MariaDB 10.11.

use std::cell::Cell;
use std::ffi::{CStr, c_char, c_int, c_uint, c_ulong, c_void};
use std::io::{self, Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::sync::atomic::{AtomicI32, AtomicU64, Ordering};
use std::sync::{PoisonError, RwLock, RwLockReadGuard};

use mariadb_messages::maintenance::{FAILURE, FIRST_REQUEST, INIT_FILE, SEPARATOR, SUCCESS};

use crate::audit;
use crate::calls;
use crate::patches::Stock;
use crate::symbols::find;

static REQUESTS_COUNT: AtomicU64 = AtomicU64::new(0);
/// Held for reading by each thread of the library that is inside MariaDB.
static IN_USE: RwLock<()> = RwLock::new(());
/// The socket on which MariaDB listens for clients.
static SERVER_SOCKET: AtomicI32 = AtomicI32::new(c_int::MIN);
static CREATE_SESSION: Stock<unsafe extern "C" fn(*mut c_void, u64, bool)> = Stock::new();
static SESSIONS_COUNT: AtomicU64 = AtomicU64::new(0);

thread_local! {
    /// The connection ID of the local session that this thread is opening.
    static OPENING_ID: Cell<Option<u64>> = const { Cell::new(None) };
}

/// The fields of a row. A null value is the text `NULL`.
pub(crate) type Row = Vec<String>;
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
pub(crate) struct LocalSession<'a>(&'a SqlService, Connection);

impl LocalSession<'_> {
    pub(crate) fn query(&self, statement: impl AsRef<[u8]>) -> io::Result<Vec<Row>> {
        // SAFETY: the value exists only while its connection is open, and cannot leave its thread.
        unsafe { query(self.0, self.1, statement.as_ref()) }
    }

    /// The number of the last statement's error, or 0.
    pub(crate) fn error_number(&self) -> c_uint {
        // SAFETY: as above.
        unsafe { (self.0.errno)(self.1) }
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

/// Answers one request on each connection. It needs a thread that is not MariaDB's.
pub(crate) fn serve(listener: &UnixListener, before_request: fn()) {
    let answer = |stream| {
        before_request();
        answer(stream)
    };
    local_requests::blocking::serve(listener, answer, |error| {
        calls::complain(format_args!("a maintenance request was not answered: {error}"))
    });
}

/// Runs the request that the instance has left in its folder. It needs a thread that is not MariaDB's.
pub(crate) fn run_first_request(folder: &Path) {
    if let Err(error) = std::fs::read(folder.join(FIRST_REQUEST)).and_then(|request| run(&request)) {
        calls::complain(format_args!(
            "the administrator's account or a built-in object was not checked: {error}"
        ));
    }
    // Both files contain the administrator's password.
    for path in [FIRST_REQUEST, INIT_FILE].map(|name| folder.join(name)) {
        if let Err(error) = std::fs::remove_file(&path)
            && error.kind() != io::ErrorKind::NotFound
        {
            calls::complain(format_args!("{} was not removed: {error}", path.display()));
        }
    }
}

/// Counts a change of a system table that a reader has applied, because a request on the writer may have made it.
pub(crate) fn note_replicated_request() {
    REQUESTS_COUNT.fetch_add(1, Ordering::SeqCst);
}

/// How many requests have been carried out.
pub(crate) fn requests_count() -> u64 {
    REQUESTS_COUNT.load(Ordering::SeqCst)
}

fn answer(mut stream: UnixStream) -> io::Result<()> {
    let mut request = Vec::new();
    stream.read_to_end(&mut request)?;
    let reply = match run(&request) {
        Ok(rows) => format!("{rows}{SUCCESS}"),
        Err(error) => format!("{error}{FAILURE}"),
    };
    REQUESTS_COUNT.fetch_add(1, Ordering::SeqCst);
    stream.write_all(reply.as_bytes())
}

/// Returns a line for each row, with tabs between its fields.
fn run(request: &[u8]) -> io::Result<String> {
    let rows = rows(request.split(|byte| char::from(*byte) == SEPARATOR))?;
    Ok(rows.iter().map(|row| row.join("\t") + "\n").collect())
}

/// Whether MariaDB has started, and is not stopping.
pub(crate) fn is_open() -> bool {
    // SAFETY: the symbols have these types in mysqld.h.
    unsafe {
        find::<c_int>(c"mysqld_server_started").read_volatile() != 0 && !find::<bool>(c"abort_loop").read_volatile()
    }
}

/// Delays a shutdown for as long as the result lives. Fails unless MariaDB is open.
pub(crate) fn keep_open() -> io::Result<RwLockReadGuard<'static, ()>> {
    let guard = IN_USE.read().unwrap_or_else(PoisonError::into_inner);
    is_open()
        .then_some(guard)
        .ok_or_else(|| io::Error::other("MariaDB is starting or stopping"))
}

/// Names the socket that MariaDB closes when it shuts down.
pub(crate) fn stop_with(socket: c_int) {
    SERVER_SOCKET.store(socket, Ordering::Relaxed);
}

/// Waits for the clients and the local sessions if MariaDB is about to close that socket.
pub(crate) fn before_close(handle: c_int, drain_clients: fn()) {
    if handle == SERVER_SOCKET.load(Ordering::Relaxed) && !is_open() {
        SERVER_SOCKET.store(c_int::MIN, Ordering::Relaxed);
        drain_clients();
        drop(IN_USE.write());
    }
}

/// Runs statements in one session, up to the first error. It needs a thread that is not MariaDB's.
pub(crate) fn rows<'a>(statements: impl IntoIterator<Item = &'a [u8]>) -> io::Result<Vec<Row>> {
    in_session(|session| {
        statements.into_iter().try_fold(Vec::new(), |mut rows, statement| {
            rows.extend(session.query(statement)?);
            Ok(rows)
        })
    })
}

/// Opens a local session for some work. It needs a thread that is not MariaDB's.
pub(crate) fn in_session<T>(work: impl FnOnce(&LocalSession<'_>) -> io::Result<T>) -> io::Result<T> {
    audit::IS_INTERNAL.set(true);
    let _open = keep_open()?;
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
            work(&LocalSession(service, connection))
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
