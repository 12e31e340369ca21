//! A connection to a storage node, for all its callers: instances, peers, the command line.
//!
//! [`handshake`] is both sides of the greeting and the reading of frames; [`link`] keeps one connection up; [`Caller`] is who
//! connects, and knows where; [`Outbox`] is how what is said gets written.

mod caller;
pub mod compression;
mod credentials;
pub mod handshake;
pub mod keepalive;
pub mod link;
mod outbox;
mod proof;
mod round_trip;
pub mod stream;

pub use caller::{Addresses, Caller, Distance, Location};
pub use credentials::{Credentials, Secret};
pub use link::{CallError, LinkEvent, NodeLink};
pub use outbox::Outbox;
pub use stream::Stream;
