//! What PostgreSQL's OpenSSL knows of a client with TLS, so that the shared state can go on without it.
//!
//! Handshake and authentication are PostgreSQL's own. OpenSSL tells the traffic secrets of TLS 1.3 as it would for a key log, and
//! shows each record, which is counted here. A backend that gets such a client from another one gives PostgreSQL a connection to look
//! at, for `pg_stat_ssl` and `sslinfo`.
//!
//! Invariant: once the shared state has the secrets, OpenSSL sends nothing more.
//!
//! Source: be-secure-openssl.c (`be_tls_init`, `be_tls_close`), backend_status.c (`pgstat_bestart`) of PostgreSQL 15.

use std::cell::RefCell;
use std::ffi::{CStr, c_char, c_int, c_long, c_void};
use std::ptr::null_mut;

use pg_session::handshake::Observer;
use pg_session::{Number, Secrets};

use crate::binding::pg_sys;
use crate::server::errors;
use crate::session::client_socket::Port;

/// Any of OpenSSL's own structures.
pub type Opaque = *mut c_void;
type MessageCallback = unsafe extern "C" fn(c_int, c_int, c_int, *const u8, usize, Opaque, Opaque);

// The server's own library: this one links none.
unsafe extern "C" {
    pub fn SSL_read(connection: Opaque, into: *mut c_void, bytes: c_int) -> c_int;
    pub fn SSL_write(connection: Opaque, from: *const c_void, bytes: c_int) -> c_int;
    pub fn SSL_shutdown(connection: Opaque) -> c_int;
    pub fn SSL_get_error(connection: Opaque, result: c_int) -> c_int;
    fn SSL_CTX_set_keylog_callback(context: Opaque, callback: unsafe extern "C" fn(Opaque, *const c_char));
    fn SSL_CTX_set_msg_callback(context: Opaque, callback: MessageCallback);
    fn SSL_has_pending(connection: Opaque) -> c_int;
    fn SSL_set_quiet_shutdown(connection: Opaque, is_quiet: c_int);
    fn SSL_get_current_cipher(connection: Opaque) -> Opaque;
    fn SSL_CIPHER_get_protocol_id(cipher: Opaque) -> u16;
    fn SSL_CIPHER_find(connection: Opaque, suite: *const [u8; 2]) -> Opaque;
    fn TLS_method() -> Opaque;
    fn SSL_CTX_new(method: Opaque) -> Opaque;
    fn SSL_new(context: Opaque) -> Opaque;
    fn SSL_get_session(connection: Opaque) -> Opaque;
    fn SSL_SESSION_get_max_fragment_length(session: Opaque) -> u8;
    fn SSL_SESSION_new() -> Opaque;
    fn SSL_SESSION_set_cipher(session: Opaque, cipher: Opaque) -> c_int;
    fn SSL_set_session(connection: Opaque, session: Opaque) -> c_int;
    fn i2d_X509(certificate: Opaque, into: *mut *mut u8) -> c_int;
    fn d2i_X509(reused: *mut Opaque, from: *mut *const u8, bytes: c_long) -> Opaque;
}

thread_local! {
    static OBSERVER: RefCell<Observer> = RefCell::default();
}

/// Has OpenSSL report the secrets and records of every connection of this context.
///
/// # Safety
/// `context` must be an `SSL_CTX`.
pub unsafe fn observe(context: Opaque) {
    // SAFETY: see above; both callbacks live as long as the library.
    unsafe {
        SSL_CTX_set_keylog_callback(context, on_secret);
        SSL_CTX_set_msg_callback(context, on_message);
    }
}

unsafe extern "C" fn on_secret(_connection: Opaque, line: *const c_char) {
    // SAFETY: OpenSSL gives a text.
    let line = unsafe { CStr::from_ptr(line) }.to_string_lossy();
    OBSERVER.with_borrow_mut(|observer| observer.note_secret(&line));
}

unsafe extern "C" fn on_message(
    is_sent: c_int,
    _: c_int,
    kind: c_int,
    from: *const u8,
    bytes: usize,
    _: Opaque,
    _: Opaque,
) {
    // SAFETY: OpenSSL shows so many bytes.
    let first = (bytes != 0).then(|| unsafe { *from });
    OBSERVER.with_borrow_mut(|observer| observer.note_message(is_sent != 0, kind, first));
}

/// The `Port` of this process, if its client has TLS.
fn port() -> Option<&'static Port> {
    // SAFETY: a plain variable of this process, which points to its `Port` if it has one.
    unsafe { pg_sys::MyProcPort.as_ref() }.filter(|port| port.ssl_in_use)
}

/// The cipher suite of this process's client, if that has TLS.
pub fn suite() -> Option<u16> {
    // SAFETY: a connection has its cipher once the handshake has ended.
    port().map(|port| unsafe { SSL_CIPHER_get_protocol_id(SSL_get_current_cipher(port.ssl.cast())) })
}

/// The certificate that the client has shown, in DER; empty if there is none.
pub fn certificate() -> Vec<u8> {
    let Some(peer) = port()
        .map(|port| port.peer.cast::<c_void>())
        .filter(|peer| !peer.is_null())
    else {
        return Vec::new();
    };
    // SAFETY: the first call tells how much the second one writes.
    unsafe {
        let mut bytes = vec![
            0;
            i2d_X509(peer, null_mut())
                .try_into()
                .expect("it was read from these bytes")
        ];
        i2d_X509(peer, &mut bytes.as_mut_ptr());
        bytes
    }
}

/// Those of a client whose records the shared state can make: it has TLS 1.3, and takes records of any length.
pub fn secrets() -> Option<Secrets> {
    // SAFETY: a connection has its session once the handshake has ended. 1 to 4 name a limit (RFC 6066, section 4).
    if let 1..=4 = unsafe { SSL_SESSION_get_max_fragment_length(SSL_get_session(port()?.ssl.cast())) } {
        return None;
    }
    OBSERVER.with_borrow(|observer| observer.secrets(suite()?))
}

/// Whether OpenSSL has no bytes of the client that PostgreSQL has not read, and still has the first keys.
pub fn is_settled() -> bool {
    // SAFETY: PostgreSQL's own connection.
    let has_pending = port().is_some_and(|port| unsafe { SSL_has_pending(port.ssl.cast()) } != 0);
    !has_pending && OBSERVER.with_borrow(Observer::has_first_keys)
}

/// Takes the connection from OpenSSL. Gives its secrets, and the numbers of the next record from the client and of the next one to it.
pub fn take() -> Option<(Secrets, [Number; 2])> {
    let port = port()?;
    // SAFETY: PostgreSQL's own connection. Its last record would have a number that the shared state has used.
    unsafe { SSL_set_quiet_shutdown(port.ssl.cast(), 1) };
    let secrets = secrets().expect("the endpoint gives a shared state only for a client that was introduced");
    let numbers = OBSERVER.with_borrow(Observer::numbers);
    Some((secrets, numbers))
}

/// From now on PostgreSQL takes its plain connection for one with this cipher suite, and this [`certificate`].
pub fn show(suite: u16, certificate: &[u8]) {
    let made = |what: Opaque| match what.is_null() {
        true => errors::die(
            "OpenSSL cannot restore the client's TLS session".to_owned(),
            "Connect again.",
        ),
        false => what,
    };
    // SAFETY: each structure is new, checked, and kept by the `Port` of this process to its end. The connection has no socket.
    unsafe {
        let (connection, session) = (made(SSL_new(made(SSL_CTX_new(TLS_method())))), made(SSL_SESSION_new()));
        SSL_SESSION_set_cipher(session, made(SSL_CIPHER_find(connection, &suite.to_be_bytes())));
        assert_eq!(SSL_set_session(connection, session), 1, "the connection has its method");
        SSL_set_quiet_shutdown(connection, 1);
        let port = pg_sys::MyProcPort;
        if !certificate.is_empty() {
            (*port).peer = made(d2i_X509(
                null_mut(),
                &mut certificate.as_ptr(),
                certificate.len() as c_long,
            ))
            .cast();
            (*port).peer_cert_valid = true;
        }
        ((*port).ssl, (*port).ssl_in_use) = (connection.cast(), true);
    }
}
