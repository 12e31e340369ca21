//! Gives PostgreSQL the address of the client in place of the endpoint's, before it reads a byte.
//!
//! A new backend first calls `getnameinfo` on its peer's address. That call is intercepted, so `pg_hba.conf`, the authentication
//! methods, the log and `pg_stat_activity` all see the client, whether or not its socket is handed over later.
//!
//! Invariant: a forwarded connection whose client is unknown ends here. It is never authenticated as a loopback client.
//!
//! Source: postmaster.c (`BackendInitialize`) of PostgreSQL 15.

use std::ffi::{c_char, c_int};
use std::io::{self, Read};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use libc::{sockaddr, socklen_t};
use login_messages::LoginRules;
use pg_session::read_only;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::retry_on_intr;
use wire_format::handover::{Call, Ends};

use crate::binding::{self, pg_guard, pg_sys};
use crate::server::self_check;
use crate::server::timeouts::AuthenticationTimeout;
use crate::session::client_socket::{self, Port, store_address};
use crate::session::endpoint;

static IS_FOREIGN_LOOPBACK: AtomicBool = AtomicBool::new(false);
static IS_READ_ONLY: AtomicBool = AtomicBool::new(false);
static RULES: OnceLock<LoginRules> = OnceLock::new();

/// What the endpoint requires of the login, if it belongs to a DB proxy.
pub fn rules() -> Option<&'static LoginRules> {
    RULES.get()
}

/// Whether the client has a loopback address on another host.
pub fn is_foreign_loopback() -> bool {
    IS_FOREIGN_LOOPBACK.load(Ordering::Relaxed)
}

/// Whether the endpoint lets this process's first client only read. It answers yes once, because later clients have their own endpoints.
pub fn take_read_only() -> bool {
    IS_READ_ONLY.swap(false, Ordering::Relaxed)
}

/// In the postmaster.
pub fn install() {
    self_check::replace_import("getnameinfo", libc::getnameinfo as _, name_of_address as _);
}

/// Tells the endpoint that a client whose socket it keeps has logged in.
pub fn report_authenticated() {
    if let Some((_, ends)) = client_socket::connection().filter(|(_, ends)| ends.is_forwarded())
        && let Err(error) = endpoint::call(Call::Authenticated(ends), &[])
    {
        binding::log!("borealis: could not report a login to the endpoint: {error}");
    }
}

#[pg_guard]
unsafe extern "C-unwind" fn name_of_address(
    address: *const sockaddr,
    address_bytes: socklen_t,
    host: *mut c_char,
    host_bytes: socklen_t,
    service: *mut c_char,
    service_bytes: socklen_t,
    flags: c_int,
) -> c_int {
    static IS_DONE: AtomicBool = AtomicBool::new(false);
    // SAFETY: the arguments are PostgreSQL's. `MyProcPort` is null or this process's `Port`, which nothing else uses meanwhile.
    unsafe {
        let (port, mut address_bytes) = (pg_sys::MyProcPort, address_bytes);
        if !port.is_null()
            && address == (&raw const (*port).raddr.addr).cast()
            && !IS_DONE.swap(true, Ordering::Relaxed)
        {
            replace_addresses(&mut *port);
            address_bytes = (*port).raddr.salen;
        }
        libc::getnameinfo(address, address_bytes, host, host_bytes, service, service_bytes, flags)
    }
}

fn replace_addresses(port: &mut Port) {
    if c_int::from(port.raddr.addr.ss_family) == libc::AF_UNIX {
        return;
    }
    let found = match client_socket::connection() {
        Some((_, ends)) if read_only::is_source(ends.endpoint.ip()) => {
            IS_READ_ONLY.store(true, Ordering::Relaxed);
            return store_address(
                SocketAddr::from((Ipv4Addr::LOCALHOST, ends.endpoint.port())),
                &mut port.raddr,
            );
        }
        Some((_, ends)) if !ends.is_forwarded() => return,
        Some((connection, ends)) => ask(&connection, ends),
        // A connection that was reset has no peer address any more, but may still have bytes to read.
        None => Ok(None),
    };
    match found {
        Ok(Some([client, endpoint])) => {
            IS_FOREIGN_LOOPBACK.store(
                client.ip().is_loopback() && !endpoint.ip().is_loopback(),
                Ordering::Relaxed,
            );
            store_address(client, &mut port.raddr);
            return store_address(endpoint, &mut port.laddr);
        }
        Ok(None) => {}
        Err(error) => binding::log!("borealis: could not get the client's address from the endpoint: {error}"),
    }
    // SAFETY: the process has not touched shared memory yet, so it may end as in `process_startup_packet_die`.
    unsafe { libc::_exit(1) }
}

/// The addresses of the client and of the endpoint. `None`: the connection was closed unused.
fn ask(connection: &TcpStream, ends: Ends) -> io::Result<Option<[SocketAddr; 2]>> {
    // SAFETY: a plain variable of this process.
    let limit = Duration::from_secs(unsafe { AuthenticationTimeout }.unsigned_abs().into());
    // The endpoint registers a connection before it sends the first byte. PostgreSQL has made the socket non-blocking.
    let timeout = Timespec::try_from(limit).map_err(io::Error::other)?;
    let mut input = [PollFd::new(connection, PollFlags::IN)];
    retry_on_intr(|| poll(&mut input, Some(&timeout)))?;
    if connection.peek(&mut [0])? == 0 {
        return Ok(None);
    }
    let mut stream = endpoint::call(Call::Addresses(ends), &[])?.ok_or(io::ErrorKind::NotConnected)?;
    stream.set_read_timeout(Some(limit))?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    let addresses = answer.strip_prefix(read_only::PREFIX);
    IS_READ_ONLY.store(addresses.is_some(), Ordering::Relaxed);
    let (client, mut endpoint) = addresses
        .unwrap_or(&answer)
        .split_once(' ')
        .ok_or(io::ErrorKind::NotFound)?;
    if let Some((address, rules)) = endpoint.split_once(' ') {
        RULES.get_or_init(|| LoginRules::decode(rules));
        endpoint = address;
    }
    let parse = |text: &str| text.parse().map_err(io::Error::other);
    Ok(Some([parse(client)?, parse(endpoint)?]))
}
