//! Where a pid means something: one boot of one machine, and one directory.

use std::fmt::{Display, Formatter};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Another one with every boot.
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// The directory that a pid file stands in the name of, in the boot that it was written in. A copied directory is another one,
/// and so is the same one after a boot; one that was renamed stays what it is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Home {
    boot: String,
    device: u64,
    inode: u64,
}

impl Home {
    /// That of a directory, now.
    pub fn of(directory: &Path) -> io::Result<Home> {
        let directory = std::fs::metadata(directory)?;
        Ok(Home {
            boot: boot(),
            device: directory.dev(),
            inode: directory.ino(),
        })
    }
}

/// Where the kernel names no boot, directory, pid and start time have to do.
fn boot() -> String {
    std::fs::read_to_string(BOOT_ID).map_or_else(|_| "-".to_owned(), |id| id.trim().to_owned())
}

impl Display for Home {
    fn fmt(&self, out: &mut Formatter<'_>) -> std::fmt::Result {
        write!(out, "{} {}:{}", self.boot, self.device, self.inode)
    }
}
