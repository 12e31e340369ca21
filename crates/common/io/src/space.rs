//! How large a disk is, and how much of it is free.

use std::path::Path;

/// The space of the file system that a path is on.
#[derive(Clone, Copy, Debug)]
pub struct DiskSpace {
    /// Without what is reserved for root.
    pub free_bytes: u64,
    /// Used or not. Some network file systems report zero.
    pub total_bytes: u64,
}

impl DiskSpace {
    /// As it is now.
    pub fn of(path: &Path) -> std::io::Result<DiskSpace> {
        let disk = rustix::fs::statvfs(path)?;
        Ok(DiskSpace {
            free_bytes: disk.f_bavail.saturating_mul(disk.f_frsize),
            total_bytes: disk.f_blocks.saturating_mul(disk.f_frsize),
        })
    }

    /// How much tables and backups leave free, for restarts and for dropping tables.
    pub fn reserve_bytes(&self) -> u64 {
        units::disk_reserve_bytes(self.total_bytes)
    }
}
