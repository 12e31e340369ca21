//! Follows the login of a remote client: refuses it without TLS, and tells the endpoint when it has succeeded.
//!
//! MariaDB's own `require_secure_transport` would also refuse loopback clients. MariaDB sends plaintext with `send`, and OpenSSL sends
//! its records with `write`. A session whose `send` has failed runs no statement.
//!
//! Invariant: a client that must use TLS gets no plaintext but the greeting and one error.
//!
//! Source: viosocket.c (`vio_write`), sql_acl.cc (`acl_authenticate`), sql_connect.cc (`thd_is_connection_alive`) of MariaDB 10.11.

use std::ffi::{c_char, c_int, c_void};
use std::mem::transmute;

use mariadb_messages::socket::{LOCAL_CLIENT, REMOTE_CLIENT, RESUMED_CLIENT};
use rustix::io::{Errno, Result};

use crate::audit;
use crate::calls;
use crate::commits;
use crate::handles::{Handle, Login};
use crate::login_rules;
use crate::read_lease;
use crate::symbols::find;

/// `ER_SECURE_TRANSPORT_REQUIRED`.
const TLS_REQUIRED: u16 = 3159;
const TLS_REQUIRED_TEXT: &[u8] = b"#08004borealis: remote connections require TLS";
/// The greeting is packet 0, and the client's response is packet 1.
const ERROR_SEQUENCE: u8 = 2;

/// The first stage of a client that came with this byte.
pub(crate) fn first_stage(kind: u8) -> Login {
    match kind {
        LOCAL_CLIENT | RESUMED_CLIENT => Login::Done,
        REMOTE_CLIENT => Login::Pending,
        _ => Login::GreetingBeforeTls,
    }
}

/// MariaDB is about to send on this socket without TLS.
pub(crate) fn before_plaintext(socket: c_int) -> Result<()> {
    match Handle::of(socket) {
        Some(Handle::Client(line, Login::GreetingBeforeTls)) => Handle::Client(line, Login::PendingInTls).note(socket),
        Some(Handle::Client(_, Login::PendingInTls)) => Err(refuse(socket)),
        _ => before_output(socket),
    }
}

/// MariaDB is about to write to this descriptor. If that is its answer to a successful remote login, the endpoint is told.
/// Any other output to a client waits for the commits that it depends on, and over TCP for the read lease.
pub(crate) fn before_output(handle: c_int) -> Result<()> {
    match Handle::of(handle) {
        Some(Handle::Client(line, Login::Pending | Login::PendingInTls)) if session_has_account() => {
            // The account may have an authentication plugin that is not the library's.
            if !login_rules::admit(handle, audit::session_text(c"thd_user_name").as_bytes()) {
                return Err(disconnect(handle));
            }
            notify(line, &[0]);
            Handle::Client(line, Login::Done).note(handle)
        }
        Some(Handle::Client(..) | Handle::DirectClient) => {
            commits::before_output();
            read_lease::wait(handle, || false)
        }
        Some(Handle::LocalClient) => {
            commits::before_output();
            Ok(())
        }
        _ => Ok(()),
    }
}

fn refuse(socket: c_int) -> Errno {
    audit::REFUSAL.set(Some("remote connections require TLS"));
    let payload = [&[0xff], &TLS_REQUIRED.to_le_bytes()[..], TLS_REQUIRED_TEXT].concat();
    notify(
        socket,
        &[&[payload.len() as u8, 0, 0, ERROR_SEQUENCE], &payload[..]].concat(),
    );
    disconnect(socket)
}

fn disconnect(socket: c_int) -> Errno {
    // SAFETY: the call takes no memory, and MariaDB keeps the socket open.
    unsafe { libc::shutdown(socket, libc::SHUT_RDWR) };
    Errno::PIPE
}

/// Sends a short message. A peer that has gone does not need it.
fn notify(socket: c_int, message: &[u8]) {
    // SAFETY: pointer and length are those of a slice.
    unsafe {
        calls::send(
            socket,
            message.as_ptr().cast(),
            message.len(),
            libc::MSG_NOSIGNAL | libc::MSG_DONTWAIT,
        )
    };
}

/// Whether this thread's session has passed authentication, which gives it the user and host of an account.
fn session_has_account() -> bool {
    type AccountPart = unsafe extern "C" fn(*mut c_void, *mut usize) -> *const c_char;
    // SAFETY: the symbols have these types in mysqld.h and sql_class.h, and the session is this thread's own.
    unsafe {
        let session = transmute::<*mut c_void, extern "C" fn() -> *mut c_void>(find(c"_current_thd"))();
        let is_set = |name| {
            let mut length = 0;
            transmute::<*mut c_void, AccountPart>(find(name))(session, &raw mut length);
            length != 0
        };
        !session.is_null() && (is_set(c"thd_priv_user") || is_set(c"thd_priv_host"))
    }
}
