//! How large a disk is, and how much of it a storage node can still have.

use std::path::Path;

/// Of the file system that a folder is on.
#[derive(Clone, Copy, Debug)]
pub struct DiskSpace {
    /// Without what is reserved for root.
    pub free_bytes: u64,
    /// Used or not.
    pub total_bytes: u64,
}

/// So many full segments of a group may share a disk, and their compactions are due at the same time.
const SHARERS_COUNT: u64 = 3;

impl DiskSpace {
    /// The most that a compaction may write, which leaves half of the reserve to the log.
    pub(crate) fn compaction_bytes_max(&self) -> u64 {
        self.free_bytes
            .saturating_sub(units::disk_reserve_bytes(self.total_bytes) / 2)
            / SHARERS_COUNT
    }

    /// The same for one that is known to free space.
    pub(crate) fn reclamation_bytes_max(&self) -> u64 {
        (self.free_bytes + io::reserve::allocated_bytes()) / (SHARERS_COUNT + 1)
    }

    /// As it is now.
    pub fn of(folder: &Path) -> std::io::Result<DiskSpace> {
        let disk = rustix::fs::statvfs(folder)?;
        Ok(DiskSpace {
            free_bytes: disk.f_bavail.saturating_mul(disk.f_frsize),
            total_bytes: disk.f_blocks.saturating_mul(disk.f_frsize),
        })
    }
}
