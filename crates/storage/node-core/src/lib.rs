//! What a storage node decides: the product and the simulator run this.
//!
//! Everything that changes a segment is decided in turns. A shell collects what arrived, has [`Segments`] decide it into a [`Turn`],
//! journals and syncs what the turn holds, and only then sends its answers and questions. Reads wait for no turn: [`reads`] says what
//! a segment permits, and carries it out.
//!
//! Invariants (`docs/internals/protocol.md`):
//! - A turn that the journal does not take leaves no trace in any segment, and all of its answers are refusals.
//! - A segment that is to be removed decides nothing more.

mod engines;
pub mod mender;
pub mod reads;
mod rest;
mod segments;
mod turn;

pub use engines::Engines;
pub use rest::ALARMS_AT_ONCE_MAX;
pub use segments::{NotMended, Segments, StoreNotice};
pub use turn::{Question, Turn};

#[cfg(test)]
mod tests;
