//! Follows the login of a remote client: refuses it without TLS, and tells the endpoint when it has succeeded.
//!
//! The server's own `require_secure_transport` would also refuse loopback clients. The server sends plaintext with `send`, and OpenSSL sends
//! its records with `write`. A session whose `send` has failed runs no statement.
//!
//! Invariant: a client that must use TLS gets no plaintext but the greeting and one error.

use std::collections::BTreeMap;
use std::ffi::c_int;
use std::io::{self, Read};
use std::sync::Mutex;

use innodb_messages::socket::{LOCAL_CLIENT, REMOTE_CLIENT, RESUMED_CLIENT};
use login_messages::LoginRules;
use rustix::io::{Errno, Result};

use crate::commits::dependencies;
use crate::handles::{Handle, Login};
use crate::instance::locked;
use crate::server::server;
use crate::{audit, calls, read_lease};

/// `ER_SECURE_TRANSPORT_REQUIRED`.
const TLS_REQUIRED: u16 = 3159;
const TLS_REQUIRED_TEXT: &[u8] = b"#08004borealis: remote connections require TLS";
/// The greeting is packet 0, and the client's response is packet 1.
const ERROR_SEQUENCE: u8 = 2;

/// The users whom a DB proxy admits, by its clients' sockets. An entry stays until another client of an endpoint gets the descriptor.
static RULES: Mutex<BTreeMap<c_int, LoginRules>> = Mutex::new(BTreeMap::new());

/// The first stage of a client that came with this byte.
pub(crate) fn first_stage(kind: u8) -> Login {
    match kind {
        LOCAL_CLIENT | RESUMED_CLIENT => Login::Done,
        REMOTE_CLIENT => Login::Pending,
        _ => Login::GreetingBeforeTls,
    }
}

/// Reads what follows [`innodb_messages::socket::LOGIN_RULES`].
pub(crate) fn read_rules(mut line: impl Read) -> io::Result<LoginRules> {
    let (mut length, mut text) = ([0; 4], String::new());
    line.read_exact(&mut length)?;
    line.take(u32::from_le_bytes(length).into()).read_to_string(&mut text)?;
    Ok(LoginRules::decode(&text))
}

/// The server is about to get this socket.
pub(crate) fn set_rules(socket: c_int, rules: Option<LoginRules>) {
    match rules {
        Some(rules) => locked(&RULES).insert(socket, rules),
        None => locked(&RULES).remove(&socket),
    };
}

/// `MYSQL_PLUGIN_VIO`, through which an authentication plugin talks to its client.
#[repr(C)]
#[allow(missing_docs, reason = "the fields are those of the plugin interface")]
pub struct Connection {
    pub read_packet: unsafe extern "C" fn(*mut Connection, *mut *const u8) -> c_int,
    pub write_packet: unsafe extern "C" fn(*mut Connection, *const u8, c_int) -> c_int,
    describe: unsafe extern "C" fn(*mut Connection, *mut c_int),
}

impl Connection {
    /// The client's socket.
    ///
    /// # Safety
    /// `connection` must belong to this thread's login.
    pub unsafe fn socket(connection: *mut Connection) -> c_int {
        // `MYSQL_PLUGIN_VIO_INFO` begins with the protocol and the socket.
        let mut info: [c_int; 8] = [-1; 8];
        // SAFETY: see above. The array is larger than that structure.
        unsafe { ((*connection).describe)(connection, info.as_mut_ptr()) };
        info[1]
    }
}

/// Whether a DB proxy admits this user on this socket. An authentication plugin also asks for `COM_CHANGE_USER`.
pub fn admit(socket: c_int, user: &[u8]) -> bool {
    let is_of_endpoint = matches!(Handle::of(socket), Some(Handle::Client(..)));
    let is_refused = is_of_endpoint && locked(&RULES).get(&socket).is_some_and(|rules| !rules.admits(user));
    if is_refused {
        audit::REFUSAL.set(Some("the DB proxy has no secret for this user"));
    }
    !is_refused
}

/// The server is about to send on this socket without TLS.
pub(crate) fn before_plaintext(socket: c_int) -> Result<()> {
    match Handle::of(socket) {
        Some(Handle::Client(line, Login::GreetingBeforeTls)) => Handle::Client(line, Login::PendingInTls).note(socket),
        Some(Handle::Client(_, Login::PendingInTls)) => {
            audit::REFUSAL.set(Some("remote connections require TLS"));
            Err(refuse(socket))
        }
        _ => before_output(socket),
    }
}

/// The server is about to write to this descriptor. If that is its answer to a successful remote login, the endpoint is told.
/// Any other output to a client waits for the commits that it depends on, and over TCP for the read lease.
pub fn before_output(handle: c_int) -> Result<()> {
    let kind = Handle::of(handle);
    if let Some(Handle::Client(line, Login::Pending | Login::PendingInTls)) = kind
        && let Some(user) = server().authenticated_user()
    {
        // The account may have an authentication plugin that is not the library's.
        if !admit(handle, &user) {
            return Err(disconnect(handle));
        }
        notify(line, &[0]);
        return Handle::Client(line, Login::Done).note(handle);
    }
    match kind {
        Some(Handle::Client(..) | Handle::DirectClient) => {
            dependencies::before_output();
            read_lease::wait(handle, || false)
        }
        Some(Handle::LocalClient) => {
            dependencies::before_output();
            Ok(())
        }
        _ => Ok(()),
    }
}

fn refuse(socket: c_int) -> Errno {
    let payload = [&[0xff], &TLS_REQUIRED.to_le_bytes()[..], TLS_REQUIRED_TEXT].concat();
    notify(
        socket,
        &[&[payload.len() as u8, 0, 0, ERROR_SEQUENCE], &payload[..]].concat(),
    );
    disconnect(socket)
}

fn disconnect(socket: c_int) -> Errno {
    // SAFETY: the call takes no memory, and the server keeps the socket open.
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
