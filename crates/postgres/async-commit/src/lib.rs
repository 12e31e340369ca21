//! The rules that bound what asynchronous commits can lose.
//!
//! PostgreSQL acknowledges a commit before it is durable only if it fits into the loss [`Window`], and while the instance process gives
//! its [`Permit`]. Both processes meet in a [`shared`] file. After a failover, [`survival`] tells whether a session's commits were lost.
//!
//! Invariant: the acknowledged commits that are not durable span less time than the window, and at most
//! [`config::WINDOW_BYTES_MAX`] of WAL.

pub mod config;
mod permit;
pub mod shared;
pub mod survival;
mod window;

pub use permit::{Deadlines, Permit, Progress};
pub use window::{Commit, Window};
