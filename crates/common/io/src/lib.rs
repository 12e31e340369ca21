//! The seam between what Borealis does and what the machine does: here its disk.
//!
//! Shells pass [`RealDisk`]; tests and the simulator pass [`MemoryDisk`], which can lose power, fill up and fail to sync.
//! Everything is synchronous: code that must not wait calls from a thread of its own.

mod at_once;
mod direct;
mod disk;
mod memory;
mod pacing;
mod real;
mod replace;
pub mod reserve;
mod space;
mod syncing;

pub use at_once::{at_once, prefetching};
pub use disk::Disk;
pub use memory::MemoryDisk;
pub use pacing::yield_disk;
pub use real::RealDisk;
pub use replace::{Access, replace_file};
pub use space::DiskSpace;
pub use syncing::sync_tree;
