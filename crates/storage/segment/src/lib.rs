//! One of the six copies of a protection group: what it accepts, promises, acknowledges and serves.
//!
//! [`Segment`] is a state machine without I/O. Its shell (`storage-node`, `sim`) carries out the [`Effect`]s in order and
//! keeps one rule: nothing that a step answers with [`Effect::Answer`] leaves before everything that this and earlier
//! steps journaled is synced. The bytes of the log live in the page store; here is only how batches hang together.
//!
//! Invariants (`docs/internals/protocol.md`):
//! - A promise is journaled in the same step that answers it, and everything of an older epoch is refused from then on.
//! - Links, completeness and durable positions are (epoch, LSN): batches of two reigns at one LSN never stand for each
//!   other.
//! - The complete position moves over contiguous, visible batches only. It goes back only when a new timeline leaves the
//!   old one below it.
//! - A segment that lost something it acknowledged gives data, but neither votes nor acknowledges.

mod catch_up;
mod chain;
mod copy_slots;
mod effect;
mod grants;
mod segment;
mod state;

pub use chain::Link;
pub use copy_slots::{CopySlots, SLOTS};
pub use effect::{Effect, PartId, Reach, Read};
pub use segment::Segment;
pub use segment::copying::Taken;
pub use segment::journal::Forgets;
pub use segment::repair::{Needs, RepairStep};
pub use state::{SegmentState, StateError};

#[cfg(test)]
mod tests;
