//! The server's reads and writes of files.
//!
//! Invariant: a page is read from a relation's file, or written to it, only if the storage manager has passed the call to md. Any other
//! attempt fails, because the file of a permanent relation is empty and is lost with the instance.

use std::ffi::{c_int, c_void};
use std::io::Write;
use std::path::Path;

use libc::{iovec, off_t};
use pg_version::Major;

use crate::binding::guarded;
use crate::binding::pg_sys;
use crate::binding::pg_sys::WaitEventIO::{
    WAIT_EVENT_DATA_FILE_EXTEND, WAIT_EVENT_DATA_FILE_READ, WAIT_EVENT_DATA_FILE_WRITE,
};
use crate::replica::last_log_file;
use crate::replication::stored_wal;
use crate::server::{self_check, wait_events};
use crate::storage::{broker_client, encrypted_files};
use crate::version::current::MAJOR;
use crate::version::md;
use crate::version::smgr::COMPLETED_READ;
use crate::wal::{recycling, walsender};

/// Patches the imports that this major version uses. Runs in the postmaster.
pub fn install() {
    self_check::replace_import("pread", libc::pread as _, pread as _);
    self_check::replace_import("pwrite", libc::pwrite as _, pwrite as _);
    self_check::replace_import("pwritev", libc::pwritev as _, pwritev as _);
    self_check::replace_import("write", libc::write as _, write as _);
    if encrypted_files::is_enabled() {
        self_check::replace_import("read", libc::read as _, read as _);
        self_check::replace_import("ftruncate", libc::ftruncate as _, ftruncate as _);
        self_check::replace_import("close", libc::close as _, close as _);
    }
    if Major::V16 <= MAJOR {
        self_check::replace_import("posix_fallocate", libc::posix_fallocate as _, posix_fallocate as _);
    }
    if Major::V17 <= MAJOR {
        self_check::replace_import("preadv", libc::preadv as _, preadv as _);
    }
}

unsafe extern "C-unwind" fn pread(file: c_int, into: *mut c_void, bytes: usize, offset: off_t) -> isize {
    if file == COMPLETED_READ || walsender::skips_read() {
        return bytes.cast_signed();
    }
    // SAFETY: the server's own call.
    let call = || unsafe {
        encrypted_files::pread(file, into, bytes, offset).unwrap_or_else(|| libc::pread(file, into, bytes, offset))
    };
    let read = checked(file, call).unwrap_or(-1);
    if read < 0 || !stored_wal::is_decoding(file) {
        return read;
    }
    // SAFETY: the buffer is a WAL reader's page, whose callback may raise errors. This frame has nothing to drop.
    unsafe {
        let page = std::slice::from_raw_parts_mut(into.cast(), bytes);
        guarded(|| stored_wal::after_read(page, offset.cast_unsigned(), read))
    }
}

unsafe extern "C" fn preadv(file: c_int, vector: *const iovec, count: c_int, offset: off_t) -> isize {
    // SAFETY: the server's own call. It uses `pread` for a vector of one element (`pg_preadv`).
    let call = || unsafe {
        let read = |part: &iovec, offset| encrypted_files::pread(file, part.iov_base, part.iov_len, offset);
        encrypted_files::vectored(file, (vector, count), offset, read)
            .unwrap_or_else(|| libc::preadv(file, vector, count, offset))
    };
    checked(file, call).unwrap_or(-1)
}

unsafe extern "C" fn pwrite(file: c_int, from: *const c_void, bytes: usize, offset: off_t) -> isize {
    // SAFETY: the server's own call.
    let call = || unsafe {
        encrypted_files::pwrite(file, from, bytes, offset).unwrap_or_else(|| libc::pwrite(file, from, bytes, offset))
    };
    let write = || checked(file, call).unwrap_or(-1);
    let written = match write() {
        ..0 if would_panic_for_space() => write_with_reserve(write),
        written => written,
    };
    recycling::after_write(written, offset);
    written
}

/// Whether the last call has found the disk full in a critical section, such as that of a WAL write. It leaves `errno` as it is.
fn would_panic_for_space() -> bool {
    // SAFETY: a plain variable of this process.
    std::io::Error::last_os_error().raw_os_error() == Some(libc::ENOSPC) && unsafe { pg_sys::CritSectionCount } != 0
}

/// It writes again even if nothing was released, because another process may have made room.
#[cold]
fn write_with_reserve(write: impl Fn() -> isize) -> isize {
    loop {
        let (has_released, written) = (broker_client::release_reserve(), write());
        if 0 <= written || !has_released || !would_panic_for_space() {
            return written;
        }
    }
}

unsafe extern "C" fn pwritev(file: c_int, vector: *const iovec, count: c_int, offset: off_t) -> isize {
    // SAFETY: the server's own call.
    let call = || unsafe {
        let write = |part: &iovec, offset| encrypted_files::pwrite(file, part.iov_base, part.iov_len, offset);
        encrypted_files::vectored(file, (vector, count), offset, write)
            .unwrap_or_else(|| libc::pwritev(file, vector, count, offset))
    };
    checked(file, call).unwrap_or(-1)
}

unsafe extern "C" fn read(file: c_int, into: *mut c_void, bytes: usize) -> isize {
    // SAFETY: the server's own call.
    unsafe { encrypted_files::read(file, into, bytes).unwrap_or_else(|| libc::read(file, into, bytes)) }
}

/// Signal handlers call it too, for pipes.
unsafe extern "C" fn write(file: c_int, from: *const c_void, bytes: usize) -> isize {
    // SAFETY: the server's own call.
    unsafe {
        if last_log_file::skips_write(file, from, bytes) {
            return bytes.cast_signed();
        }
        encrypted_files::write(file, from, bytes).unwrap_or_else(|| libc::write(file, from, bytes))
    }
}

unsafe extern "C" fn ftruncate(file: c_int, length: off_t) -> c_int {
    // SAFETY: the server's own call.
    encrypted_files::ftruncate(file, length).unwrap_or_else(|| unsafe { libc::ftruncate(file, length) })
}

unsafe extern "C" fn close(file: c_int) -> c_int {
    encrypted_files::forget(file);
    // SAFETY: the server's own call.
    unsafe { libc::close(file) }
}

unsafe extern "C" fn posix_fallocate(file: c_int, offset: off_t, bytes: off_t) -> c_int {
    // SAFETY: the server's own call.
    checked(file, || unsafe { libc::posix_fallocate(file, offset, bytes) }).unwrap_or(libc::EPERM)
}

/// Makes the call unless it has bypassed the storage manager. In PostgreSQL only md reports these events.
#[inline]
fn checked<R>(file: c_int, call: impl FnOnce() -> R) -> Option<R> {
    let events = [
        WAIT_EVENT_DATA_FILE_READ,
        WAIT_EVENT_DATA_FILE_WRITE,
        WAIT_EVENT_DATA_FILE_EXTEND,
    ];
    if events.contains(&wait_events::current()) && !md::is_called() && may_be_relation(file) {
        report_bypass();
        return None;
    }
    Some(call())
}

/// An extension may report md's events for files of its own.
#[cold]
fn may_be_relation(file: c_int) -> bool {
    let is_numbered = |path: &Path| {
        let name = path.file_name().unwrap_or_default();
        name.as_encoded_bytes().first().is_some_and(u8::is_ascii_digit)
    };
    let is_database = |folder: &Path| is_numbered(folder) || folder.ends_with("global");
    let path = std::fs::read_link(format!("/proc/self/fd/{file}")).ok();
    path.is_none_or(|path| is_numbered(&path) && path.parent().is_some_and(is_database))
}

/// PostgreSQL then raises an error that names the file. Its own logging could process an interrupt inside the system call.
#[cold]
fn report_bypass() {
    let line = "borealis: an extension or this build of PostgreSQL has accessed a relation's file without the storage manager\n";
    let _ = std::io::stderr().write_all(line.as_bytes());
    // SAFETY: a variable of this thread.
    unsafe { *libc::__errno_location() = libc::EPERM };
}
