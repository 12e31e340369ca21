//! The endpoint's clients. Their sessions end with the server. Each function has the contract of the one that it replaces.

use std::ffi::{c_int, c_uint, c_void};
use std::io;
use std::net::SocketAddr;
use std::os::unix::net::{UnixListener, UnixStream};

use innodb_library::calls::{self, checked, told};
use innodb_library::clients::{self, Bell, Request};
use innodb_library::contents::borrowed;
use innodb_library::instance::instance;
use innodb_library::symbols::find;
use innodb_library::threads::without_signals;
use innodb_library::{logins, pages};
use innodb_messages::socket;
use libc::{sockaddr, socklen_t};

use crate::server::MySql;

static BELL: Bell<()> = Bell::new();

/// The address of a listening socket, if it is the one for TCP clients.
fn port_of(socket: c_int) -> Option<SocketAddr> {
    instance()?;
    let address = SocketAddr::try_from(rustix::net::getsockname(borrowed(socket)).ok()?).ok()?;
    // SAFETY: the symbol has this type, and is constant once the options are read.
    (c_uint::from(address.port()) == unsafe { *find::<c_uint>(c"mysqld_port") }).then_some(address)
}

/// MySQL listens once InnoDB has started.
#[unsafe(no_mangle)]
unsafe extern "C" fn listen(socket: c_int, backlog: c_int) -> c_int {
    // SAFETY: the arguments are the caller's.
    let listened = unsafe { calls::listen(socket, backlog) };
    if listened == 0
        && let Some((instance, port)) = instance().zip(port_of(socket))
    {
        pages::require_a_read();
        let begun = UnixListener::bind(instance.folder.join(socket::CLIENTS));
        // After a failure, the proxy sees the end of its connection, and tries again if the client is still there.
        let serve = move |lines| local_requests::blocking::serve(&lines, |line| take_client(line, port), drop);
        if let Err(error) = begun.and_then(|lines| without_signals(move || serve(lines))) {
            calls::end(format_args!("the endpoint's clients cannot be taken: {error}"));
        }
    }
    listened
}

fn take_client(line: UnixStream, port: SocketAddr) -> io::Result<()> {
    match clients::receive(line, 0)? {
        Request::Client(arrival) => BELL.ring(port, arrival, ()),
        Request::Orphan(_) => Ok(()),
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn accept4(socket: c_int, address: *mut sockaddr, length: *mut socklen_t, flags: c_int) -> c_int {
    // SAFETY: the arguments are the caller's, and nobody else has the new connection.
    unsafe {
        match calls::accept4(socket, address, length, flags) {
            accepted @ 0.. if port_of(socket).is_some() => BELL.answer(accepted, address, length, flags).0,
            other => other,
        }
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn send(socket: c_int, bytes: *const c_void, count: usize, flags: c_int) -> isize {
    // SAFETY: the arguments are the caller's.
    let call = || checked(unsafe { calls::send(socket, bytes, count, flags) });
    told(logins::before_plaintext::<MySql>(socket).and_then(|()| call()), -1)
}
