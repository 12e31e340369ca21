//! How much of its disk a storage node's compactions may use.

use io::DiskSpace;

/// So many full segments of a group may share a disk, and their compactions are due at the same time.
const SHARERS_COUNT: u64 = 3;

/// The most that a compaction may write, which leaves half of the reserve to the log.
pub(crate) fn compaction_bytes_max(disk: DiskSpace) -> u64 {
    disk.free_bytes.saturating_sub(disk.reserve_bytes() / 2) / SHARERS_COUNT
}

/// The same for one that is known to free space.
pub(crate) fn reclamation_bytes_max(disk: DiskSpace) -> u64 {
    (disk.free_bytes + io::reserve::allocated_bytes()) / (SHARERS_COUNT + 1)
}
