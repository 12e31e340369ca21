//! Keeps data off file systems that live in memory, unless the operator has declared that it may be lost.

use std::path::{Path, PathBuf};

use anyhow::Result;
use cluster_records::layout::{Layout, write_atomically};
use control_api::require;

/// With `1`, every directory is temporary.
pub const VARIABLE: &str = "BOREALIS_TEMPORARY";
/// The numbers of tmpfs and ramfs in statfs(2).
const MEMORY_FILE_SYSTEMS: [u32; 2] = [0x0102_1994, 0x8584_58f6];

/// Records that the directory's data may be lost.
pub fn declare(home: &Layout) -> Result<()> {
    write_atomically(&marker(home), b"")
}

/// Fails if a restart of the machine would empty this folder, which need not exist yet, and the directory is not temporary.
pub fn check(home: &Layout, folder: &Path) -> Result<()> {
    let file_system = folder.ancestors().find_map(|path| rustix::fs::statfs(path).ok());
    let is_in_memory = file_system.is_some_and(|found| MEMORY_FILE_SYSTEMS.contains(&(found.f_type as u32)));
    let is_declared = std::env::var_os(VARIABLE).is_some_and(|value| value == "1") || marker(home).exists();
    require!(is_declared || !is_in_memory, InvalidArgument,
        "{} is in memory (tmpfs), so a restart of this machine would delete its data", folder.display();
        "choose a directory on a disk, or start the host with --temporary if the data may be lost");
    Ok(())
}

fn marker(home: &Layout) -> PathBuf {
    home.directory().join("temporary")
}
