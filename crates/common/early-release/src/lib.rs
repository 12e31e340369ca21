//! Early lock release: a commit may become visible inside its server before it is durable, but nothing that depends on it leaves.
//!
//! An early commit first marks the [`Tables`] that it has written with its position in the log. Before a [`Session`] sends anything,
//! it waits until the marks of the tables that it has used are durable. A transaction whose reads or output cannot be followed
//! *suspends* early release for the whole server instead. `docs/internals/early-lock-release.md` has the design.
//!
//! Invariants:
//! - A commit is marked before it is visible.
//! - A commit publishes its position before it reads the number of suspensions, and a suspension is counted before it reads that
//!   position. So either the commit stays invisible, or the suspension waits for it.

pub mod config;
mod group;
mod marks;
mod session;
mod tables;

pub use group::{Group, LogSync};
pub use marks::Marks;
pub use session::Session;
pub use tables::Tables;
