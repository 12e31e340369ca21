//! The socket that a server gets for a client of another host.
//!
//! It is one end of a Unix socket pair, and the proxy relays the other end. That end's abstract name holds the client's address, so
//! the address follows the socket into every process. Nobody can connect to the name, and a TCP client cannot have one.

use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;

use rustix::net::SocketAddrUnix;
use rustix::rand::{GetRandomFlags, getrandom};

const PREFIX: &str = "borealis-client ";

/// Returns the server's end and the proxy's end. Neither blocks.
pub fn pair(client: SocketAddr) -> io::Result<(UnixStream, UnixStream)> {
    let (served, relayed) = UnixStream::pair()?;
    let mut unique = [0; 8];
    getrandom(&mut unique, GetRandomFlags::empty())?;
    let name = format!("{PREFIX}{client} {:x}", u64::from_ne_bytes(unique));
    rustix::net::bind(&relayed, &SocketAddrUnix::new_abstract_name(name.as_bytes())?)?;
    served.set_nonblocking(true)?;
    relayed.set_nonblocking(true)?;
    Ok((served, relayed))
}

/// The address of the client, if this is the server's end of a [`pair`]. The socket must have come from the proxy.
pub fn client_address(socket: impl AsFd) -> Option<SocketAddr> {
    let peer = SocketAddrUnix::try_from(rustix::net::getpeername(socket).ok()??).ok()?;
    let name = str::from_utf8(peer.abstract_name()?).ok()?;
    name.strip_prefix(PREFIX)?.split_once(' ')?.0.parse().ok()
}
