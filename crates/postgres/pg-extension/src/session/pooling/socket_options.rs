//! Keeps one session's TCP settings from becoming the backend's defaults.
//!
//! Before PostgreSQL first sets such an option, it reads the socket's value, and restores that at each later `RESET`. The socket of a
//! session that arrives from another backend already has the session's own value.
//!
//! Source: pqcomm.c (`pq_setkeepalivesidle`, `pq_settcpusertimeout`) of PostgreSQL 15.

use std::ffi::c_int;
use std::io;
use std::os::fd::AsRawFd;

use rustix::net::{AddressFamily, SocketType};

use crate::binding::pg_sys;
use crate::server::errors;
use crate::session::client_socket;

/// Runs before the setting of this name, which ends with a zero, is restored.
pub(super) fn before_restoring(name: &[u8]) {
    // SAFETY: plain settings of this process.
    let (option, configured) = unsafe {
        match name {
            b"tcp_keepalives_idle\0" => (libc::TCP_KEEPIDLE, pg_sys::tcp_keepalives_idle),
            b"tcp_keepalives_interval\0" => (libc::TCP_KEEPINTVL, pg_sys::tcp_keepalives_interval),
            b"tcp_keepalives_count\0" => (libc::TCP_KEEPCNT, pg_sys::tcp_keepalives_count),
            b"tcp_user_timeout\0" => (libc::TCP_USER_TIMEOUT, pg_sys::tcp_user_timeout),
            _ => return,
        }
    };
    // With a configured value, PostgreSQL has read the default when the backend started.
    if configured == 0
        && !client_socket::is_relayed()
        && let Err(error) = set_to_kernel_default(option)
    {
        errors::die(
            format!("cannot reset an option of the client's socket: {error}"),
            "Connect again.",
        );
    }
}

fn set_to_kernel_default(option: c_int) -> io::Result<()> {
    let unused = rustix::net::socket(AddressFamily::INET, SocketType::STREAM, None)?;
    let client = client_socket::own().ok_or(io::ErrorKind::NotConnected)?;
    let (mut value, mut bytes): (c_int, _) = (0, size_of::<c_int>() as libc::socklen_t);
    // SAFETY: both sockets are open, and each of these options is one number.
    let is_set = unsafe {
        libc::getsockopt(
            unused.as_raw_fd(),
            libc::IPPROTO_TCP,
            option,
            (&raw mut value).cast(),
            &raw mut bytes,
        ) == 0
            && libc::setsockopt(client, libc::IPPROTO_TCP, option, (&raw const value).cast(), bytes) == 0
    };
    if is_set {
        Ok(())
    } else {
        Err(io::Error::last_os_error())
    }
}
