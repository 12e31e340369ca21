//! Calls that take an open file. Each function has the contract of the one that it replaces.

use std::ffi::{c_int, c_void};
use std::slice::{from_raw_parts, from_raw_parts_mut};

use innodb_library::calls::{self, told};
use innodb_library::commits::groups;
use innodb_library::contents::{self, known, resize, resize_locally, unsigned, write_plain};
use innodb_library::handles::Handle;
use innodb_library::instance::Instance;
use innodb_library::{accounting, encrypted_files, endpoint, logins, pages, setup};
use innodb_messages::{Change, Role};
use mysql_log::BLOCK_BYTES;
use mysql_log::file::{RECORDS_OFFSET, checkpoint, is_unlogged};
use rustix::io::{Errno, Result};

use crate::tablespaces;

/// Of the log in one message.
const PIECE_BYTES_MAX: usize = 512 * BLOCK_BYTES;

#[unsafe(no_mangle)]
unsafe extern "C" fn close(handle: c_int) -> c_int {
    endpoint::before_close(handle);
    // SAFETY: the argument is the caller's.
    unsafe { contents::close(handle) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn pread64(handle: c_int, into: *mut c_void, count: usize, offset: i64) -> isize {
    match known(handle) {
        Some((instance, Handle::Tablespace(space))) if count != 0 => {
            // SAFETY: the caller lends so many bytes.
            let into = unsafe { from_raw_parts_mut(into.cast(), count) };
            let read = unsigned(offset).and_then(|offset| tablespaces::read(instance, (handle, space), offset, into));
            told(read.map(usize::cast_signed), -1)
        }
        // SAFETY: the arguments are the caller's.
        _ => unsafe { encrypted_files::pread64(handle, into, count, offset) },
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn pwrite64(handle: c_int, bytes: *const c_void, count: usize, offset: i64) -> isize {
    // SAFETY: the arguments are the caller's.
    let call = || unsafe { encrypted_files::pwrite64(handle, bytes, count, offset) };
    let Some(((instance, kind), offset)) = known(handle).filter(|_| count != 0).zip(unsigned(offset).ok()) else {
        return call();
    };
    // SAFETY: the caller lends so many bytes, which nobody changes meanwhile.
    let bytes = unsafe { from_raw_parts(bytes.cast(), count) };
    let written = match kind {
        Handle::Log => write_log(instance, offset, bytes),
        Handle::Tablespace(space) => tablespaces::write(instance, (handle, space), offset, bytes),
        Handle::NewTablespace => tablespaces::write_new(instance, handle, offset, bytes),
        Handle::Written => return told(write_plain(instance, handle, bytes, Some(offset), call), -1),
        _ => return call(),
    };
    told(written.map(|()| count.cast_signed()), -1)
}

/// The log goes to the instance, and to no file. Each start gets a new one.
fn write_log(instance: &Instance, offset: u64, bytes: &[u8]) -> Result<()> {
    if !bytes.len().is_multiple_of(BLOCK_BYTES) {
        return Err(Errno::INVAL);
    }
    if offset == 0 && is_unlogged(bytes) {
        calls::end("InnoDB is about to disable its redo log, without which the volume would lose commits");
    }
    if setup::role() == Some(Role::Reader) {
        return Ok(());
    }
    if let Some(lsn) = checkpoint(offset, bytes) {
        instance.order().postpone(Change::Checkpoint(lsn));
    } else if RECORDS_OFFSET <= offset && bytes[..BLOCK_BYTES] != [0; BLOCK_BYTES] {
        accounting::note_log(bytes.len() as u64);
        let mut order = instance.order();
        bytes
            .chunks(PIECE_BYTES_MAX)
            .for_each(|blocks| order.postpone(Change::Blocks(blocks)));
    }
    Ok(())
}

#[unsafe(no_mangle)]
unsafe extern "C" fn write(handle: c_int, bytes: *const c_void, count: usize) -> isize {
    // SAFETY: the arguments are the caller's.
    let call = || unsafe { encrypted_files::write(handle, bytes, count) };
    let written = logins::before_output(handle).and_then(|()| match known(handle) {
        // SAFETY: the caller lends so many bytes.
        Some((instance, Handle::Written)) if count != 0 => write_plain(
            instance,
            handle,
            unsafe { from_raw_parts(bytes.cast(), count) },
            None,
            call,
        ),
        _ => Ok(call()),
    });
    told(written, -1)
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
        // Its length and its images are durable before any log that follows.
        Some((_, Handle::Tablespace(_) | Handle::NewTablespace)) => {}
        // Nothing that a reader writes outlives it.
        _ if setup::role() == Some(Role::Reader) => {}
        Some((instance, Handle::Log)) => instance.sync(),
        Some((instance, Handle::Written | Handle::Read)) => _ = groups::sync_plain_file(instance),
        _ => return call(),
    }
    0
}

/// `None`: the file is none of the library's business.
fn set_length(handle: c_int, wanted: impl FnOnce(i64) -> i64) -> Option<c_int> {
    let resized = match known(handle)? {
        (instance, Handle::Tablespace(_) | Handle::Written) => resize(instance, handle, wanted),
        (_, Handle::Log | Handle::NewTablespace) => resize_locally(handle, wanted).map(|_| 0),
        _ => return None,
    };
    Some(told(resized, -1))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn ftruncate64(handle: c_int, length: i64) -> c_int {
    if let Some(Handle::Tablespace(space)) = Handle::of(handle) {
        pages::note_truncation(space);
    }
    // SAFETY: the arguments are the caller's.
    set_length(handle, |_| length).unwrap_or_else(|| unsafe { encrypted_files::ftruncate64(handle, length) })
}

/// The volume's files have no holes.
#[unsafe(no_mangle)]
unsafe extern "C" fn fallocate64(handle: c_int, mode: c_int, offset: i64, length: i64) -> c_int {
    match Handle::of(handle) {
        // SAFETY: the arguments are the caller's.
        None => unsafe { encrypted_files::fallocate64(handle, mode, offset, length) },
        Some(Handle::Tablespace(space))
            if mode == 0 && tablespaces::refuses_growth(space, offset.saturating_add(length)) =>
        {
            told(Err(Errno::NOSPC), -1)
        }
        Some(kind) if mode == 0 || kind == Handle::Log => {
            set_length(handle, |now| now.max(offset.saturating_add(length)))
                .unwrap_or_else(|| told(Err(Errno::BADF), -1))
        }
        Some(_) => told(Err(Errno::OPNOTSUPP), -1),
    }
}
