//! The size of a folder, and the time that a plain copy of it takes.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use harness::new_directory;

/// The size of the files in a folder. One that is deleted meanwhile does not count.
pub fn folder_bytes(folder: &Path) -> Result<u64> {
    let sizes = std::fs::read_dir(folder)?.map(|file| Ok(file?.metadata().map_or(0, |file| file.len())));
    sizes.sum()
}

/// The time of `cp` and `sync` with cold caches.
pub fn time_plain_copy(folders: &[PathBuf]) -> Result<Duration> {
    let target = new_directory("bench-copy");
    drop_caches();
    let began = Instant::now();
    let copied = Command::new("cp")
        .args(["-r", "--parents"])
        .args(folders)
        .arg(&target)
        .status()?;
    ensure!(copied.success(), "cp failed");
    ensure!(
        Command::new("sync").arg("-f").arg(&target).status()?.success(),
        "sync failed"
    );
    let took = began.elapsed();
    std::fs::remove_dir_all(&target)?;
    Ok(took)
}

/// Empties the kernel's page cache.
pub fn drop_caches() {
    let synced = Command::new("sync").status();
    if !synced.is_ok_and(|status| status.success()) || std::fs::write("/proc/sys/vm/drop_caches", "3").is_err() {
        println!("caches cannot be dropped by this user: they are warm");
    }
}
