//! The endpoint's clients, whom MariaDB accepts as its own: it sees their addresses, and nothing of theirs passes through the endpoint.
//!
//! A thread takes a client's socket, and rings: it connects to MariaDB's port. `accept4` gives MariaDB the client in the place of that
//! connection.

use std::ffi::{c_int, c_uint};
use std::io::{self, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::fd::{AsRawFd, BorrowedFd, IntoRawFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Condvar, Mutex, Once, PoisonError};
use std::time::Duration;

use libc::{sockaddr, socklen_t};
use login_messages::LoginRules;
use mariadb_messages::socket;
use mariadb_session::layout::VERSION;
use rustix::net::{AddressFamily, SocketAddrAny, SocketAddrUnix, SocketFlags, SocketType, sockopt};

use crate::calls::{self, errno_of, told};
use crate::handles::{Handle, Login};
use crate::instance::{instance, locked};
use crate::pages::WAS_READ;
use crate::sessions::{self, Client, NEXT_CONNECTION_ID};
use crate::symbols::find;
use crate::threads::without_signals;
use crate::{load, maintenance, memory};
use crate::{login_rules, logins};

/// A client for whom the thread has rung.
struct Waiting {
    /// Where the ringing comes from.
    bell: SocketAddr,
    client: TcpStream,
    /// The connection to the endpoint.
    line: UnixStream,
    login: Login,
    rules: Option<LoginRules>,
    session: Option<Client>,
}

static IS_LISTENING: AtomicBool = AtomicBool::new(false);
static FIRST_CLIENT: Once = Once::new();
static WAITING: Mutex<Option<Waiting>> = Mutex::new(None);
static TAKEN: Condvar = Condvar::new();

/// MariaDB listens once InnoDB has started.
#[unsafe(no_mangle)]
unsafe extern "C" fn listen(socket: c_int, backlog: c_int) -> c_int {
    // SAFETY: the arguments are the caller's.
    let listened = unsafe { calls::listen(socket, backlog) };
    // SAFETY: it is open, since it listens.
    let address = (listened == 0).then(|| rustix::net::getsockname(unsafe { BorrowedFd::borrow_raw(socket) }));
    if let Some((instance, Ok(port))) = instance().zip(address.and_then(Result::ok).map(SocketAddr::try_from))
        && is_for_clients(socket)
        && !IS_LISTENING.swap(true, Ordering::Relaxed)
    {
        if !WAS_READ.load(Ordering::Relaxed) {
            calls::end(
                "InnoDB has started without a call of the library: this MariaDB reaches its files in another way",
            );
        }
        if crate::galera::is_on()
            && let Err(error) = crate::galera::begin(&instance.setup.folder).and_then(without_signals)
        {
            calls::end(format_args!("this server cannot be one of several writers: {error}"));
        }
        let begun = UnixListener::bind(instance.setup.folder.join(socket::CLIENTS));
        if let Err(error) = begun.and_then(|lines| without_signals(move || take_clients(&lines, port))) {
            calls::end(format_args!("the endpoint's clients cannot be taken: {error}"));
        }
        let begun = UnixListener::bind(instance.setup.folder.join(mariadb_messages::maintenance::SOCKET));
        if let Err(error) = begun.and_then(|listener| {
            without_signals(move || maintenance::serve(&listener, crate::aurora::refresh_server_id))
        }) {
            calls::end(format_args!("maintenance requests cannot be served: {error}"));
        }
        maintenance::stop_with(socket);
        if let Err(error) = crate::replication::begin(instance.setup.role) {
            calls::end(format_args!("the rows of the servers cannot be compared: {error}"));
        }
        let sibling = instance.setup.folder.join(socket::CLIENTS);
        let begun = UnixListener::bind(sibling.with_file_name(load_sample::SOCKET));
        if let Err(error) = begun.and_then(|listener| without_signals(move || load::serve(&listener))) {
            calls::complain(format_args!("the load cannot be sampled: {error}"));
        }
        let begun = UnixListener::bind(instance.setup.folder.join(mariadb_messages::memory::SOCKET));
        if let Err(error) = begun.and_then(|listener| without_signals(move || memory::serve(&listener))) {
            calls::end(format_args!("the buffer pool's state cannot be reported: {error}"));
        }
    }
    listened
}

/// Whether MariaDB accepts TCP clients on this listening socket. Galera and this library listen, too.
fn is_for_clients(socket: c_int) -> bool {
    // SAFETY: the socket is open, since it listens.
    let address = rustix::net::getsockname(unsafe { BorrowedFd::borrow_raw(socket) });
    // SAFETY: the symbols have this type in mysqld.h, and are constant once the options are read.
    let ports = [c"mysqld_port", c"mysqld_extra_port"].map(|name| unsafe { *find::<c_uint>(name) });
    matches!(address.map(SocketAddr::try_from), Ok(Ok(address)) if ports.contains(&c_uint::from(address.port())))
}

/// Whether this listening socket is MariaDB's Unix socket.
fn is_for_local_clients(socket: c_int) -> bool {
    // SAFETY: the socket is open, since it listens.
    let address = rustix::net::getsockname(unsafe { BorrowedFd::borrow_raw(socket) });
    let address = address.ok().and_then(|address| SocketAddrUnix::try_from(address).ok());
    let own = instance().map(|instance| instance.setup.folder.join(socket::SERVER));
    (address.zip(own)).is_some_and(|(address, own)| address.path_bytes() == Some(own.as_os_str().as_encoded_bytes()))
}

/// Returns what `accept4` returns for a new connection.
fn note_client(accepted: c_int, kind: Handle) -> c_int {
    let noted = kind.note(accepted);
    if noted.is_err() {
        // SAFETY: nobody else has the connection yet.
        unsafe { calls::close(accepted) };
    }
    told(noted.map(|()| accepted), -1)
}

fn take_clients(lines: &UnixListener, port: SocketAddr) {
    // After a failure, the proxy sees the end of its connection, and tries again if the client is still there.
    local_requests::blocking::serve(lines, |line| ring(line, port), drop);
}

/// Returns when MariaDB has the client.
fn ring(mut line: UnixStream, port: SocketAddr) -> io::Result<()> {
    if sessions::is_shutting_down() {
        return Err(io::ErrorKind::ConnectionRefused.into());
    }
    line.write_all(&[if sessions::are_supported() { VERSION } else { 0 }])?;
    let mut kind = [0];
    let mut files = file_passing::receive(&line, &mut kind)?.1.into_iter();
    if kind == [socket::NEXT_ORPHAN] {
        return sessions::bring_orphan(line);
    }
    let mut rules = None;
    if kind == [socket::LOGIN_RULES] {
        rules = Some(login_rules::read(&line)?);
        files = file_passing::receive(&line, &mut kind)?.1.into_iter();
    }
    let login = logins::first_stage(kind[0]);
    let client = TcpStream::from(files.next().ok_or(io::ErrorKind::UnexpectedEof)?);
    let session = match files.next() {
        Some(file) => Some(Client::new(client.as_raw_fd(), line.as_raw_fd(), file.into())?),
        // The kernel drops a file for which there is no descriptor.
        None if kind == [socket::RESUMED_CLIENT] => return Err(io::ErrorKind::UnexpectedEof.into()),
        None => None,
    };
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
    *locked(&WAITING) = Some(Waiting {
        bell,
        client,
        line,
        login,
        rules,
        session,
    });
    if let Err(errno) = rustix::net::connect(&ringing, &port) {
        locked(&WAITING).take();
        return Err(errno.into());
    }
    let taken = TAKEN.wait_while(locked(&WAITING), |waiting| waiting.is_some());
    drop(taken.unwrap_or_else(PoisonError::into_inner));
    Ok(())
}

#[unsafe(no_mangle)]
unsafe extern "C" fn accept4(socket: c_int, address: *mut sockaddr, length: *mut socklen_t, flags: c_int) -> c_int {
    // SAFETY: the arguments are the caller's.
    let accepted = unsafe { calls::accept4(socket, address, length, flags) };
    NEXT_CONNECTION_ID.take();
    if 0 <= accepted && is_for_local_clients(socket) {
        return note_client(accepted, Handle::LocalClient);
    }
    if accepted < 0 || !IS_LISTENING.load(Ordering::Relaxed) || !is_for_clients(socket) {
        return accepted;
    }
    // SAFETY: it was opened just now.
    let peer = rustix::net::getpeername(unsafe { BorrowedFd::borrow_raw(accepted) });
    let peer = peer.ok().flatten().and_then(|peer| SocketAddr::try_from(peer).ok());
    FIRST_CLIENT.call_once(before_first_client);
    let Some(waiting) = locked(&WAITING).take_if(|waiting| Some(waiting.bell) == peer) else {
        return peer.map_or(accepted, |_| note_client(accepted, Handle::DirectClient));
    };
    TAKEN.notify_one();
    // SAFETY: nobody else has the ringing connection, and the caller has room for an address, or none. A client that has left keeps
    // the bell's.
    unsafe {
        calls::close(accepted);
        client_address(waiting.client.as_raw_fd(), address, length);
    }
    told(admit(waiting, flags).map_err(|error| errno_of(&error)), -1)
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

fn before_first_client() {
    let Some(instance) = instance() else { return };
    let thread = without_signals(|| {
        crate::aurora::refresh_server_id();
        maintenance::run_first_request(&instance.setup.folder)
    });
    if !thread.is_ok_and(|thread| thread.join().is_ok()) {
        calls::complain("the administrator's account was not checked: its thread failed");
    }
}

fn admit(
    Waiting {
        client,
        mut line,
        login,
        rules,
        session,
        ..
    }: Waiting,
    flags: c_int,
) -> io::Result<c_int> {
    // Without the endpoint the client is served all the same.
    drop(line.write_all(&[1]));
    client.set_nonblocking(flags & libc::SOCK_NONBLOCK != 0)?;
    login_rules::set(client.as_raw_fd(), rules);
    Handle::Client(line.as_raw_fd(), login).note(client.as_raw_fd())?;
    if let Some(session) = session {
        NEXT_CONNECTION_ID.set(Some(session.connection_id));
        session.register();
    }
    // It is closed with the client.
    std::mem::forget(line);
    Ok(client.into_raw_fd())
}
