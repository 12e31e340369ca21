//! The session of a client of MariaDB or MySQL, written where it outlives the server.
//!
//! The proxy shares a memory file with the server's library for each client. A [`Session`] stands between the server and the client's
//! socket, and records in that file how far the conversation is and what the session has. When the server exits, the proxy reads a
//! [`DetachedSession`] from the file, and the next server's [`Session`] logs in and restores it without the client.
//!
//! Invariants:
//! - The server may be killed at any instruction. The head that it published last, with the kernel's counts, is true then.
//! - No byte is lost or sent twice, no statement runs twice, and no TLS nonce is used for two contents.
//! - Error 1213 is reported only for a request that has committed nothing.
//! - The end of an answer leaves only after the state that it confirms is published.

pub mod config;
mod detached;
mod head;
pub mod layout;
mod login;
mod packet;
mod profile;
mod response;
mod restoration;
mod server;
mod session;
mod sql;
mod statements;
mod wire;

pub use detached::{Checkpoint, Checkpoints, Description, DetachedSession, Fate};
pub use head::{Facts, Head, Outcome, Phase, PinReason, ReadAt, Results};
pub use login::{Account, Handshake};
pub use server::Server;
pub use session::{Beginning, Session};
pub use wire::Channel;
