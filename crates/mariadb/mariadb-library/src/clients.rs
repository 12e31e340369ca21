//! The endpoint's clients, whom MariaDB accepts as its own: it sees their addresses, and nothing of theirs passes through the endpoint.

use std::ffi::{c_int, c_uint};
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::Once;
use std::sync::atomic::{AtomicBool, Ordering};

use innodb_library::clients::{self, Bell, Request, note_client};
use innodb_messages::socket;
use libc::{sockaddr, socklen_t};
use mariadb_session::layout::VERSION;
use rustix::net::SocketAddrUnix;

use crate::handles::Handle;
use crate::instance::instance;
use crate::sessions::{self, Client, NEXT_CONNECTION_ID};
use crate::symbols::find;
use crate::threads::without_signals;
use crate::{calls, load, maintenance, memory};

static IS_LISTENING: AtomicBool = AtomicBool::new(false);
static FIRST_CLIENT: Once = Once::new();
static BELL: Bell<Option<Client>> = Bell::new();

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
        innodb_library::pages::require_a_read();
        if crate::galera::is_on()
            && let Err(error) = crate::galera::begin(&instance.folder).and_then(without_signals)
        {
            calls::end(format_args!("this server cannot be one of several writers: {error}"));
        }
        let begun = UnixListener::bind(instance.folder.join(socket::CLIENTS));
        if let Err(error) = begun.and_then(|lines| without_signals(move || take_clients(&lines, port))) {
            calls::end(format_args!("the endpoint's clients cannot be taken: {error}"));
        }
        let begun = UnixListener::bind(instance.folder.join(mariadb_messages::maintenance::SOCKET));
        if let Err(error) = begun.and_then(|listener| {
            without_signals(move || maintenance::serve(&listener, crate::aurora::refresh_server_id))
        }) {
            calls::end(format_args!("maintenance requests cannot be served: {error}"));
        }
        maintenance::stop_with(socket);
        if let Err(error) = crate::replication::begin(crate::setup::setup().role) {
            calls::end(format_args!("the rows of the servers cannot be compared: {error}"));
        }
        let sibling = instance.folder.join(socket::CLIENTS);
        let begun = UnixListener::bind(sibling.with_file_name(load_sample::SOCKET));
        if let Err(error) = begun.and_then(|listener| without_signals(move || load::serve(&listener))) {
            calls::complain(format_args!("the load cannot be sampled: {error}"));
        }
        let begun = UnixListener::bind(instance.folder.join(mariadb_messages::memory::SOCKET));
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
    let own = instance().map(|instance| instance.folder.join(mariadb_messages::SERVER_SOCKET));
    (address.zip(own)).is_some_and(|(address, own)| address.path_bytes() == Some(own.as_os_str().as_encoded_bytes()))
}

fn take_clients(lines: &UnixListener, port: SocketAddr) {
    // After a failure, the proxy sees the end of its connection, and tries again if the client is still there.
    local_requests::blocking::serve(lines, |line| ring(line, port), drop);
}

/// Returns when MariaDB has the client.
fn ring(line: UnixStream, port: SocketAddr) -> io::Result<()> {
    if sessions::is_shutting_down() {
        return Err(io::ErrorKind::ConnectionRefused.into());
    }
    let mut arrival = match clients::receive(line, if sessions::are_supported() { VERSION } else { 0 })? {
        Request::Orphan(line) => return sessions::bring_orphan(line),
        Request::Client(arrival) => arrival,
    };
    let session = arrival
        .file
        .take()
        .map(|file| Client::new(arrival.client.as_raw_fd(), arrival.line.as_raw_fd(), file.into()));
    BELL.ring(port, arrival, session.transpose()?)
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
    FIRST_CLIENT.call_once(before_first_client);
    // SAFETY: the connection is new, and the other arguments are the caller's.
    let (client, session) = unsafe { BELL.answer(accepted, address, length, flags) };
    if let Some(session) = session.flatten() {
        NEXT_CONNECTION_ID.set(Some(session.connection_id));
        session.register();
    }
    client
}

fn before_first_client() {
    let Some(instance) = instance() else { return };
    let thread = without_signals(|| {
        crate::aurora::refresh_server_id();
        maintenance::run_first_request(&instance.folder)
    });
    if !thread.is_ok_and(|thread| thread.join().is_ok()) {
        calls::complain("the administrator's account was not checked: its thread failed");
    }
}
