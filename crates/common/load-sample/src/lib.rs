//! The sample of active sessions and query counts that the engines' libraries report.
//!
//! A library listens on the Unix socket [`SOCKET`], and answers each connection with one [`Sample`] as JSON.
//!
//! Invariants:
//! - A statement's literals and comments never leave the database server.
//! - A session that counts its work takes no lock and never waits.

mod normalization;
mod sample;
mod table;

pub use normalization::{Dialect, STATEMENT_BYTES_MAX, normalize};
pub use sample::{CPU, Counters, QueryCounts, SOCKET, STORAGE_READ, Sample, Session};
pub use table::{QUERIES_MAX, QueryTable, SharedText, Statement};
