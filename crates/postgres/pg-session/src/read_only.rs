//! How the proxy tells a new backend that its client may only read.
//!
//! The proxy cannot change the startup message of a client with TLS, and may have no socket for the backend's calls.

use std::net::IpAddr;

/// Precedes the addresses that a backend gets for a forwarded client.
pub const PREFIX: &str = "read-only ";
/// A client of 127.0.0.1 is not forwarded, so the proxy connects for it from this /24 within loopback.
const NETWORK: [u8; 3] = [127, 66, 80];

/// One of the source addresses in that network.
pub fn source_address(index: u8) -> IpAddr {
    let [first, second, third] = NETWORK;
    IpAddr::from([first, second, third, index])
}

/// Whether this is a [`source_address`].
pub fn is_source(address: IpAddr) -> bool {
    matches!(address.to_canonical(), IpAddr::V4(address) if address.octets().starts_with(&NETWORK))
}
