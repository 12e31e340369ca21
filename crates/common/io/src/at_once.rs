//! Reading only what needs no waiting for the disk.
//!
//! A thread that serves many callers may read for one of them as long as that holds up nobody else: what the operating system
//! has in memory, it gives at once; for the rest a thread is needed that can wait.

use std::cell::Cell;
use std::fs::File;
use std::io::{self, ErrorKind, IoSliceMut};
use std::num::NonZero;

use rustix::fs::{Advice, fadvise};
use rustix::io::{Errno, ReadWriteFlags, preadv2};

thread_local! {
    static MODE: Cell<Mode> = const { Cell::new(Mode::Waiting) };
}

/// What a read does whose bytes are not in memory.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Waiting,
    Failing,
    Prefetching,
}

/// Until it is dropped, also by a panic.
struct Asked {
    before: Mode,
}

impl Drop for Asked {
    fn drop(&mut self) {
        MODE.set(self.before);
    }
}

fn in_mode<T>(mode: Mode, body: impl FnOnce() -> T) -> T {
    let _asked = Asked {
        before: MODE.replace(mode),
    };
    body()
}

/// Runs `body`, in which a read of [`RealDisk`](crate::RealDisk) that would wait for the disk is an error of the kind
/// [`ErrorKind::WouldBlock`].
pub fn at_once<T>(body: impl FnOnce() -> T) -> T {
    in_mode(Mode::Failing, body)
}

/// As [`at_once`], but each read that fails is also started, so that one thread can keep many requests at the disk. Starting one may
/// wait for room in the device's queue, so inside of [`at_once`] this returns `None` without running `body`.
pub fn prefetching<T>(body: impl FnOnce() -> T) -> Option<T> {
    (!is_asked_for()).then(|| in_mode(Mode::Prefetching, body))
}

/// Whether the caller is inside of [`at_once`] or [`prefetching`].
pub(crate) fn is_asked_for() -> bool {
    MODE.get() != Mode::Waiting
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
            Err(Errno::AGAIN | Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL) => {
                if MODE.get() == Mode::Prefetching {
                    // This is only advice. The read that follows reports what is wrong with the file.
                    let _ = fadvise(file, at, NonZero::new(buffer.len() as u64), Advice::WillNeed);
                }
                return Err(ErrorKind::WouldBlock.into());
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}
