//! The writer's view of the volume: what it sends, what is durable, and how the volume is opened.
//!
//! State machines without I/O. [`Shipper`] is the writer's side of the write path (`docs/internals/protocol.md`); [`VolumeRecovery`] makes a new
//! writer epoch out of whatever the last one left (`docs/internals/protocol.md`); [`holder`] replaces copies and adds
//! groups; [`descriptor`] is the one entry that a volume has in the metadata store.
//!
//! Invariants:
//! - A flush, once sent, is never cut or linked differently; its bytes are encoded once.
//! - The durable LSN stands at record ends only and never goes back.
//! - Nothing of a volume recovery counts before its compare-and-swap of the descriptor has succeeded.

pub mod abandoned;
pub mod clock;
pub mod commit_delay;
pub mod creation;
pub mod descriptor;
pub mod fleet;
mod flush;
pub mod fork;
pub mod growth;
pub mod holder;
pub mod holds;
pub mod lease;
pub mod membership;
mod nodes;
pub mod outright;
pub mod placement;
pub mod read_quorum;
pub mod rebalancing;
pub mod reconciliation;
mod recovered;
mod recovery;
pub mod replication;
pub mod rescue;
pub mod retention;
mod shipper;
pub mod space;
pub mod spreading;
pub mod stripes;
pub mod tolerance;
pub mod transfer;

pub use descriptor::VolumeDescriptor;
pub use descriptor::first_start::{FirstStart, ForkKind};
pub use descriptor::segment_kinds::SegmentKinds;
pub use flush::{FlushParts, FlushTooLong, Share};
pub use recovered::GroupMembers;
pub use recovered::RecoveredVolume;
pub use recovery::{BeingMade, RecoveryEffect, RecoveryError, VolumeRecovery};
pub use shipper::{CopyStanding, SMALL_FLUSH_BYTES, Shipper, ShipperEffect, ShipperLimits};

#[cfg(test)]
mod tests;
