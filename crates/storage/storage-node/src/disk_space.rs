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

impl DiskSpace {
    /// As it is now.
    pub fn of(folder: &Path) -> std::io::Result<DiskSpace> {
        let disk = rustix::fs::statvfs(folder)?;
        Ok(DiskSpace {
            free_bytes: disk.f_bavail.saturating_mul(disk.f_frsize),
            total_bytes: disk.f_blocks.saturating_mul(disk.f_frsize),
        })
    }
}
