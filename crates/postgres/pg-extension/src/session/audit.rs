//! Reports logins, refusals and pgaudit's messages to the instance process, which writes the audit log.
//!
//! A login has succeeded when its transaction commits, because PostgreSQL checks the role and the database after the authentication.
//! With login event triggers, their transaction has to commit as well. Any fatal error before that is a refusal.
//!
//! Invariant: a message counts as pgaudit's by the C function that raised it, which SQL cannot choose, and never by its text.
//!
//! Source: postinit.c (`InitPostgres`), hba.c (`hba_authname`) of PostgreSQL 15, pgaudit.c of pgaudit 1.7.

use std::cell::Cell;
use std::ffi::{c_char, c_int};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::AtomicU64;

use audit_report::{Event, NAME_BYTES_MAX, RECORD_BYTES_MAX, Report};
use rustix::net::SocketAddrAny;

use crate::binding::PgSqlErrorCode::{ERRCODE_ADMIN_SHUTDOWN, ERRCODE_CANNOT_CONNECT_NOW};
use crate::binding::pg_sys::{self, ErrorData, XactEvent};
use crate::configuration::settings;
use crate::server::process_local::ProcessLocal;
use crate::server::{c_string, errors};
use crate::version::login::triggers;

/// How far the login of this process's client is.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Begun,
    Authenticated,
    InTriggers,
    Reported,
}

/// The instance's socket, and the count of lost reports that all processes of the server share.
static CHANNEL: OnceLock<(PathBuf, &AtomicU64)> = OnceLock::new();

static STAGE: ProcessLocal<Cell<Stage>> = ProcessLocal(Cell::new(Stage::Begun));
static METHOD: ProcessLocal<Cell<&'static str>> = ProcessLocal(Cell::new(""));

/// Runs in the postmaster. The count has its own mapping, because a process can be refused before it may use PostgreSQL's shared memory.
pub fn install() {
    let (rights, flags) = (
        libc::PROT_READ | libc::PROT_WRITE,
        libc::MAP_SHARED | libc::MAP_ANONYMOUS,
    );
    // SAFETY: a new mapping is aligned and zeroed, and this one is never removed.
    let lost_count = unsafe {
        let address = libc::mmap(std::ptr::null_mut(), size_of::<AtomicU64>(), rights, flags, -1, 0);
        if address == libc::MAP_FAILED {
            errors::die(
                format!("cannot map shared memory: {}", std::io::Error::last_os_error()),
                "",
            );
        }
        AtomicU64::from_ptr(address.cast())
    };
    let broker = Path::new(settings::broker_socket());
    CHANNEL.get_or_init(|| {
        (
            broker.parent().unwrap_or(broker).with_file_name(audit_report::SOCKET),
            lost_count,
        )
    });
}

/// A pooled backend begins the login of another client.
pub fn begin_login() {
    STAGE.set(Stage::Begun);
    METHOD.set("");
}

/// The client is authenticated by this method of `pg_hba.conf`.
///
/// # Safety
/// `method` must be a value of `UserAuth`.
pub unsafe fn note_configured_method(method: pg_sys::UserAuth::Type) {
    // SAFETY: the function returns a static name from a table that has every method.
    note_method(c_string::text(unsafe { pg_sys::hba_authname(method) }));
}

/// The client is authenticated by a method of this library.
pub fn note_method(name: &'static str) {
    METHOD.set(name);
}

/// A new client has passed the authentication.
pub fn note_authenticated() {
    STAGE.set(Stage::Authenticated);
}

/// Reports the login when its transaction commits.
pub fn on_transaction_event(event: XactEvent::Type) {
    match STAGE.get() {
        _ if event != XactEvent::XACT_EVENT_COMMIT => {}
        Stage::Authenticated if triggers::will_run() => STAGE.set(Stage::InTriggers),
        Stage::Authenticated | Stage::InTriggers => report_login(None),
        Stage::Begun | Stage::Reported => {}
    }
}

/// Reports the end of the login.
pub fn report_login(refusal: Option<String>) {
    STAGE.set(Stage::Reported);
    let method = METHOD.get().to_owned();
    send(Event::Login { method, refusal });
}

/// Reports a fatal error during a login, unless it only says that the server is starting or stopping: the proxy then tries again.
///
/// # Safety
/// `message` must be one that PostgreSQL is reporting.
pub unsafe fn report_if_refusal(message: &ErrorData) {
    let is_transient = [ERRCODE_CANNOT_CONNECT_NOW, ERRCODE_ADMIN_SHUTDOWN]
        .map(|code| code as c_int)
        .contains(&message.sqlerrcode);
    // SAFETY: a plain variable of this process. A message's texts are null or C strings.
    unsafe {
        let is_in_login = !pg_sys::MyProcPort.is_null() && STAGE.get() != Stage::Reported;
        if is_in_login && message.elevel == pg_sys::FATAL as c_int && !is_transient {
            // The detail is left out, because it quotes the line of `pg_hba.conf`, which may have an LDAP password.
            report_login(Some(text(message.message, NAME_BYTES_MAX)));
        }
    }
}

/// Reports a message of pgaudit.
///
/// # Safety
/// `message` must be one that PostgreSQL is reporting.
pub unsafe fn report_if_statement(message: &ErrorData) {
    if c_string::text(message.funcname) == "log_audit_event" && c_string::text(message.filename) == "pgaudit.c" {
        // SAFETY: a message's texts are null or C strings.
        send(Event::Pgaudit(unsafe { text(message.message, RECORD_BYTES_MAX) }));
    }
}

fn send(event: Event) {
    let Some((socket, lost_count)) = CHANNEL.get() else {
        return;
    };
    // SAFETY: this process's own `Port`, which a background worker lacks. Its names are null or C strings, and its address has the
    // length that stands beside it.
    let session = unsafe {
        pg_sys::MyProcPort.as_ref().map(|port| {
            let address = SocketAddrAny::read((&raw const port.raddr.addr).cast(), port.raddr.salen);
            let client = SocketAddr::try_from(address).map_or("local".to_owned(), |address| address.ip().to_string());
            [
                text(port.user_name, NAME_BYTES_MAX),
                text(port.database_name, NAME_BYTES_MAX),
                client,
            ]
        })
    };
    let [user, database, client] = session.unwrap_or_default();
    Report {
        user,
        database,
        client,
        event,
    }
    .send(socket, lost_count);
}

/// # Safety
/// `pointer` must be null or a C string.
unsafe fn text(pointer: *const c_char, bytes_max: usize) -> String {
    // SAFETY: see above.
    String::from_utf8_lossy(unsafe { c_string::prefix(pointer, bytes_max) }).into_owned()
}
