//! Room on the local disk that the instance holds back. A table's first use since the start writes its definition there, and shall not
//! wait for a disk that temporary tables have filled.

use std::cell::Cell;
use std::fs::File;
use std::io;
use std::path::Path;
use std::time::Duration;

use rustix::fs::{FallocateFlags, fallocate, fstatvfs};
use rustix::io::Errno;

use crate::local::make_file;

/// Enough for the definitions of some thousand tables.
const RESERVE_BYTES: u64 = 16 << 20;
/// It is given up in pieces: what has filled the disk takes the rest of each.
const PIECE_BYTES: u64 = 256 << 10;
/// After an error that the reserve cannot help with.
const PAUSE: Duration = Duration::from_millis(200);

/// The room, as a file.
pub struct Reserve {
    file: File,
    bytes_count: Cell<u64>,
    /// Threads of the server that wait for a file, and the last error that made one wait.
    waiting: Cell<(usize, Errno)>,
}

impl Reserve {
    /// An empty one.
    pub fn within(folder: &Path) -> io::Result<Reserve> {
        Ok(Reserve {
            file: make_file(&folder.join("reserve"))?,
            bytes_count: Cell::new(0),
            waiting: Cell::new((0, Errno::NOSPC)),
        })
    }

    /// Makes it whole, if the disk has as much again.
    pub fn fill(&self) {
        let has_room =
            || fstatvfs(&self.file).is_ok_and(|disk| 2 * RESERVE_BYTES <= disk.f_bavail.saturating_mul(disk.f_frsize));
        // A file system that sets no room aside leaves the server without a reserve.
        if self.bytes_count.get() < RESERVE_BYTES
            && has_room()
            && fallocate(&self.file, FallocateFlags::empty(), 0, RESERVE_BYTES).is_ok()
        {
            self.bytes_count.set(RESERVE_BYTES);
        }
    }

    /// Tries until there is room: the server would take a file with an error for missing, and InnoDB would pass over its undo.
    pub async fn insist<T>(&self, path: &[u8], lay_out: impl AsyncFn() -> io::Result<T>) -> io::Result<T> {
        let mut waits = false;
        let laid_out = loop {
            let tried = lay_out().await;
            let error = match tried.as_ref().err().and_then(Errno::from_io_error) {
                Some(Errno::NOSPC | Errno::DQUOT) if self.give_piece() => continue,
                Some(error @ (Errno::NOSPC | Errno::DQUOT | Errno::MFILE | Errno::NFILE)) => error,
                _ => break tried,
            };
            if !std::mem::replace(&mut waits, true) {
                tracing::warn!(%error, path = %path.escape_ascii(), "directory.lay_out: the server waits for room");
                self.waiting.update(|(count, _)| (count + 1, error));
            }
            tokio::time::sleep(PAUSE).await;
        };
        self.waiting
            .update(|(count, error)| (count - usize::from(waits), error));
        laid_out
    }

    /// What `status` says while the server waits.
    pub fn complaint(&self, server: &str) -> Option<String> {
        let (count, error) = self.waiting.get();
        (0 < count).then(|| format!("{server} waits for room in the instance's folder: {error}"))
    }

    fn give_piece(&self) -> bool {
        let Some(left) = self.bytes_count.get().checked_sub(PIECE_BYTES) else {
            return false;
        };
        self.bytes_count.set(left);
        let given = self.file.set_len(left);
        given
            .inspect_err(|error| tracing::warn!(%error, "reserve.give"))
            .is_ok()
    }
}
