//! Calls that take an open file. A plain file is written on the local disk, where MariaDB reads it, and in the volume.
//!
//! Each function has the contract of the one that it replaces.

use std::ffi::{c_char, c_int, c_void};
use std::os::fd::BorrowedFd;

use mariadb_messages::{Change, Role};
use rustix::io::{Errno, Result};

use crate::audit;
use crate::calls::{self, checked, told};
use crate::handles::Handle;
use crate::instance::{Instance, instance};
use crate::logins;
use crate::replication::growth;
use crate::sessions;
use crate::{commits, log, maintenance, pages};

/// Of a plain file in one message.
const PIECE_BYTES_MAX: usize = 256 << 10;

fn known(handle: c_int) -> Option<(&'static Instance, Handle)> {
    instance().zip(Handle::of(handle))
}

fn borrowed<'a>(handle: c_int) -> BorrowedFd<'a> {
    // SAFETY: only descriptors that the library knows come here, and the caller of the replaced function keeps them open.
    unsafe { BorrowedFd::borrow_raw(handle) }
}

fn unsigned(offset: i64) -> Result<u64> {
    u64::try_from(offset).map_err(|_| Errno::INVAL)
}

#[unsafe(no_mangle)]
unsafe extern "C" fn close(handle: c_int) -> c_int {
    maintenance::before_close(handle, sessions::drain);
    sessions::before_close(handle);
    // SAFETY: the one is the caller's, and the other one was kept for it alone.
    unsafe {
        if let Some(Handle::Client(line, _)) = Handle::forget(handle) {
            calls::close(line);
        }
        calls::close(handle)
    }
}

/// InnoDB locks its files against a second server, which a descriptor for reading cannot do. Here the epoch does that.
#[unsafe(no_mangle)]
unsafe extern "C" fn fcntl64(handle: c_int, command: c_int, argument: usize) -> c_int {
    match (Handle::of(handle), command) {
        (Some(Handle::Log | Handle::Tablespace(_)), libc::F_SETLK) => 0,
        // SAFETY: the arguments are the caller's.
        _ => unsafe { calls::fcntl64(handle, command, argument) },
    }
}

/// A stream writes and closes by calls that no library can replace.
#[unsafe(no_mangle)]
unsafe extern "C" fn fdopen(handle: c_int, mode: *const c_char) -> *mut libc::FILE {
    if Handle::of(handle).is_some_and(|kind| kind != Handle::Read) {
        return told(Err(Errno::PERM), std::ptr::null_mut());
    }
    Handle::forget(handle);
    // SAFETY: the arguments are the caller's.
    unsafe { calls::fdopen(handle, mode) }
}

/// What is stored into memory comes through no call. MariaDB does without.
#[unsafe(no_mangle)]
unsafe extern "C" fn mmap64(
    at: *mut c_void,
    length: usize,
    rights: c_int,
    flags: c_int,
    handle: c_int,
    offset: i64,
) -> *mut c_void {
    match Handle::of(handle).filter(|_| flags & libc::MAP_ANONYMOUS == 0) {
        // SAFETY: the arguments are the caller's.
        None | Some(Handle::Read) => unsafe { calls::mmap64(at, length, rights, flags, handle, offset) },
        Some(_) => told(Err(Errno::NODEV), libc::MAP_FAILED),
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn pread64(handle: c_int, into: *mut c_void, count: usize, offset: i64) -> isize {
    match known(handle) {
        Some((instance, Handle::Tablespace(space))) if count != 0 => {
            // SAFETY: the caller lends so many bytes.
            let into = unsafe { std::slice::from_raw_parts_mut(into.cast(), count) };
            let read =
                unsigned(offset).and_then(|offset| pages::read(instance, (borrowed(handle), space), offset, into));
            told(read.map(|()| count.cast_signed()), -1)
        }
        // SAFETY: the arguments are the caller's.
        _ => unsafe { calls::pread64(handle, into, count, offset) },
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn pwrite64(handle: c_int, bytes: *const c_void, count: usize, offset: i64) -> isize {
    // SAFETY: the arguments are the caller's.
    let call = || unsafe { calls::pwrite64(handle, bytes, count, offset) };
    // SAFETY: the caller lends so many bytes, which nobody changes meanwhile unless they are the log's.
    let buffer = || unsafe { std::slice::from_raw_parts(bytes.cast(), count) };
    let written = match known(handle).filter(|_| count != 0).zip(unsigned(offset).ok()) {
        Some(((instance, Handle::Log), offset)) => {
            // SAFETY: only InnoDB has the log open, and this is its buffer.
            unsafe { log::write(instance, offset, bytes.cast_mut().cast(), count) };
            Ok(count.cast_signed())
        }
        Some(((instance, Handle::Tablespace(space)), offset)) => {
            pages::write(instance, space, offset, buffer()).map(|()| count.cast_signed())
        }
        Some(((instance, Handle::Written), offset)) => write_plain(instance, handle, buffer(), Some(offset), call),
        _ => return call(),
    };
    told(written, -1)
}

#[unsafe(no_mangle)]
unsafe extern "C" fn write(handle: c_int, bytes: *const c_void, count: usize) -> isize {
    if let Err(errno) = logins::before_output(handle) {
        return told(Err(errno), -1);
    }
    // SAFETY: the arguments are the caller's.
    let call = || unsafe { calls::write(handle, bytes, count) };
    match known(handle) {
        Some((instance, Handle::Written)) if count != 0 => {
            // SAFETY: the caller lends so many bytes.
            let bytes = unsafe { std::slice::from_raw_parts(bytes.cast(), count) };
            told(write_plain(instance, handle, bytes, None, call), -1)
        }
        Some((_, Handle::Audit)) if count != 0 => {
            // SAFETY: the caller lends so many bytes.
            audit::report_line(unsafe { std::slice::from_raw_parts(bytes.cast(), count) });
            count.cast_signed()
        }
        _ => call(),
    }
}

/// Without an `offset` the bytes go where the file's position is, which may be its end.
fn write_plain(
    instance: &Instance,
    handle: c_int,
    bytes: &[u8],
    offset: Option<u64>,
    call: impl FnOnce() -> isize,
) -> Result<isize> {
    let mut order = instance.order();
    let written = &bytes[..checked(call())?.cast_unsigned()];
    let start = offset.unwrap_or_else(|| match rustix::fs::tell(borrowed(handle)) {
        Ok(end) => end - written.len() as u64,
        Err(errno) => calls::end(format_args!("cannot determine the offset of a write: {errno}")),
    });
    for (bytes, offset) in written.chunks(PIECE_BYTES_MAX).zip((start..).step_by(PIECE_BYTES_MAX)) {
        let handle = handle.cast_unsigned();
        order.tell(Change::Written { handle, offset, bytes });
    }
    Ok(written.len().cast_signed())
}

#[unsafe(no_mangle)]
unsafe extern "C" fn fsync(handle: c_int) -> c_int {
    // SAFETY: the argument is the caller's.
    sync(handle, || unsafe { calls::fsync(handle) })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn fdatasync(handle: c_int) -> c_int {
    // SAFETY: the argument is the caller's.
    sync(handle, || unsafe { calls::fdatasync(handle) })
}

/// Nothing of the local disk is needed again.
fn sync(handle: c_int, call: impl FnOnce() -> c_int) -> c_int {
    match known(handle) {
        // Its length is durable before any log that follows.
        Some((_, Handle::Tablespace(_))) => {}
        Some((instance, Handle::Log)) => commits::sync_log(instance),
        Some((instance, Handle::Written | Handle::Read)) => commits::sync_plain_file(instance),
        // No relay log outlives its server.
        None if instance().is_some_and(|instance| instance.setup.role == Role::Reader) => {}
        Some((_, Handle::Client(..) | Handle::DirectClient | Handle::LocalClient | Handle::Audit)) | None => {
            return call();
        }
    }
    0
}

/// An index build evicts each block of its sort files from the kernel's cache, which writes the block to the local disk. Without
/// that advice, most of these files are deleted before the kernel writes them.
///
/// Source: row0merge.cc (`row_merge_write`) of MariaDB 10.11.
#[unsafe(no_mangle)]
unsafe extern "C" fn posix_fadvise64(handle: c_int, offset: i64, length: i64, advice: c_int) -> c_int {
    if advice == libc::POSIX_FADV_DONTNEED && instance().is_some() {
        return 0;
    }
    // SAFETY: the arguments are the caller's.
    unsafe { calls::posix_fadvise64(handle, offset, length, advice) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn ftruncate64(handle: c_int, length: i64) -> c_int {
    match known(handle) {
        Some((instance, Handle::Tablespace(space))) => {
            pages::note_truncation(space);
            told(resize(instance, handle, |_| length), -1)
        }
        Some((instance, Handle::Written)) => told(resize(instance, handle, |_| length), -1),
        // SAFETY: the arguments are the caller's.
        _ => unsafe { calls::ftruncate64(handle, length) },
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn fallocate64(handle: c_int, mode: c_int, offset: i64, length: i64) -> c_int {
    let allocated = match (known(handle), mode) {
        (Some((_, Handle::Tablespace(space))), 0) if growth::is_refused(space, offset.saturating_add(length)) => {
            Err(Errno::NOSPC)
        }
        (Some((instance, Handle::Tablespace(_) | Handle::Written)), 0) => {
            resize(instance, handle, |now| now.max(offset.saturating_add(length)))
        }
        // A hole for pages that are not read again.
        (Some((_, Handle::Tablespace(_))), _) => Ok(0),
        (Some((_, Handle::Written)), _) => Err(Errno::OPNOTSUPP),
        // SAFETY: the arguments are the caller's.
        _ => return unsafe { calls::fallocate64(handle, mode, offset, length) },
    };
    told(allocated, -1)
}

/// Gives a file the length that `wanted` makes of its present one. That takes no local disk.
fn resize(instance: &Instance, handle: c_int, wanted: impl FnOnce(i64) -> i64) -> Result<c_int> {
    let mut order = instance.order();
    let length = wanted(rustix::fs::fstat(borrowed(handle))?.st_size);
    // By its name: a tablespace's descriptor is for reading only.
    let path = format!("/proc/self/fd/{handle}\0");
    // SAFETY: the path ends with a zero.
    checked(unsafe { libc::truncate64(path.as_ptr().cast(), length) })?;
    let (handle, length) = (handle.cast_unsigned(), unsigned(length)?);
    order.tell(Change::Resized { handle, length });
    Ok(0)
}
