//! Pages on the instance's host, in memory that outlives PostgreSQL.
//!
//! Rules and layout alone: PostgreSQL's library maps the memory and holds the locks, the instance process writes to it as to a
//! file what the log did.
//!
//! While PostgreSQL runs, a page here is as it was last written or read: the process that writes a page stores it here, or removes it. So
//! the cache is to Borealis what its files are to stock PostgreSQL, with holes. After a crash it is worth as much as such files
//! before recovery: what the log changed since the last checkpoint is stale, and there is nobody who would redo it. The instance
//! process notes every change before it sends the log that has it ([`History`]), and the next life of PostgreSQL takes over
//! only pages that no later log concerns.
//!
//! Blocks that follow each other lie side by side, as far as there is room: every process maps the memory that it reads, 64 KiB at a
//! time, and a worker of a parallel query lives for one scan.
//!
//! Invariants:
//! - A key has one entry at most.
//! - Nobody reads behind a fork's end, and the backend that makes a fork longer removes or stores every page of the new part.
//! - No page of a life is taken over that knows of log behind the end that the next life begins with.
//! - Whatever is torn by a kill in the middle of a change is forgotten.

mod choice;
mod cuts;
mod disk;
mod entry;
mod geometry;
mod hash;
mod header;
mod history;
mod layout;
mod memory;
mod partition;
pub mod scan_counters;
pub mod sizing;
mod tiers;

pub use choice::choose;
pub use cuts::Cuts;
pub use disk::DiskPages;
pub use entry::{Authenticator, Entry, Facts, PartitionHeader, Usage};
pub use hash::WAYS;
pub use hash::{Hashed, NEIGHBOURS_BYTES, mix};
pub use header::{Before, Header, Life, note_failure};
pub use history::{History, Noted};
pub use layout::{HEADER_WORDS, Layout, Part, PartitionParts};
pub use memory::Memory;
pub use partition::{PageBytes, Pages, Partition};
pub use tiers::Tiers;
