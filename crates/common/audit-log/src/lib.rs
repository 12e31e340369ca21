//! A host's audit log: JSON lines in which each entry contains the hash of the previous one. `docs/internals/formats/audit-log.md`
//! describes the files.
//!
//! A daemon calls [`start`] once and then [`record`], which only queues the entry. A command appends with [`Log::append`].
//!
//! Invariants:
//! - Any number of processes append to one chain, and each of them may be killed at any time.
//! - A complete line is never changed. Only whole files are deleted, oldest first, after an entry has announced it.
//! - An entry that is not written is counted, and the count becomes an entry.
//! - No text in an entry can end its field or its line.

pub mod config;
mod entry;
mod files;
mod line;
mod log;
mod recorder;
mod reports;
mod retention;
mod state;
mod throttle;
mod verification;

pub use entry::{Entry, Kind, Outcome, Time};
pub use files::LogFile;
pub use line::{Head, Line};
pub use log::Log;
pub use recorder::{flush, is_started, record, record_or_wait, report_lost, start};
pub use reports::entry_of;
pub use retention::{Expiry, Retention};
pub use state::State;
pub use verification::{Anchors, Fault, Problem, Verified, Verifier};

#[cfg(test)]
mod tests;
