//! A backend's connections to the model gateway.
//!
//! Each request has its own connection, so nothing remains in a pooled backend. An interrupt unwinds the stack and closes the
//! connection, which cancels the request.

use std::ffi::c_int;
use std::os::fd::{AsRawFd, BorrowedFd};

use service_messages::{Class, Failure, Interest, SOCKET};

use crate::binding::{self, PgSqlErrorCode, pg_sys};
use crate::server::values::UTF8;
use crate::server::{errors, wait_events};
use crate::session::{early_release, iam};
use crate::sql::functions::require_shared_memory;

/// A connection whose waits can be interrupted. It must be used under a guard.
pub type Connection = service_messages::Connection<fn(BorrowedFd<'_>, Interest) -> Result<(), Failure>>;

/// Connects through the socket in the instance's folder.
pub fn connect() -> Connection {
    require_shared_memory();
    early_release::suspend();
    let socket = iam::socket().with_file_name(SOCKET);
    Connection::open(&socket, wait).unwrap_or_else(|failure| raise(failure))
}

/// Ends the statement. No code is of class 08 or 40, for which drivers reconnect or repeat a transaction.
pub fn raise(failure: Failure) -> ! {
    let code = match failure.class {
        Class::NotFound => PgSqlErrorCode::ERRCODE_UNDEFINED_OBJECT,
        Class::InvalidInput => PgSqlErrorCode::ERRCODE_INVALID_PARAMETER_VALUE,
        Class::Unsupported => PgSqlErrorCode::ERRCODE_WRONG_OBJECT_TYPE,
        Class::Denied => PgSqlErrorCode::ERRCODE_INSUFFICIENT_PRIVILEGE,
        Class::Unavailable | Class::Timeout => PgSqlErrorCode::ERRCODE_EXTERNAL_ROUTINE_INVOCATION_EXCEPTION,
        Class::Throttled => PgSqlErrorCode::ERRCODE_CONFIGURATION_LIMIT_EXCEEDED,
        Class::TooLarge => PgSqlErrorCode::ERRCODE_PROGRAM_LIMIT_EXCEEDED,
        Class::InvalidResponse | Class::Failed => PgSqlErrorCode::ERRCODE_EXTERNAL_ROUTINE_EXCEPTION,
        Class::Cancelled => PgSqlErrorCode::ERRCODE_QUERY_CANCELED,
    };
    errors::raise(
        code,
        printable(&failure.message),
        &printable(&failure.hint.unwrap_or_default()),
    )
}

/// A message may quote a service, and must be valid in the database's encoding.
fn printable(text: &str) -> String {
    // SAFETY: it reads a variable of this process.
    let is_utf8 = unsafe { pg_sys::GetDatabaseEncoding() } == UTF8;
    text.replace(|character: char| !is_utf8 && !character.is_ascii(), "?")
}

fn wait(socket: BorrowedFd<'_>, interest: Interest) -> Result<(), Failure> {
    let ready = match interest {
        Interest::Read => pg_sys::WL_SOCKET_READABLE,
        Interest::Write => pg_sys::WL_SOCKET_WRITEABLE,
    };
    let events = (ready | pg_sys::WL_LATCH_SET | pg_sys::WL_EXIT_ON_PM_DEATH) as c_int;
    binding::check_for_interrupts();
    // SAFETY: the socket is open, and the latch is this process's own.
    unsafe {
        pg_sys::WaitLatchOrSocket(
            pg_sys::MyLatch,
            events,
            socket.as_raw_fd(),
            -1,
            wait_events::MODEL_GATEWAY.number(),
        );
        pg_sys::ResetLatch(pg_sys::MyLatch);
    }
    binding::check_for_interrupts();
    Ok(())
}
