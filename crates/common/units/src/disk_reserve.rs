//! The disk space that growth must not take.

/// What stays free on a storage node's disk of this size, for drops, restarts and the compactions that free space.
pub fn disk_reserve_bytes(total_bytes: u64) -> u64 {
    (total_bytes / 4).min(1 << 30)
}
