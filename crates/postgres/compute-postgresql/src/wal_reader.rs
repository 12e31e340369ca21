//! Reads the WAL that the writer has flushed from its files, which are normally still in the kernel's cache.
//!
//! Invariant: it reads nothing beyond a position that the server has reported as flushed.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use pg_local_files::{LocalFile, LocalKeys};
use rustix::fs::{Mode, OFlags};
use server_user::impersonate;
use units::Lsn;

use crate::channel::Notices;

/// The most that is read at once.
const READ_BYTES_MAX: usize = 256 << 10;

/// The WAL files of one server.
pub(crate) struct WalFiles {
    pub(crate) data_directory: PathBuf,
    pub(crate) timeline: u32,
    pub(crate) file_bytes: u64,
    pub(crate) keys: Option<LocalKeys>,
}

impl WalFiles {
    /// The number of the file that has the byte at `lsn`.
    pub(crate) fn number(&self, lsn: Lsn) -> u64 {
        lsn.raw() / self.file_bytes
    }

    fn open(&self, lsn: Lsn) -> io::Result<(File, Option<LocalFile>)> {
        let name = pg_datadir::wal_file(self.timeline, lsn, self.file_bytes);
        // The server could put a FIFO there. An access time would change the inode again after each of its writes.
        let flags = OFlags::RDONLY | OFlags::CLOEXEC | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOATIME;
        impersonate(|| rustix::fs::open(self.data_directory.join(&name), flags, Mode::empty()))
            .map(|file| (File::from(file), LocalFile::at(&name)))
            .map_err(|error| io::Error::new(error.kind(), format!("open {name}: {error}")))
    }
}

/// See the module.
pub(crate) struct WalReader {
    pub(crate) files: WalFiles,
    notices: Notices,
    /// Where the next read begins.
    position: Lsn,
    flushed: Lsn,
    /// The file at `position`, once it has been opened.
    file: Option<(File, Option<LocalFile>)>,
    buffer: Vec<u8>,
}

impl WalReader {
    pub(crate) fn new(files: WalFiles, notices: Notices, start: Lsn) -> WalReader {
        WalReader {
            files,
            notices,
            position: start,
            flushed: start,
            file: None,
            buffer: vec![0; READ_BYTES_MAX],
        }
    }

    /// The end of what has been read.
    pub(crate) fn position(&self) -> Lsn {
        self.position
    }

    pub(crate) fn note_flushed(&mut self, flushed: Lsn) {
        self.flushed = self.flushed.max(flushed);
    }

    /// Closes the file, because the server may recycle it while it has no slot.
    pub(crate) fn close(&mut self) {
        self.file = None;
    }

    /// Waits until there may be WAL to read. Cancel-safe.
    pub(crate) async fn wait(&mut self) -> io::Result<()> {
        if self.position < self.flushed {
            // A backlog is always readable, and would keep the tasks that send flushes and serve pages from running.
            tokio::task::yield_now().await;
        } else {
            let flushed = self.notices.next().await?;
            self.note_flushed(flushed);
        }
        Ok(())
    }

    /// The next bytes and where they begin, if any are flushed.
    pub(crate) fn read(&mut self) -> io::Result<Option<(Lsn, &[u8])>> {
        let start = self.position;
        let Some(flushed_bytes @ 1..) = self.flushed.raw().checked_sub(start.raw()) else {
            return Ok(None);
        };
        let offset = start.raw() % self.files.file_bytes;
        let rest_bytes = self.files.file_bytes - offset;
        let bytes = flushed_bytes.min(rest_bytes).min(self.buffer.len() as u64);
        let (file, id) = self.file.take().map_or_else(|| self.files.open(start), Ok)?;
        let buffer = &mut self.buffer[..bytes as usize];
        file.read_exact_at(buffer, offset)?;
        if let Some((keys, id)) = self.files.keys.as_ref().zip(id) {
            keys.apply_to_wal(id, offset, buffer);
        }
        self.file = (bytes < rest_bytes).then_some((file, id));
        self.position = start.advanced_by(bytes);
        Ok(Some((start, buffer)))
    }
}
