//! PostgreSQL's socket to its client, and putting another one in its place.
//!
//! Source: libpq-be.h (`Port`), pqcomm.c (`pq_init`, `StreamConnection`), latch.c (`WaitEventSet`) of PostgreSQL 15.

use std::ffi::{CString, c_char, c_int};
use std::fs::File;
use std::io;
use std::mem::ManuallyDrop;
use std::net::{SocketAddr, TcpStream};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};

pub use crate::binding::pg_sys::Port;
use rustix::net::SocketAddrAny;
use wire_format::handover::Ends;

use crate::binding::pg_sys;
use crate::server::{errors, process};
use crate::version::backends::WaitSetFields;
use crate::version::login;

/// `ClientAuthentication_hook_type` (auth.h).
pub type AuthenticationHook = Option<unsafe extern "C-unwind" fn(*mut pg_sys::Port, c_int)>;

unsafe extern "C" {
    #[link_name = "ClientAuthentication_hook"]
    pub static mut CLIENT_AUTHENTICATION_HOOK: AuthenticationHook;
    pub static mut FeBeWaitSet: *mut pg_sys::WaitEventSet;
}

/// Whether PostgreSQL's socket is a connection, and stands in its wait set.
static HAS_CLIENT: AtomicBool = AtomicBool::new(true);

/// The socket of this process's client.
pub fn own() -> Option<c_int> {
    // SAFETY: a plain variable of this process, which points to its `Port` if it has one.
    unsafe {
        let port = (&raw const pg_sys::MyProcPort).read_volatile();
        port.as_ref().map(|port| port.sock).filter(|socket| 0 <= *socket)
    }
}

/// PostgreSQL's connection to its client, if that could be the endpoint.
pub fn connection() -> Option<(ManuallyDrop<TcpStream>, Ends)> {
    // SAFETY: an open socket that PostgreSQL keeps, and that is not closed by what stands around it here.
    let client = ManuallyDrop::new(unsafe { TcpStream::from_raw_fd(own()?) });
    // A unix socket has no such addresses.
    let ends = Ends {
        endpoint: client.peer_addr().ok()?,
        server_port: client.local_addr().ok()?.port(),
    };
    Some((client, ends))
}

/// Closes this process's handle on its client. The number stays taken for the next one.
pub fn let_go() -> io::Result<()> {
    static NOTHING: OnceLock<io::Result<File>> = OnceLock::new();
    let nothing = NOTHING
        .get_or_init(|| File::open("/dev/null"))
        .as_ref()
        .map_err(io::Error::kind)?;
    change_wait_set(libc::EPOLL_CTL_DEL)?;
    HAS_CLIENT.store(false, Ordering::Relaxed);
    put_in_place(nothing).map(drop)
}

/// Puts the client's socket in the place of PostgreSQL's, while that neither reads nor sends.
pub fn take_over(client: OwnedFd) {
    if let Err(error) = take_next(client.as_fd()) {
        errors::die(
            format!("cannot take the client's connection over: {error}"),
            "Connect again.",
        );
    }
}

/// Gives the number of PostgreSQL's socket.
fn put_in_place(file: impl AsFd) -> io::Result<c_int> {
    let socket = own().ok_or(io::ErrorKind::NotConnected)?;
    // SAFETY: two open files.
    match unsafe { libc::dup3(file.as_fd().as_raw_fd(), socket, libc::O_CLOEXEC) } {
        -1 => Err(io::Error::last_os_error()),
        _ => Ok(socket),
    }
}

/// Adds the socket to what PostgreSQL waits on, or takes it out: the kernel knows it there by its file, not by its number.
fn change_wait_set(operation: c_int) -> io::Result<()> {
    // SAFETY: nobody waits on the set now. Before each wait PostgreSQL names the events that it wants, and tells the kernel if they
    // are not those that stand here.
    unsafe {
        let set = &*FeBeWaitSet.cast::<WaitSetFields>();
        // The first event is the client's socket (`FeBeWaitSetSocketPos`, libpq.h).
        assert_eq!(Some((*set.events).fd), own());
        (*set.events).events = 0;
        let mut event = libc::epoll_event {
            events: 0,
            u64: set.events as u64,
        };
        match libc::epoll_ctl(set.epoll, operation, (*set.events).fd, &raw mut event) {
            -1 => Err(io::Error::last_os_error()),
            _ => Ok(()),
        }
    }
}

/// Puts the next client's socket in the place of the last one's.
pub fn take_next(client: BorrowedFd<'_>) -> io::Result<()> {
    static HAS_OWN_TEXTS: AtomicBool = AtomicBool::new(false);
    if HAS_CLIENT.swap(true, Ordering::Relaxed) {
        change_wait_set(libc::EPOLL_CTL_DEL)?;
    }
    let socket = put_in_place(client)?;
    change_wait_set(libc::EPOLL_CTL_ADD)?;
    // SAFETY: this process's own `Port`, whose texts nobody else keeps.
    unsafe {
        let port = pg_sys::MyProcPort;
        keep_alive(socket);
        let stream = ManuallyDrop::new(TcpStream::from_raw_fd(socket));
        address_of(&mut (*port).laddr, |address, length| {
            libc::getsockname(socket, address, length)
        });
        address_of(&mut (*port).raddr, |address, length| {
            libc::getpeername(socket, address, length)
        });
        // A client of another host has a Unix socket. The local address says so, and PostgreSQL then sets no TCP options.
        let relayed = is_relayed()
            .then(|| file_passing::relayed::client_address(client))
            .flatten();
        if let Some(address) = relayed {
            store_address(address, &mut (*port).raddr);
        }
        // `pg_stat_activity` has it once the backend has begun, and readers try again while the count is odd.
        if let Some(shown) = pg_sys::MyBEEntry
            .as_mut()
            .filter(|shown| shown.st_procpid == process::pid())
        {
            let count = AtomicI32::from_ptr(&raw mut shown.st_changecount);
            count.fetch_add(1, Ordering::SeqCst);
            shown.st_clientaddr = (*port).raddr;
            count.fetch_add(1, Ordering::SeqCst);
        }
        // A client that is gone already is found out about with the first message.
        if let Some(peer) = relayed.or_else(|| stream.peer_addr().ok()) {
            if HAS_OWN_TEXTS.swap(true, Ordering::Relaxed) {
                [(*port).remote_host, (*port).remote_port]
                    .into_iter()
                    .for_each(|text| pg_sys::pfree(text.cast()));
            }
            (*port).remote_host = lasting(&peer.ip().to_string());
            (*port).remote_port = lasting(&peer.port().to_string());
            login::forget_host_names(&mut *port);
        }
    }
    Ok(())
}

/// Whether the client that the proxy has attached is on a Unix socket, because it is connected to another host.
pub fn is_relayed() -> bool {
    // SAFETY: a plain variable of this process, which points to its `Port` if it has one.
    let port = unsafe { pg_sys::MyProcPort.as_ref() };
    port.is_some_and(|port| c_int::from(port.laddr.addr.ss_family) == libc::AF_UNIX)
}

/// The settings that PostgreSQL made for the other socket.
///
/// SAFETY: `socket` must be an open socket.
unsafe fn keep_alive(socket: c_int) {
    // SAFETY: plain settings of this process; an option is a number. A kernel without one has its default, as before.
    unsafe {
        for (option, value) in [
            (libc::TCP_KEEPIDLE, pg_sys::tcp_keepalives_idle),
            (libc::TCP_KEEPINTVL, pg_sys::tcp_keepalives_interval),
            (libc::TCP_KEEPCNT, pg_sys::tcp_keepalives_count),
            (libc::TCP_USER_TIMEOUT, pg_sys::tcp_user_timeout),
        ] {
            if 0 < value {
                let bytes = size_of::<c_int>() as libc::socklen_t;
                let value = (&raw const value).cast();
                libc::setsockopt(socket, libc::IPPROTO_TCP, option, value, bytes);
            }
        }
    }
}

/// Fills in an address, as `StreamConnection` does.
fn address_of(into: &mut pg_sys::SockAddr, ask: impl FnOnce(*mut libc::sockaddr, *mut libc::socklen_t) -> c_int) {
    let mut length = size_of_val(&into.addr) as libc::socklen_t;
    if ask((&raw mut into.addr).cast(), &raw mut length) == 0 {
        into.salen = length;
    }
}

/// Converts an address to PostgreSQL's form.
pub fn store_address(address: SocketAddr, into: &mut pg_sys::SockAddr) {
    let address = SocketAddrAny::from(address);
    into.salen = address.addr_len();
    // SAFETY: the source has this many bytes, and a `sockaddr_storage` has room for any address.
    unsafe {
        std::ptr::copy_nonoverlapping(
            address.as_ptr().cast::<u8>(),
            (&raw mut into.addr).cast(),
            into.salen as usize,
        )
    };
}

/// A text that outlives all transactions.
fn lasting(text: &str) -> *mut c_char {
    let text = CString::new(text).unwrap_or_default();
    // SAFETY: a NUL-terminated text, copied into memory that lives as long as the process.
    unsafe { pg_sys::MemoryContextStrdup(pg_sys::TopMemoryContext, text.as_ptr()) }
}
