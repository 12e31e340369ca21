//! The endpoint's clients, whom the server accepts as its own: it sees their addresses, and nothing of theirs passes through the endpoint.
//!
//! A thread takes a client's socket, and rings: it connects to the server's port. `accept` gives the server the client in the place of
//! that connection.

use std::ffi::c_int;
use std::io::{self, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::fd::{AsRawFd, BorrowedFd, IntoRawFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::Duration;

use innodb_messages::socket;
use libc::{sockaddr, socklen_t};
use login_messages::LoginRules;
use rustix::net::{AddressFamily, SocketAddrAny, SocketAddrUnix, SocketFlags, SocketType, sockopt};

use crate::calls::{self, errno_of, told};
use crate::contents::borrowed;
use crate::handles::{Handle, Login};
use crate::instance::{instance, locked};
use crate::{logins, read_only};

/// What the proxy wants on a connection to [`socket::CLIENTS`].
pub(crate) enum Request {
    /// The server is to take a client.
    Client(Arrival),
    /// See [`socket::NEXT_ORPHAN`].
    Orphan(UnixStream),
}

/// A client of the endpoint.
pub(crate) struct Arrival {
    /// Its socket.
    pub client: TcpStream,
    /// The connection to the endpoint.
    pub line: UnixStream,
    /// The shared file of its session, if the server keeps sessions.
    pub file: Option<OwnedFd>,
    is_read_only: bool,
    login: Login,
    rules: Option<LoginRules>,
}

/// Reads the proxy's request. `version` is that of the server's sessions, or zero if it keeps none.
pub(crate) fn receive(mut line: UnixStream, version: u8) -> io::Result<Request> {
    line.write_all(&[version])?;
    let mut kind = [0];
    let mut files = file_passing::receive(&line, &mut kind)?.1.into_iter();
    if kind == [socket::NEXT_ORPHAN] {
        return Ok(Request::Orphan(line));
    }
    let mut rules = None;
    if kind == [socket::LOGIN_RULES] {
        rules = Some(logins::read_rules(&line)?);
        files = file_passing::receive(&line, &mut kind)?.1.into_iter();
    }
    let (is_read_only, kind) = (kind[0] & socket::READ_ONLY != 0, [kind[0] & !socket::READ_ONLY]);
    let (client, file) = (files.next().ok_or(io::ErrorKind::UnexpectedEof)?, files.next());
    // The kernel drops a file for which there is no descriptor.
    if file.is_none() && kind == [socket::RESUMED_CLIENT] {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(Request::Client(Arrival {
        client: client.into(),
        line,
        file,
        is_read_only,
        login: logins::first_stage(kind[0]),
        rules,
    }))
}

/// Passes one client at a time, with its session `S`, to the thread of the server that accepts connections.
pub(crate) struct Bell<S> {
    /// The client for whom a thread has rung, behind the address that the ringing comes from.
    waiting: Mutex<Option<(SocketAddr, Arrival, S)>>,
    taken: Condvar,
}

impl<S> Bell<S> {
    /// One without a client.
    pub const fn new() -> Bell<S> {
        Bell {
            waiting: Mutex::new(None),
            taken: Condvar::new(),
        }
    }

    /// Returns when the server that listens at this port has the client.
    pub fn ring(&self, port: SocketAddr, arrival: Arrival, session: S) -> io::Result<()> {
        let family = if port.is_ipv4() {
            AddressFamily::INET
        } else {
            AddressFamily::INET6
        };
        let ringing = rustix::net::socket_with(family, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
        // Its port is free as soon as it is closed.
        sockopt::set_socket_linger(&ringing, Some(Duration::ZERO))?;
        rustix::net::bind(&ringing, &SocketAddr::new(port.ip(), 0))?;
        let ringing = TcpListener::from(ringing);
        let bell = ringing.local_addr()?;
        *locked(&self.waiting) = Some((bell, arrival, session));
        if let Err(errno) = rustix::net::connect(&ringing, &port) {
            locked(&self.waiting).take();
            return Err(errno.into());
        }
        let taken = self
            .taken
            .wait_while(locked(&self.waiting), |waiting| waiting.is_some());
        drop(taken.unwrap_or_else(PoisonError::into_inner));
        Ok(())
    }

    /// Returns what `accept4` is to return for a new connection to the server's port, and the session if it is a client of the endpoint.
    ///
    /// # Safety
    /// Nobody else may have the connection. The other arguments are those of `accept4`.
    pub unsafe fn answer(
        &self,
        accepted: c_int,
        address: *mut sockaddr,
        length: *mut socklen_t,
        flags: c_int,
    ) -> (c_int, Option<S>) {
        // SAFETY: it was opened just now.
        let peer = rustix::net::getpeername(unsafe { BorrowedFd::borrow_raw(accepted) });
        let peer = peer.ok().flatten().and_then(|peer| SocketAddr::try_from(peer).ok());
        let Some((_, arrival, session)) = locked(&self.waiting).take_if(|(bell, ..)| Some(*bell) == peer) else {
            return (
                peer.map_or(accepted, |_| note_client(accepted, Handle::DirectClient)),
                None,
            );
        };
        self.taken.notify_one();
        // SAFETY: nobody else has the ringing connection, and the caller has room for an address, or none. A client that has left keeps
        // the bell's.
        unsafe {
            calls::close(accepted);
            client_address(arrival.client.as_raw_fd(), address, length);
        }
        let admitted = admit(arrival, flags).map_err(|error| errno_of(&error));
        (told(admitted, -1), admitted.is_ok().then_some(session))
    }
}

fn admit(mut arrival: Arrival, flags: c_int) -> io::Result<c_int> {
    // Without the endpoint the client is served all the same.
    drop(arrival.line.write_all(&[1]));
    arrival.client.set_nonblocking(flags & libc::SOCK_NONBLOCK != 0)?;
    if arrival.is_read_only {
        read_only::add(arrival.client.as_raw_fd());
    }
    logins::set_rules(arrival.client.as_raw_fd(), arrival.rules);
    Handle::Client(arrival.line.as_raw_fd(), arrival.login).note(arrival.client.as_raw_fd())?;
    // It is closed with the client.
    std::mem::forget(arrival.line);
    Ok(arrival.client.into_raw_fd())
}

/// Whether a listening socket has this path in the instance's folder.
pub fn listens_at(socket: c_int, path: &str) -> bool {
    let address = rustix::net::getsockname(borrowed(socket)).ok();
    let address = address.and_then(|address| SocketAddrUnix::try_from(address).ok());
    let own = instance().map(|instance| instance.folder.join(path));
    (address.zip(own)).is_some_and(|(address, own)| address.path_bytes() == Some(own.as_os_str().as_encoded_bytes()))
}

/// Returns what `accept4` returns for a new connection.
pub fn note_client(accepted: c_int, kind: Handle) -> c_int {
    let noted = kind.note(accepted);
    if noted.is_err() {
        // SAFETY: nobody else has the connection yet.
        unsafe { calls::close(accepted) };
    }
    told(noted.map(|()| accepted), -1)
}

#[unsafe(no_mangle)]
unsafe extern "C" fn getpeername(socket: c_int, address: *mut sockaddr, length: *mut socklen_t) -> c_int {
    // SAFETY: the arguments are the caller's, and the socket of a client is open.
    unsafe {
        match Handle::of(socket) {
            Some(Handle::Client(..)) => client_address(socket, address, length),
            _ => calls::getpeername(socket, address, length),
        }
    }
}

/// As `getpeername`, but a client of another host has its own address and not that of its relay.
///
/// # Safety
/// As for that function. `socket` must be open, and must have come from the endpoint.
unsafe fn client_address(socket: c_int, address: *mut sockaddr, length: *mut socklen_t) -> c_int {
    // SAFETY: the caller has room for `length` bytes, and no more are written.
    unsafe {
        let client = file_passing::relayed::client_address(BorrowedFd::borrow_raw(socket));
        let Some(client) = client
            .filter(|_| !address.is_null() && !length.is_null())
            .map(SocketAddrAny::from)
        else {
            return calls::getpeername(socket, address, length);
        };
        let count = length.replace(client.addr_len()).min(client.addr_len());
        std::ptr::copy_nonoverlapping(client.as_ptr().cast::<u8>(), address.cast(), count as usize);
    }
    0
}
