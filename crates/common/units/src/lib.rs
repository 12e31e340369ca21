//! Positions, names and quantities: the vocabulary of every other crate.
//!
//! Everything that can be mistaken for something else has a type of its own, prints the way an operator would write it
//! and orders the way the protocol needs it. This crate depends on nothing.

pub mod checks;
mod disk_reserve;
mod engine;
mod identity;
pub mod injected_bugs;
mod page;
mod position;

pub use disk_reserve::disk_reserve_bytes;
pub use engine::{EngineId, is_page_size};
pub use identity::{ClusterId, GroupId, ParseIdentityError, SegmentId, SegmentKind, VolumeId, Zone};
pub use page::{ForkKey, PAGE_BYTES, Page, PageKey, RelationKey, fork};
pub use position::{ByteCount, Epoch, Lsn, ParseLsnError, Position};
