//! How PostgreSQL's logical replication slots are kept in the volume.
//!
//! The library logs each [`Change`] of a slot in the WAL. The instance process applies it to the volume's catalog ([`store`]), from
//! which the next writer gets its files. `docs/internals/formats/slots.md` describes the formats.

mod change;
pub mod config;
mod mapping;
mod state;
pub mod store;
mod version;

pub use change::{Change, Invalidation, Progress};
pub use mapping::Mapping;
pub use state::{STATE_BYTES, State};

/// The socket beside the page broker's on which the instance process serves WAL from the volume.
pub const WAL_SOCKET: &str = "wal";
/// Marks the length of a frame on that socket if the frame is an error message.
pub const ERROR_FRAME: u32 = 1 << 31;
/// Where PostgreSQL keeps the folders `snapshots` and `mappings`.
pub const LOGICAL_FOLDER: &str = "pg_logical";
/// Where those folders wait during a promotion, because a restartpoint would delete their files before the slots are loaded.
pub const STAGED_FOLDER: &str = "borealis_logical";
