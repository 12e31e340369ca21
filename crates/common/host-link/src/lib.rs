//! Mutually authenticated connections between hosts.
//!
//! A connection begins with a [`Route`] in clear text, from which the gateway learns who serves it. A TLS 1.3 handshake and the
//! server's verdict follow. `docs/internals/formats/wire.md` has the bytes.
//!
//! Invariants:
//! - A peer is identified by its certificate and by the list of members, never by its address.
//! - A certificate is verified against the authorities of the one region that its holder claims, or that was dialled.
//! - Certificates and members are read for each connection, and no TLS session is resumed, so changes need no restart.
//! - The client sends no data until the server has confirmed the route inside TLS.

mod certificates;
mod identity;
pub mod join;
mod link;
mod listener;
pub mod message;
mod pending;
mod permissions;
mod refusal;
mod region;
mod route;
mod stream;
mod tls;

pub use certificates::{Authority, Certificates, Keys, PublicKeys, is_renewal_due};
pub use identity::{Identity, Role};
pub use link::{HANDSHAKE_TIMEOUT, HostLink, REGION_HANDSHAKE_TIMEOUT};
pub use listener::Listener;
pub use pending::Pending;
pub use refusal::{Refusal, log_failure};
pub use region::{Members, PeerRegion, foreign_host, split_host};
pub use route::{Route, Service};
pub use stream::Stream;

#[cfg(test)]
mod tests;
