//! A file system of limited size, which a test can fill.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::{new_directory, run_tool};

/// It is mounted until it is dropped.
pub struct SmallDisk {
    folder: PathBuf,
}

impl SmallDisk {
    /// The error says why this machine lets a test mount none.
    pub fn probe() -> Result<()> {
        let folder = new_directory("mount");
        let tried = SmallDisk::over_empty(&folder, 1 << 20).map(drop);
        fs::remove_dir(&folder).context("remove a folder of this test")?;
        tried
    }

    /// Moves a folder to a disk of its own. No process may work in it.
    pub fn mount(folder: &Path, bytes_count: u64) -> Result<SmallDisk> {
        let aside = folder.with_extension("aside");
        fs::rename(folder, &aside)?;
        fs::create_dir(folder)?;
        let disk = SmallDisk::over_empty(folder, bytes_count)?;
        // Owner and mode as before, too.
        run_tool(Command::new("cp").arg("-a").arg(aside.join(".")).arg(folder))?;
        fs::remove_dir_all(&aside)?;
        Ok(disk)
    }

    /// The same; `None` where the machine does not permit it.
    pub fn mount_if_permitted(folder: &Path, bytes_count: u64) -> Result<Option<SmallDisk>> {
        let Err(why) = SmallDisk::probe() else {
            return SmallDisk::mount(folder, bytes_count).map(Some);
        };
        test_support::skip(format_args!("it needs to mount a file system: {why:#}"));
        Ok(None)
    }

    fn over_empty(folder: &Path, bytes_count: u64) -> Result<SmallDisk> {
        let options = format!("size={bytes_count},mode=0700");
        run_tool(
            Command::new("mount")
                .args(["-t", "tmpfs", "-o", &options, "tmpfs"])
                .arg(folder),
        )?;
        Ok(SmallDisk {
            folder: folder.to_owned(),
        })
    }

    /// Where it is mounted.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// The file that [`SmallDisk::fill`] writes.
    pub fn ballast(&self) -> PathBuf {
        self.folder.join("ballast")
    }

    /// Fills it to the last byte, and answers how many bytes that took.
    pub fn fill(&self) -> Result<u64> {
        match std::io::copy(&mut std::io::repeat(0x5a), &mut File::create(self.ballast())?) {
            Err(error) if error.kind() == ErrorKind::StorageFull => Ok(self.ballast().metadata()?.len()),
            written => written.context("fill a small disk"),
        }
    }

    /// It takes no more files and folders than it has now. A real disk that is full has no block for a folder; this one needs none.
    pub fn limit_names(&self) -> Result<()> {
        let disk = rustix::fs::statvfs(&self.folder)?;
        self.remount(disk.f_files - disk.f_ffree)
    }

    /// Lifts that limit.
    pub fn free_names(&self) -> Result<()> {
        self.remount(1 << 20)
    }

    fn remount(&self, names_max: u64) -> Result<()> {
        let options = format!("remount,nr_inodes={names_max}");
        run_tool(Command::new("mount").args(["-o", &options]).arg(&self.folder))
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Lazily: a daemon that a failed test left behind may still use it.
        if let Err(error) = run_tool(Command::new("umount").arg("-l").arg(&self.folder)) {
            eprintln!("{} stays mounted: {error:#}", self.folder.display());
        }
    }
}
