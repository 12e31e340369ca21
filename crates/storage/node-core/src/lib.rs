//! What a storage node decides: the product and the simulator run this.
//!
//! Everything that changes a segment is decided in turns. A shell collects what arrived, has [`Segments`] decide it into a [`GroupCommit`],
//! journals and syncs what the group commit holds, and only then sends its answers and questions. Reads wait for no group commit: [`reads`] says what
//! a segment permits, and carries it out.
//!
//! Invariants (`docs/internals/protocol.md`):
//! - A group commit that the journal does not take leaves no trace in any segment, and all of its answers are refusals.
//! - A segment that is to be removed decides nothing more.

mod engines;
mod group_commit;
pub mod reads;
pub mod repairer;
mod rest;
mod segments;
pub mod subscriber;

pub use engines::Engines;
pub use group_commit::{GroupCommit, Question};
pub use rest::ALARMS_AT_ONCE_MAX;
pub use segments::{NotRepaired, Segments, StoreNotice};

#[cfg(test)]
mod tests;
