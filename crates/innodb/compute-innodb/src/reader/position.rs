//! The file that a reader's server rewrites whenever it has applied a group of events.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use innodb_messages::maintenance::POSITION_FILE;
use rustix::fs::{Mode, OFlags};

/// Tells how far the replica has applied the source's events, without running a statement.
pub(super) struct AppliedPosition {
    file: File,
    line: usize,
}

impl AppliedPosition {
    pub(super) fn open(folder: &Path, line: usize) -> io::Result<AppliedPosition> {
        let (path, flags) = (folder.join(POSITION_FILE), OFlags::NONBLOCK | OFlags::CLOEXEC);
        let file = server_user::impersonate(|| rustix::fs::open(&path, flags, Mode::empty()))?.into();
        Ok(AppliedPosition { file, line })
    }

    /// A read that overlaps a write may mix two numbers, so this is the lower of two readings.
    pub(super) fn read(&self) -> io::Result<Option<u32>> {
        let read = || {
            let mut bytes = [0; 1024];
            let count = self.file.read_at(&mut bytes, 0)?;
            io::Result::Ok(
                String::from_utf8_lossy(&bytes[..count])
                    .lines()
                    .nth(self.line)
                    .and_then(|line| line.parse().ok()),
            )
        };
        Ok(read()?.min(read()?))
    }
}
