//! The calls by which the server uses TLS. OpenSSL performs the handshake and carries the login, and the session makes all later records.
//!
//! Invariant: once a session has the secrets, OpenSSL neither reads from its socket nor writes to it.
//!
//! Source: viossl.c of MariaDB 10.11.

use std::cell::RefCell;
use std::ffi::{CStr, c_char, c_int};
use std::slice::{from_raw_parts, from_raw_parts_mut};
use std::sync::Arc;

use innodb_session::Beginning;
use rustix::io::{Errno, Result};
use session_codec::handshake::Observer;

use super::client::Client;
use super::openssl::{self, Evp, Opaque};
use crate::calls::told;
use crate::logins;

/// Results that OpenSSL never returns, and what `SSL_get_error` makes of them: `SSL_ERROR_WANT_READ` and `SSL_ERROR_SYSCALL`.
const WOULD_BLOCK: (c_int, c_int) = (c_int::MIN, 2);
const FAILED: (c_int, c_int) = (c_int::MIN + 1, 5);

thread_local! {
    static OBSERVER: RefCell<Observer> = RefCell::default();
}

/// This thread has a new client.
pub(super) fn forget_handshake() {
    OBSERVER.take();
}

/// # Safety
/// `connection` must be an `SSL`.
unsafe fn client_of(connection: Opaque) -> Option<Arc<Client>> {
    // SAFETY: see above.
    Client::of(unsafe { openssl::SSL_get_fd(connection) })
}

fn reported(result: Result<usize>) -> c_int {
    let (failure, _) = if result == Err(Errno::AGAIN) {
        WOULD_BLOCK
    } else {
        FAILED
    };
    told(result.map(|count| count as c_int), failure)
}

#[unsafe(no_mangle)]
unsafe extern "C" fn SSL_accept(connection: Opaque) -> c_int {
    // SAFETY: the argument is the caller's. The callbacks live as long as the library, and all threads set the same one.
    unsafe {
        if let Some(client) = client_of(connection) {
            if let Some(suite) = client.with_session(|session, _| session.suite()) {
                return reported(
                    suite
                        .is_some_and(|suite| show_cipher(connection, suite))
                        .then_some(1)
                        .ok_or(Errno::PROTO),
                );
            }
            openssl::SSL_CTX_set_keylog_callback(openssl::SSL_get_SSL_CTX(connection), note_secret);
            openssl::SSL_set_msg_callback(connection, note_message);
        }
        openssl::SSL_accept(connection)
    }
}

/// Gives a connection without a handshake the cipher of a resumed session, for `REQUIRE CIPHER` and `Ssl_cipher`.
///
/// # Safety
/// `connection` must be an `SSL`.
unsafe fn show_cipher(connection: Opaque, suite: u16) -> bool {
    // SAFETY: see above. The connection takes its own reference to the session.
    unsafe {
        let (session, cipher) = (
            openssl::SSL_SESSION_new(),
            openssl::SSL_CIPHER_find(connection, &suite.to_be_bytes()),
        );
        let is_shown = !session.is_null()
            && !cipher.is_null()
            && openssl::SSL_SESSION_set_cipher(session, cipher) == 1
            && openssl::SSL_set_session(connection, session) == 1;
        openssl::SSL_SESSION_free(session);
        is_shown
    }
}

unsafe extern "C" fn note_secret(_: Opaque, line: *const c_char) {
    // SAFETY: OpenSSL passes a C string.
    OBSERVER.with_borrow_mut(|observer| observer.note_secret(&unsafe { CStr::from_ptr(line) }.to_string_lossy()));
}

unsafe extern "C" fn note_message(
    is_sent: c_int,
    _: c_int,
    kind: c_int,
    bytes: *const u8,
    count: usize,
    _: Opaque,
    _: Opaque,
) {
    // SAFETY: OpenSSL lends so many bytes.
    OBSERVER
        .with_borrow_mut(|observer| observer.note_message(is_sent != 0, kind, (count != 0).then(|| unsafe { *bytes })));
}

/// Adds the secrets, if the connection can continue without OpenSSL. The next server could not check a client certificate.
///
/// # Safety
/// `connection` must be an `SSL` that has finished its handshake on this thread.
unsafe fn take_over(connection: Opaque, beginning: &mut Beginning<Evp>) {
    let observer = OBSERVER.take();
    // SAFETY: see above. The values 1 to 4 limit the length of records (RFC 6066, section 4).
    unsafe {
        let can_move = observer.has_first_keys()
            && openssl::SSL_has_pending(connection) == 0
            && openssl::SSL_get0_peer_certificate(connection).is_null()
            && !(1..=4).contains(&openssl::SSL_SESSION_get_max_fragment_length(openssl::SSL_get_session(
                connection,
            )));
        let suite = openssl::SSL_CIPHER_get_protocol_id(openssl::SSL_get_current_cipher(connection));
        beginning.tls = observer.secrets(suite).zip(can_move.then(|| observer.numbers()));
        let socket = openssl::SSL_get_rbio(connection);
        beginning.positions[0] += openssl::BIO_number_read(socket);
        beginning.positions[1] += openssl::BIO_number_written(socket);
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn SSL_read(connection: Opaque, into: *mut u8, count: c_int) -> c_int {
    // SAFETY: the arguments are the caller's, which lends so many bytes.
    unsafe {
        let client = client_of(connection);
        if let Some(client) = client.as_ref().filter(|client| client.is_followed()) {
            return reported(client.read(from_raw_parts_mut(into, count as usize)));
        }
        let read = openssl::SSL_read(connection, into, count);
        if let Some(client) = client.filter(|_| 0 < read) {
            client.with_login(|login| login.handshake.note_input(from_raw_parts(into, read as usize)));
        }
        read
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn SSL_write(connection: Opaque, start: *const u8, count: c_int) -> c_int {
    // SAFETY: the arguments are the caller's, which lends so many bytes.
    unsafe {
        if let Some(client) = client_of(connection) {
            let bytes = from_raw_parts(start, count as usize);
            if client.is_followed() {
                return reported(client.write(bytes));
            }
            client.begin_at(bytes, |beginning| take_over(connection, beginning));
            if client.is_followed() {
                return reported(logins::before_output(client.socket).and_then(|()| client.write(bytes)));
            }
        }
        openssl::SSL_write(connection, start, count)
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn SSL_get_error(connection: Opaque, result: c_int) -> c_int {
    match [WOULD_BLOCK, FAILED].into_iter().find(|(own, _)| *own == result) {
        Some((_, error)) => error,
        // SAFETY: the arguments are the caller's.
        None => unsafe { openssl::SSL_get_error(connection, result) },
    }
}

/// The server sends no `close_notify` either.
#[unsafe(no_mangle)]
unsafe extern "C" fn SSL_shutdown(connection: Opaque) -> c_int {
    // SAFETY: the argument is the caller's.
    unsafe {
        match client_of(connection).is_some_and(|client| client.is_followed()) {
            true => 1,
            false => openssl::SSL_shutdown(connection),
        }
    }
}
