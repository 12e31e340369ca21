//! Keeps `ib_buffer_pool`, InnoDB's list of cached pages, in the volume, so that the next server on any host preloads them.
//!
//! InnoDB opens the list as a stream, whose system calls would bypass the library.
//!
//! Source: buf0dump.cc of MariaDB 10.11.

use std::ffi::{CStr, OsStr, c_char, c_int, c_void};
use std::fs::File;
use std::io::Write;
use std::os::unix::ffi::OsStrExt;
use std::ptr::null_mut;

use innodb_library::names;
use innodb_messages::Need;
use libc::FILE;

use crate::calls::{errno_of, told};
use crate::paths::within;

const LIST: &[u8] = b"ib_buffer_pool";
/// InnoDB writes this file, and then renames it.
const NEXT_LIST: &[u8] = b"ib_buffer_pool.incomplete";

/// `cookie_io_functions_t`.
#[repr(C)]
struct StreamFunctions {
    read: usize,
    write: unsafe extern "C" fn(*mut c_void, *const u8, usize) -> isize,
    seek: usize,
    close: unsafe extern "C" fn(*mut c_void) -> c_int,
}

unsafe extern "C" {
    fn fopencookie(cookie: *mut c_void, mode: *const c_char, functions: StreamFunctions) -> *mut FILE;
}

#[unsafe(no_mangle)]
unsafe extern "C" fn fopen64(path: *const c_char, mode: *const c_char) -> *mut FILE {
    // SAFETY: the arguments are the caller's, and both are strings.
    unsafe { open(path, mode).unwrap_or_else(|| innodb_library::isolation::open_stream(path, mode)) }
}

/// Opens the list as `fopen` does. The result is `None` for any other file.
///
/// # Safety
/// Both arguments must be C strings.
unsafe fn open(path: *const c_char, mode: *const c_char) -> Option<*mut FILE> {
    // SAFETY: see above. The stream owns the boxed file until it calls `close`.
    unsafe {
        let (instance, name) = within(libc::AT_FDCWD, path)?;
        let opened = match (name.as_slice(), mode.read().cast_unsigned()) {
            (LIST, b'r') => instance
                .prepare(LIST, Need::Bytes)
                .and_then(|_| names::open_plain_stream(path, mode)),
            (NEXT_LIST, b'w') => {
                let file = File::create(OsStr::from_bytes(CStr::from_ptr(path).to_bytes()));
                let functions = StreamFunctions {
                    read: 0,
                    write,
                    seek: 0,
                    close,
                };
                file.map(|file| fopencookie(Box::into_raw(Box::new(file)).cast(), mode, functions))
                    .map_err(|error| errno_of(&error))
            }
            _ => return None,
        };
        Some(told(opened, null_mut()))
    }
}

unsafe extern "C" fn write(file: *mut c_void, bytes: *const u8, count: usize) -> isize {
    // SAFETY: the stream passes the file from `open`, and its own buffer.
    let written = unsafe { (*file.cast::<File>()).write_all(std::slice::from_raw_parts(bytes, count)) };
    told(
        written.map(|()| count.cast_signed()).map_err(|error| errno_of(&error)),
        0,
    )
}

unsafe extern "C" fn close(file: *mut c_void) -> c_int {
    // SAFETY: the stream passes the file from `open`, for the last time.
    drop(unsafe { Box::from_raw(file.cast::<File>()) });
    0
}
