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

use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;

use crate::space::DiskSpace;

const FOLDER: &str = "reserve";
const PIECE_BYTES: u64 = 16 << 20;
const PIECES_MAX: u64 = 32;
/// A release leaves this much free, which is enough to start a database server.
const HEADROOM_BYTES: u64 = 96 << 20;

/// The folder that contains the reserve's.
static PARENT: OnceLock<PathBuf> = OnceLock::new();

/// Makes the reserve in this folder the process's, and releases space if the disk is full.
pub fn adopt(parent: &Path) {
    PARENT.get_or_init(|| parent.to_owned());
    release();
}

/// Allocates what is missing, as far as the disk has room beyond the space that it keeps free.
pub fn fill() -> io::Result<()> {
    let Some(parent) = PARENT.get() else {
        return Ok(());
    };
    let kept_free_bytes = DiskSpace::of(parent)?.reserve_bytes();
    let wanted = pieces(parent).take((kept_free_bytes / 2 / PIECE_BYTES) as usize);
    for piece in wanted.filter(|piece| allocation(piece) < PIECE_BYTES) {
        // Tables get a part of the space that a drop has freed, or they could not grow again.
        if DiskSpace::of(parent)?.free_bytes < 2 * kept_free_bytes {
            break;
        }
        match fs::create_dir(parent.join(FOLDER)) {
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

/// Releases a part if the disk is full or nearly so. Returns whether it has.
pub fn release() -> bool {
    let Some(parent) = PARENT.get() else {
        return false;
    };
    let missing_bytes = DiskSpace::of(parent).map_or(0, |disk| HEADROOM_BYTES.saturating_sub(disk.free_bytes));
    // Another process may remove the same pieces. Some file systems report the space only later.
    let removed = pieces(parent).rev().filter(|piece| fs::remove_file(piece).is_ok());
    0 < removed.take(missing_bytes.div_ceil(PIECE_BYTES) as usize).count()
}

/// How much can still be released.
pub fn allocated_bytes() -> u64 {
    let pieces = PARENT.get().into_iter().flat_map(|parent| pieces(parent));
    pieces.map(|piece| allocation(&piece)).sum()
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

fn pieces(parent: &Path) -> impl DoubleEndedIterator<Item = PathBuf> {
    (0..PIECES_MAX).map(|number| parent.join(FOLDER).join(number.to_string()))
}
