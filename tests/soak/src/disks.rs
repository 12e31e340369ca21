//! The space that files take while daemons create and delete them.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use anyhow::{Context, Result};

/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;

/// Counts each file once, even if it has several links or is below several of the measured folders.
#[derive(Default)]
pub struct Space {
    counted_inodes: BTreeSet<u64>,
}

impl Space {
    /// The allocated bytes below `path` that no earlier call has counted.
    pub fn measure(&mut self, path: &Path) -> Result<u64> {
        self.add(path).with_context(|| format!("measure {}", path.display()))
    }

    fn add(&mut self, path: &Path) -> io::Result<u64> {
        match self.add_existing(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(0),
            other => other,
        }
    }

    fn add_existing(&mut self, path: &Path) -> io::Result<u64> {
        let metadata = path.symlink_metadata()?;
        if !self.counted_inodes.insert(metadata.ino()) {
            return Ok(0);
        }
        let mut bytes = metadata.blocks() * BLOCK_BYTES;
        if metadata.is_dir() {
            for entry in std::fs::read_dir(path)? {
                bytes += self.add(&entry?.path())?;
            }
        }
        Ok(bytes)
    }
}
