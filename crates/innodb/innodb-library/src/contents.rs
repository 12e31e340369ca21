//! Calls that take an open file. A plain file is written on the local disk, where the server reads it, and in the volume.
//!
//! Each function with the name of one in the C library has its contract.

use std::ffi::{c_char, c_int, c_void};
use std::os::fd::BorrowedFd;

use innodb_messages::Change;
use rustix::io::{Errno, Result};

use crate::calls::{self, checked, told};
use crate::encrypted_files;
use crate::handles::Handle;
use crate::instance::{Instance, instance};

/// Of a plain file in one message.
const PIECE_BYTES_MAX: usize = 256 << 10;

/// What a descriptor is, if it is the library's business.
pub fn known(handle: c_int) -> Option<(&'static Instance, Handle)> {
    instance().zip(Handle::of(handle))
}

/// A descriptor that is [`known`], for the time of the replaced function.
pub fn borrowed<'a>(handle: c_int) -> BorrowedFd<'a> {
    // SAFETY: only descriptors that the library knows come here, and the caller of the replaced function keeps them open.
    unsafe { BorrowedFd::borrow_raw(handle) }
}

/// An offset that is not negative.
pub fn unsigned(offset: i64) -> Result<u64> {
    u64::try_from(offset).map_err(|_| Errno::INVAL)
}

/// Closes a descriptor, and the connection that a client came by.
///
/// # Safety
/// As for the function of the C library.
pub unsafe fn close(handle: c_int) -> c_int {
    encrypted_files::forget(handle);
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
        (Some(Handle::Log | Handle::Tablespace(_) | Handle::NewTablespace), libc::F_SETLK) => 0,
        // SAFETY: the arguments are the caller's, without the flags that an encrypted file cannot have.
        (_, libc::F_SETFL) if encrypted_files::is_encrypted(handle) => unsafe {
            calls::fcntl64(handle, command, file_cipher::open_flags(argument as c_int) as usize)
        },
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
    if let Err(errno) = encrypted_files::move_into_memory(handle) {
        return told(Err(errno), std::ptr::null_mut());
    }
    Handle::forget(handle);
    // SAFETY: the arguments are the caller's.
    unsafe { calls::fdopen(handle, mode) }
}

/// What is stored into memory comes through no call. The server does without.
#[unsafe(no_mangle)]
unsafe extern "C" fn mmap64(
    at: *mut c_void,
    length: usize,
    rights: c_int,
    flags: c_int,
    handle: c_int,
    offset: i64,
) -> *mut c_void {
    let has_its_bytes =
        matches!(Handle::of(handle), None | Some(Handle::Read)) && !encrypted_files::is_encrypted(handle);
    match has_its_bytes || flags & libc::MAP_ANONYMOUS != 0 {
        // SAFETY: the arguments are the caller's.
        true => unsafe { calls::mmap64(at, length, rights, flags, handle, offset) },
        false => told(Err(Errno::NODEV), libc::MAP_FAILED),
    }
}

/// Writes a plain file with `call`. Without an `offset` the bytes go where the file's position is, which may be its end.
pub fn write_plain(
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

/// Gives a file the length that `wanted` makes of its present one. That takes no local disk.
pub fn resize(instance: &Instance, handle: c_int, wanted: impl FnOnce(i64) -> i64) -> Result<c_int> {
    let mut order = instance.order();
    let (length, handle) = (resize_locally(handle, wanted)?, handle.cast_unsigned());
    order.tell(Change::Resized { handle, length });
    Ok(0)
}

/// The same for a file that is not in the volume. Returns its length.
pub fn resize_locally(handle: c_int, wanted: impl FnOnce(i64) -> i64) -> Result<u64> {
    let length = wanted(rustix::fs::fstat(borrowed(handle))?.st_size);
    if let Some(resized) = encrypted_files::set_length(handle, length) {
        return resized.and_then(|()| unsigned(length));
    }
    // By its name: a tablespace's descriptor is for reading only.
    let path = format!("/proc/self/fd/{handle}\0");
    // SAFETY: the path ends with a zero.
    checked(unsafe { libc::truncate64(path.as_ptr().cast(), length) })?;
    unsigned(length)
}
