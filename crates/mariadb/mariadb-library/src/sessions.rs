//! Puts a [`mariadb_session::Session`] between MariaDB and each client of the endpoint, so that the client outlives this server.
//!
//! Invariants:
//! - Nothing writes to a client's shared file or socket once its connection to the proxy is closed.
//! - No two clients have the same connection ID.

mod channel;
mod client;
mod hooks;
mod offsets;
mod openssl;
mod server;
mod sockets;
mod tls;

pub(crate) use client::{Client, before_close, bring_orphan, drain};
pub(crate) use hooks::{
    NEXT_CONNECTION_ID, admits, before_external_effect, install, is_of_custom_endpoint, is_read_only, is_resuming,
};
pub(crate) use server::{IS_RETIRING, are_supported, is_shutting_down};
