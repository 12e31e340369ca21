//! Puts a [`innodb_session::Session`] between the server and each client of the endpoint, so that the client outlives this server.
//!
//! Invariants:
//! - Nothing writes to a client's shared file or socket once its connection to the proxy is closed.
//! - No two clients have the same connection ID.

mod channel;
mod client;
mod events;
mod openssl;
mod shutdown;
mod sockets;
mod tls;

pub(crate) use client::{Client, before_close, bring_orphan};
pub use client::{connection_id, drain, note_crash};
pub use events::{
    account, admits, before_external_effect, has_lost_sequence_values, is_of_custom_endpoint, is_read_only,
    is_resuming, note_assigned, note_write, pin, take_assigned,
};
pub use shutdown::{IS_RETIRING, is_shutting_down, is_stopping};
