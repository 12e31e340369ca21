//! The library's own settings that are numbers: what they are if nobody says, and between what they may be.

/// Bounds of a setting.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Range {
    /// If nobody says.
    pub default: i32,
    /// The least.
    pub min: i32,
    /// The most.
    pub max: i32,
}

const fn range(default: i32, min: i32, max: i32) -> Range {
    Range { default, min, max }
}

/// `borealis.cache_size`, in KiB. A cluster's own default follows the memory of its host.
pub const CACHE_KIB: Range = range(64 << 10, 128, i32::MAX);
/// `borealis.cache_disk_size`, in MiB.
pub const CACHE_DISK_MIB: Range = range(0, 0, 64 << 20);
/// `borealis.overlay_size`, in KiB.
pub const OVERLAY_KIB: Range = range(64 << 10, 256, 1 << 30);
/// `borealis.spill_size_max`, in MiB.
pub const SPILL_MIB: Range = range(4 << 10, 1, 1 << 20);
/// `borealis.relation_sizes`, in forks.
pub const RELATION_SIZES: Range = range(1 << 18, 1 << 10, 1 << 26);
/// `borealis.readahead_blocks`, in pages.
pub const READAHEAD_BLOCKS: Range = range(32, 1, 1024);
