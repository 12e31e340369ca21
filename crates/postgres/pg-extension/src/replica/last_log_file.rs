//! A promoted reader keeps its last WAL file, where PostgreSQL would copy it.
//!
//! PostgreSQL copies the file for a new timeline, which takes a sixth of a failover. Here the timeline stays, so the copy would only
//! take its original's place. At the first write the copy's name is given to the original, and PostgreSQL renames that.
//!
//! Invariant: writes are left out only for a file that has lost its name, and began as the original does.
//!
//! Source: xlog.c (`XLogInitNewTimeline`, `XLogFileCopy`, `InstallXLogFileSegment`) of PostgreSQL 15.

use std::cell::{Cell, RefCell};
use std::ffi::{c_int, c_void};
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::fd::BorrowedFd;
use std::os::unix::fs::MetadataExt;

use units::Lsn;

use crate::binding::pg_sys;

thread_local! {
    /// The original, until the copy begins.
    static ORIGINAL: RefCell<Option<String>> = const { RefCell::new(None) };
    /// The copy that has lost its name, and how many bytes PostgreSQL has yet to write to it.
    static NAMELESS: Cell<(c_int, usize)> = const { Cell::new((-1, 0)) };
}

fn file_bytes() -> u64 {
    // SAFETY: set before the first fork.
    unsafe { pg_sys::wal_segment_size as u64 }
}

/// In the startup process, whose replay of this `timeline` has ended at `end`.
pub fn keep(timeline: u32, end: Lsn) {
    let (high, low) = (end.raw() >> 32, end.raw() as u32 as u64 / file_bytes());
    ORIGINAL.set(Some(format!("pg_wal/{timeline:08X}{high:08X}{low:08X}")));
}

/// Whether the server's `write` is a part of that copy. Signal handlers come here, too, but never with a whole page.
///
/// # Safety
/// As for `write`.
#[inline]
pub unsafe fn skips_write(file: c_int, from: *const c_void, bytes: usize) -> bool {
    if bytes == pg_sys::XLOG_BLCKSZ as usize {
        // SAFETY: the server's own arguments: an open file, and so many bytes.
        let (copy, page) = unsafe {
            (
                BorrowedFd::borrow_raw(file),
                std::slice::from_raw_parts(from.cast(), bytes),
            )
        };
        // Any other file has no such name, and after a failure the copy still has its own.
        let is_left_out = |original: &mut String| take_name(original, copy, page).unwrap_or(false);
        if ORIGINAL
            .with_borrow_mut(|original| original.take_if(is_left_out))
            .is_some()
        {
            NAMELESS.set((file, file_bytes() as usize));
        }
        if let (nameless, left @ 1..) = NAMELESS.get()
            && nameless == file
        {
            NAMELESS.set((file, left - bytes));
            return true;
        }
    }
    false
}

/// `false`: this is not the first page of a copy.
fn take_name(original: &str, copy: BorrowedFd<'_>, page: &[u8]) -> io::Result<bool> {
    let name = format!("pg_wal/xlogtemp.{}", std::process::id());
    let (mut source, mut first) = (File::open(original)?, vec![0; page.len()]);
    source.read_exact(&mut first)?;
    let is_copy = fs::metadata(&name)?.ino() == rustix::fs::fstat(copy)?.st_ino && first == page;
    if is_copy {
        let link = format!("{name}.link");
        fs::hard_link(original, &link)?;
        fs::rename(link, name)?;
    }
    Ok(is_copy)
}
