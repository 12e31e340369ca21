//! Calls that take an open file.
//!
//! Each function has the contract of the one that it replaces.

use std::ffi::{c_int, c_void};

use innodb_library::contents::{self, borrowed, known, resize, unsigned, write_plain};
use innodb_library::encrypted_files;
use innodb_messages::Role;
use rustix::io::Errno;

use crate::calls::{self, told};
use crate::handles::Handle;
use crate::replication::growth;
use crate::{audit, commits, log, logins, pages, setup};

#[unsafe(no_mangle)]
unsafe extern "C" fn close(handle: c_int) -> c_int {
    innodb_library::endpoint::before_close(handle);
    // SAFETY: the argument is the caller's.
    unsafe { contents::close(handle) }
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
        _ => unsafe { encrypted_files::pread64(handle, into, count, offset) },
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn pwrite64(handle: c_int, bytes: *const c_void, count: usize, offset: i64) -> isize {
    // SAFETY: the arguments are the caller's.
    let call = || unsafe { encrypted_files::pwrite64(handle, bytes, count, offset) };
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
    let call = || unsafe { encrypted_files::write(handle, bytes, count) };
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
        None if setup::role() == Some(Role::Reader) => {}
        Some((
            _,
            Handle::Client(..) | Handle::DirectClient | Handle::LocalClient | Handle::Audit | Handle::NewTablespace,
        ))
        | None => {
            return call();
        }
    }
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn ftruncate64(handle: c_int, length: i64) -> c_int {
    match known(handle) {
        Some((instance, Handle::Tablespace(space))) => {
            innodb_library::pages::note_truncation(space);
            told(resize(instance, handle, |_| length), -1)
        }
        Some((instance, Handle::Written)) => told(resize(instance, handle, |_| length), -1),
        // SAFETY: the arguments are the caller's.
        _ => unsafe { encrypted_files::ftruncate64(handle, length) },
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
        _ => return unsafe { encrypted_files::fallocate64(handle, mode, offset, length) },
    };
    told(allocated, -1)
}
