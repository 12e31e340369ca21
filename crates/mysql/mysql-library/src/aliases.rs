//! Functions of the C library that do what another replaced one does. Which of them a server calls depends on its build.
//!
//! Each has the contract of the one that it replaces.

use std::ffi::{c_char, c_int, c_void};

use innodb_library::calls::told;
use innodb_library::paths::within;
use libc::{AT_FDCWD, sockaddr, socklen_t};
use rustix::io::Errno;

unsafe extern "C" {
    fn __realpath_chk(path: *const c_char, into: *mut c_char, room: usize) -> *mut c_char;
    fn fcntl64(handle: c_int, command: c_int, argument: usize) -> c_int;
}

macro_rules! aliases {
    ($(fn $name:ident($($argument:ident: $type:ty),*) -> $returned:ty = $call:expr;)*) => {$(
        #[unsafe(no_mangle)]
        unsafe extern "C" fn $name($($argument: $type),*) -> $returned {
            // SAFETY: the arguments are the caller's.
            unsafe { $call }
        }
    )*};
}

aliases! {
    fn __xstat64(_version: c_int, path: *const c_char, status: *mut libc::stat64) -> c_int = libc::stat64(path, status);
    fn __lxstat64(_version: c_int, path: *const c_char, status: *mut libc::stat64) -> c_int = libc::lstat64(path, status);
    fn realpath(path: *const c_char, into: *mut c_char) -> *mut c_char = __realpath_chk(path, into, libc::PATH_MAX as usize);
    fn fcntl(handle: c_int, command: c_int, argument: usize) -> c_int = fcntl64(handle, command, argument);
    fn __pread64_chk(handle: c_int, into: *mut c_void, count: usize, offset: i64, room: usize) -> isize =
        libc::pread64(handle, into, count.min(room), offset);
    fn posix_fallocate64(handle: c_int, offset: i64, length: i64) -> c_int = match libc::fallocate64(handle, 0, offset, length) {
        0 => 0,
        _ => *libc::__errno_location(),
    };
    fn remove(path: *const c_char) -> c_int = match libc::unlink(path) {
        -1 if *libc::__errno_location() == libc::EISDIR => libc::rmdir(path),
        result => result,
    };
    fn link(from: *const c_char, to: *const c_char) -> c_int = match within(AT_FDCWD, from).or(within(AT_FDCWD, to)) {
        Some(_) => told(Err(Errno::PERM), -1),
        None => libc::linkat(AT_FDCWD, from, AT_FDCWD, to, 0),
    };
    fn accept(socket: c_int, address: *mut sockaddr, length: *mut socklen_t) -> c_int = libc::accept4(socket, address, length, 0);
}
