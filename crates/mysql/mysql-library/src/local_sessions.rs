//! Local sessions, through the services for sessions and commands that MySQL offers to plugins.

use std::cell::Cell;
use std::ffi::{CStr, c_char, c_int, c_uint, c_void};
use std::io;
use std::ptr::{null, null_mut};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU32, Ordering};

use innodb_library::server::{LocalSession, Row, Work};
use innodb_library::symbols::{find, function};
use innodb_library::thd::command_number;
use innodb_messages::maintenance::MYSQL_USER;

use crate::thd::{Context, Session, THD, Text};

/// `COM_QUERY`.
const QUERY: c_int = 3;
/// Asks for the values of columns as text.
const AS_TEXT: c_int = 1;
/// `CLIENT_MULTI_RESULTS`, without which no procedure can be called.
const CAPABILITIES: u64 = 1 << 17;
/// Among the flags of a kind of statement, the one without which a local session cannot run it.
const ALLOWED_IN_PLUGIN: c_uint = 1 << 16;
const UTF8: &CStr = c"my_charset_utf8mb4_bin";

type Handle = *mut c_void;

/// The arguments of a query. Those of other commands take more room.
#[repr(C)]
struct Command {
    text: *const u8,
    length: c_uint,
    rest: [usize; 8],
}

/// What the server calls with the results of a command, in the order of its interface. Each gets the [`Reply`] first.
#[repr(C)]
struct Callbacks {
    metadata: [extern "C" fn() -> c_int; 3],
    begin_row: extern "C" fn(&mut Reply) -> c_int,
    end_and_abort_row: [extern "C" fn() -> c_int; 2],
    capabilities: extern "C" fn() -> u64,
    null: extern "C" fn(&mut Reply) -> c_int,
    integer: extern "C" fn(&mut Reply, i64) -> c_int,
    big_integer: extern "C" fn(&mut Reply, i64, c_uint) -> c_int,
    decimal: unsafe extern "C" fn(&mut Reply, *const c_void) -> c_int,
    double: extern "C" fn(&mut Reply, f64) -> c_int,
    /// Dates and times come only from expressions, and Borealis's statements make text of those.
    times: [extern "C" fn(&mut Reply) -> c_int; 3],
    text: unsafe extern "C" fn(&mut Reply, *const u8, usize) -> c_int,
    success: extern "C" fn() -> c_int,
    error: unsafe extern "C" fn(&mut Reply, c_uint, *const c_char),
    shutdown: extern "C" fn() -> c_int,
    is_alive: extern "C" fn() -> bool,
}

static CALLBACKS: Callbacks = Callbacks {
    metadata: [proceed; 3],
    begin_row,
    end_and_abort_row: [proceed; 2],
    capabilities,
    null: add_null,
    integer: add_integer,
    big_integer: add_big_integer,
    decimal: add_decimal,
    double: add_double,
    times: [refuse_time; 3],
    text: add_text,
    success: proceed,
    error: note_error,
    shutdown: proceed,
    is_alive,
};

struct Service {
    enter: unsafe extern "C" fn(*const c_void) -> c_int,
    leave: unsafe extern "C" fn(),
    open: unsafe extern "C" fn(*const c_void, *mut c_void, bool) -> Handle,
    close: unsafe extern "C" fn(Handle) -> c_int,
    session: unsafe extern "C" fn(Handle) -> Session,
    context: unsafe extern "C" fn(Session, &mut Context) -> bool,
    grant_all: unsafe extern "C" fn(Context, *const c_char, *const c_char),
    set_user: unsafe extern "C" fn(Context, *const u8, usize),
    /// The cache of `caching_sha2_password` forgets a changed password only if the session is audited.
    audit: unsafe extern "C" fn(Session),
    print_decimal: unsafe extern "C" fn(*const c_void, *mut u8, &mut c_int, c_int, c_int) -> c_int,
    run: unsafe extern "C" fn(Handle, c_int, &Command, *const c_void, &Callbacks, c_int, &mut Reply) -> c_int,
}

// SAFETY: the names of the symbols encode their arguments.
static SERVICE: LazyLock<Service> = LazyLock::new(|| unsafe {
    Service {
        enter: function(c"_Z23srv_session_init_threadPKv"),
        leave: function(c"_Z25srv_session_deinit_threadv"),
        open: function(c"_Z25srv_session_open_internalPFvPvjPKcES_b"),
        close: function(c"_Z17srv_session_closeP11Srv_session"),
        session: function(c"_Z24srv_session_info_get_thdP11Srv_session"),
        context: function(c"_Z24thd_get_security_contextP3THDPP16Security_context"),
        grant_all: function(c"_ZN16Security_context11skip_grantsEPKcS1_"),
        set_user: function(c"_ZN16Security_context11assign_userEPKcm"),
        audit: function(c"_Z27mysql_audit_enable_auditingP3THD"),
        print_decimal: function(c"_Z14decimal2stringPK9decimal_tPcPiii"),
        run: function(c"_Z27command_service_run_commandP11Srv_session19enum_server_commandPK8COM_DATAPK12CHARSET_INFOPK22st_command_service_cbs17cs_text_or_binaryPv"),
    }
});
static OPEN_COUNT: AtomicU32 = AtomicU32::new(0);

#[derive(Default)]
struct Reply {
    rows: Vec<Row>,
    error: Option<(c_uint, String)>,
}

struct Open {
    handle: Handle,
    error_number: Cell<u32>,
}

/// Looks up the server's symbols.
pub(crate) fn install() {
    LazyLock::force(&SERVICE);
}

/// Lets local sessions reload the certificate. MySQL must have set the flags of its statements, and have no session yet.
pub(crate) fn allow_statements() {
    // SAFETY: the symbol is an array with a number for each kind of statement.
    unsafe {
        *find::<c_uint>(c"sql_command_flags").add(command_number(c"alter_instance") as usize) |= ALLOWED_IN_PLUGIN
    }
}

/// How many of the server's connections are local sessions. None of them needs a free place below `max_connections`.
pub(crate) fn count() -> u32 {
    OPEN_COUNT.load(Ordering::Relaxed)
}

pub(crate) fn run(work: Work<'_>) -> io::Result<()> {
    let user = std::ffi::CString::new(MYSQL_USER)?;
    // SAFETY: this thread is registered with MySQL for as long as its session is open. The plugin's address serves only as a key.
    unsafe {
        if (SERVICE.enter)((&raw const CALLBACKS).cast()) != 0 {
            return Err(io::ErrorKind::OutOfMemory.into());
        }
        OPEN_COUNT.fetch_add(1, Ordering::Relaxed);
        let (handle, mut context) = ((SERVICE.open)(null(), null_mut(), true), null_mut());
        let outcome = if handle.is_null() || (SERVICE.context)((SERVICE.session)(handle), &mut context) {
            Err(io::Error::other("MySQL opens no local session"))
        } else {
            (SERVICE.grant_all)(context, user.as_ptr(), c"localhost".as_ptr());
            (SERVICE.set_user)(context, MYSQL_USER.as_ptr(), MYSQL_USER.len());
            (SERVICE.audit)((SERVICE.session)(handle));
            work(&Open {
                handle,
                error_number: Cell::new(0),
            })
        };
        if !handle.is_null() {
            (SERVICE.close)(handle);
        }
        OPEN_COUNT.fetch_sub(1, Ordering::Relaxed);
        (SERVICE.leave)();
        outcome
    }
}

impl LocalSession for Open {
    fn run(&self, statement: &[u8]) -> io::Result<Vec<Row>> {
        let length = statement.len().try_into().map_err(io::Error::other)?;
        let (command, mut reply) = (
            Command {
                text: statement.as_ptr(),
                length,
                rest: [0; 8],
            },
            Reply::default(),
        );
        // SAFETY: the value exists only while its session is open, and cannot leave its thread.
        let failed = unsafe {
            (SERVICE.run)(
                self.handle,
                QUERY,
                &command,
                find(UTF8),
                &CALLBACKS,
                AS_TEXT,
                &mut reply,
            )
        };
        self.error_number
            .set(reply.error.as_ref().map_or(0, |(number, _)| *number));
        match reply.error {
            Some((_, message)) => Err(io::Error::other(message)),
            None if failed != 0 => Err(io::Error::other("MySQL has ended the local session")),
            None => Ok(reply.rows),
        }
    }

    fn error_number(&self) -> u32 {
        self.error_number.get()
    }

    fn is_in_transaction(&self) -> bool {
        // SAFETY: the session is open, and only this thread uses it.
        unsafe { (THD.is_in_transaction)((SERVICE.session)(self.handle)) }
    }
}

impl Reply {
    fn add(&mut self, field: String) -> c_int {
        self.rows.last_mut().map_or(1, |row| {
            row.push(field);
            0
        })
    }
}

extern "C" fn proceed() -> c_int {
    0
}

extern "C" fn refuse_time(reply: &mut Reply) -> c_int {
    reply.error = Some((0, "a local session returns dates and times only as text".to_owned()));
    1
}

extern "C" fn is_alive() -> bool {
    true
}

extern "C" fn capabilities() -> u64 {
    CAPABILITIES
}

extern "C" fn begin_row(reply: &mut Reply) -> c_int {
    reply.rows.push(Row::new());
    0
}

extern "C" fn add_null(reply: &mut Reply) -> c_int {
    reply.add("NULL".to_owned())
}

extern "C" fn add_integer(reply: &mut Reply, number: i64) -> c_int {
    reply.add(number.to_string())
}

extern "C" fn add_big_integer(reply: &mut Reply, number: i64, is_unsigned: c_uint) -> c_int {
    reply.add(if is_unsigned == 0 {
        number.to_string()
    } else {
        number.cast_unsigned().to_string()
    })
}

unsafe extern "C" fn add_decimal(reply: &mut Reply, number: *const c_void) -> c_int {
    let mut digits = [0; 128];
    let mut length = digits.len() as c_int;
    // SAFETY: MySQL lends the number, and the function is told the room, which suffices for any.
    let failed = unsafe { (SERVICE.print_decimal)(number, digits.as_mut_ptr(), &mut length, 0, 0) };
    failed | reply.add(String::from_utf8_lossy(&digits[..length as usize]).into_owned())
}

extern "C" fn add_double(reply: &mut Reply, number: f64) -> c_int {
    reply.add(format!("{number:e}"))
}

unsafe extern "C" fn add_text(reply: &mut Reply, start: *const u8, length: usize) -> c_int {
    // SAFETY: MySQL lends so many bytes.
    reply.add(String::from_utf8_lossy(unsafe { Text(start, length).bytes() }).into_owned())
}

unsafe extern "C" fn note_error(reply: &mut Reply, number: c_uint, message: *const c_char) {
    // SAFETY: MySQL passes a C string.
    reply.error = Some((
        number,
        unsafe { CStr::from_ptr(message) }.to_string_lossy().into_owned(),
    ));
}
