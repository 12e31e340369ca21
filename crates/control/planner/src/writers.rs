//! Several writers, each with a volume of its own (`docs/internals/decisions/0025-each-writer-has-a-fork.md`).
//!
//! Galera gives all commits one order, and each volume has a prefix of it. A commit is durable only on the volume of the writer that
//! has acknowledged it. The writers therefore share a record, [`Group`], of the volumes that count.
//!
//! - [`policy`] chooses what a writer does next. A wrong choice costs a restart, but never a commit.
//! - [`steps`] has the procedures that change the record. Each may be interrupted or delayed at any point.
//!
//! Invariants:
//! - The most advanced member has every acknowledged commit, and all other members are prefixes of it.
//! - A server acknowledges commits only on a member, in an epoch that the record names.
//! - A volume stops being a member only after it was fenced, and while another member is at least as advanced.

mod group;
pub mod policy;
pub mod steps;
#[cfg(test)]
mod tests;

pub use group::{Backtrack, Conflict, Group, Member, Point, Slot};
