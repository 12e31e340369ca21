//! Decides which region of a global database writes (`docs/internals/global-database.md`).
//!
//! Each region has an ordinary volume with its own epochs. All of them contain the same flushes at the same LSNs, as far as their
//! [`History`] agrees. The regions share no store: each keeps a [`Record`], and merges what the others send into it.
//!
//! Invariants:
//! - This crate has no clock, socket, file or thread.
//! - Merging is commutative, so regions that can exchange messages converge on one primary.

pub mod config;
mod history;
mod log_ages;
mod members;
pub mod peer;
pub mod progress;
pub mod protocol;
mod record;
pub mod report;
mod serialization;
pub mod switchover;
#[cfg(test)]
mod tests;

pub use history::{History, Term};
pub use members::{Member, Settings, Shared};
pub use record::{Duty, Intent, Opened, Record, Refusal, Surplus, SurplusRequest};
