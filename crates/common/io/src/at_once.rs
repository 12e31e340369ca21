//! Reading only what needs no waiting for the disk.
//!
//! A thread that serves many callers may read for one of them as long as that holds up nobody else: what the operating system
//! has in memory, it gives at once; for the rest a thread is needed that can wait.

use std::cell::Cell;
use std::fs::File;
use std::io::{self, ErrorKind, IoSliceMut};

use rustix::io::{Errno, ReadWriteFlags, preadv2};

thread_local! {
    static IS_ASKED_FOR: Cell<bool> = const { Cell::new(false) };
}

/// Until it is dropped, also by a panic.
struct Asked {
    before: bool,
}

impl Drop for Asked {
    fn drop(&mut self) {
        IS_ASKED_FOR.set(self.before);
    }
}

/// Runs `body`, in which a read of [`RealDisk`](crate::RealDisk) that would wait for the disk is an error of the kind
/// [`ErrorKind::WouldBlock`].
pub fn at_once<T>(body: impl FnOnce() -> T) -> T {
    let _asked = Asked {
        before: IS_ASKED_FOR.replace(true),
    };
    body()
}

/// Whether the caller is inside of [`at_once`].
pub(crate) fn is_asked_for() -> bool {
    IS_ASKED_FOR.get()
}

/// Reads exactly `buffer.len()` bytes from `at` on, if all of them are in memory.
pub(crate) fn read_at(file: &File, mut at: u64, mut buffer: &mut [u8]) -> io::Result<()> {
    while !buffer.is_empty() {
        match preadv2(file, &mut [IoSliceMut::new(buffer)], at, ReadWriteFlags::NOWAIT) {
            Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
            Ok(read) => {
                at += read as u64;
                buffer = &mut buffer[read..];
            }
            Err(Errno::INTR) => {}
            // Not every file system can tell: then nothing is known to be in memory.
            Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL) => return Err(ErrorKind::WouldBlock.into()),
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}
