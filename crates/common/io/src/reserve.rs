//! Disk space that is allocated ahead, so that a disk which something else has filled still has room for a restart and a `DROP TABLE`.
//!
//! The reserve is a folder of empty files with allocated blocks, so copies and archives leave that space out. All processes that use
//! the folder share it. Each names it once with [`adopt`]; before that, the other functions do nothing.
//!
//! Invariant: space is released only when a process needs it, because any other program could take it then.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use rustix::fs::{FallocateFlags, fallocate, statvfs};
use rustix::io::Errno;
use units::disk_reserve_bytes;

/// The name of the folder.
pub const FOLDER: &str = "reserve";
const PIECE_BYTES: u64 = 16 << 20;
const PIECES_MAX: u64 = 32;
/// A release leaves this much free, which is enough to start a database server.
const HEADROOM_BYTES: u64 = 96 << 20;

static RESERVE: OnceLock<Reserve> = OnceLock::new();

struct Reserve {
    parent: PathBuf,
}

/// Makes the reserve in this folder the process's, and releases space if the disk is full.
pub fn adopt(parent: &Path) {
    RESERVE.get_or_init(|| Reserve {
        parent: parent.to_owned(),
    });
    release();
}

/// Allocates what is missing, as far as the disk has room beyond the space that it keeps free.
pub fn fill() -> io::Result<()> {
    RESERVE.get().map_or(Ok(()), Reserve::fill)
}

/// Releases a part if the disk is full or nearly so. Returns whether it has.
pub fn release() -> bool {
    RESERVE.get().is_some_and(Reserve::release)
}

/// How much can still be released.
pub fn allocated_bytes() -> u64 {
    RESERVE
        .get()
        .map_or(0, |reserve| reserve.pieces().map(|piece| allocation(&piece)).sum())
}

/// Runs a write that can be repeated. If it finds the disk full, it gets space from the reserve.
pub(crate) fn with_room<T>(mut write: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    loop {
        match write() {
            Err(error) if error.kind() == ErrorKind::StorageFull && release() => {}
            written => return written,
        }
    }
}

fn allocation(piece: &Path) -> u64 {
    piece.metadata().map_or(0, |file| file.blocks() * 512)
}

impl Reserve {
    fn pieces(&self) -> impl DoubleEndedIterator<Item = PathBuf> {
        (0..PIECES_MAX).map(|number| self.parent.join(FOLDER).join(number.to_string()))
    }

    /// The free bytes and all bytes of the disk.
    fn space(&self) -> io::Result<[u64; 2]> {
        let disk = statvfs(&self.parent)?;
        Ok([disk.f_bavail, disk.f_blocks].map(|blocks| blocks.saturating_mul(disk.f_frsize)))
    }

    fn fill(&self) -> io::Result<()> {
        let kept_free_bytes = disk_reserve_bytes(self.space()?[1]);
        let wanted = self.pieces().take((kept_free_bytes / 2 / PIECE_BYTES) as usize);
        for piece in wanted.filter(|piece| allocation(piece) < PIECE_BYTES) {
            // Tables get a part of the space that a drop has freed, or they could not grow again.
            if self.space()?[0] < 2 * kept_free_bytes {
                break;
            }
            match fs::create_dir(self.parent.join(FOLDER)) {
                Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
                _ => {}
            }
            let file = File::options().append(true).create(true).open(piece)?;
            match fallocate(file, FallocateFlags::KEEP_SIZE, 0, PIECE_BYTES) {
                // Such a file system, like ZFS, has reservations of its own.
                Err(Errno::OPNOTSUPP) => break,
                allocated => allocated?,
            }
        }
        Ok(())
    }

    fn release(&self) -> bool {
        let missing_bytes = self.space().map_or(0, |[free, _]| HEADROOM_BYTES.saturating_sub(free));
        // Another process may remove the same pieces. Some file systems report the space only later.
        let removed = self.pieces().rev().filter(|piece| fs::remove_file(piece).is_ok());
        0 < removed.take(missing_bytes.div_ceil(PIECE_BYTES) as usize).count()
    }
}
