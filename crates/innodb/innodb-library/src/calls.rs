//! The functions of the C library that this one replaces, and how they tell of errors.

use std::ffi::{c_char, c_int, c_void};
use std::fmt::Display;
use std::sync::atomic::{AtomicPtr, Ordering};

use libc::{DIR, FILE, mode_t, sockaddr, socklen_t};
use rustix::io::{Errno, Result};

/// Declares functions that call those of the same names in the next library.
#[macro_export]
macro_rules! next {
    ($(fn $name:ident($($argument:ident: $type:ty),*) -> $returned:ty;)*) => {$(
        /// Calls the function of this name in the next library.
        ///
        /// # Safety
        /// As for the function of this name in the C library.
        pub unsafe fn $name($($argument: $type),*) -> $returned {
            static FOUND: std::sync::atomic::AtomicPtr<c_void> = std::sync::atomic::AtomicPtr::new(std::ptr::null_mut());
            let found = $crate::calls::find(&FOUND, concat!(stringify!($name), "\0"));
            // SAFETY: the C library defines the symbol with this signature. On x86-64 the optional argument of `open` or `fcntl` travels as
            // a fixed one does.
            unsafe { std::mem::transmute::<*mut c_void, unsafe extern "C" fn($($type),*) -> $returned>(found)($($argument),*) }
        }
    )*};
}

pub use next;

next! {
    fn openat64(folder: c_int, path: *const c_char, flags: c_int, mode: mode_t) -> c_int;
    fn opendir(path: *const c_char) -> *mut DIR;
    fn stat64(path: *const c_char, status: *mut libc::stat64) -> c_int;
    fn lstat64(path: *const c_char, status: *mut libc::stat64) -> c_int;
    fn access(path: *const c_char, mode: c_int) -> c_int;
    fn chmod(path: *const c_char, mode: mode_t) -> c_int;
    fn readlink(path: *const c_char, into: *mut c_char, room: usize) -> isize;
    fn __realpath_chk(path: *const c_char, into: *mut c_char, room: usize) -> *mut c_char;
    fn mkdir(path: *const c_char, mode: mode_t) -> c_int;
    fn unlinkat(folder: c_int, path: *const c_char, flags: c_int) -> c_int;
    fn rename(from: *const c_char, to: *const c_char) -> c_int;
    fn symlink(target: *const c_char, path: *const c_char) -> c_int;
    fn close(handle: c_int) -> c_int;
    fn fopen64(path: *const c_char, mode: *const c_char) -> *mut FILE;
    fn fdopen(handle: c_int, mode: *const c_char) -> *mut FILE;
    fn pread64(handle: c_int, into: *mut c_void, count: usize, offset: i64) -> isize;
    fn pwrite64(handle: c_int, bytes: *const c_void, count: usize, offset: i64) -> isize;
    fn read(handle: c_int, into: *mut c_void, count: usize) -> isize;
    fn dup(handle: c_int) -> c_int;
    fn mkostemp64(template: *mut c_char, flags: c_int) -> c_int;
    fn write(handle: c_int, bytes: *const c_void, count: usize) -> isize;
    fn fcntl64(handle: c_int, command: c_int, argument: usize) -> c_int;
    fn fsync(handle: c_int) -> c_int;
    fn fdatasync(handle: c_int) -> c_int;
    fn ftruncate64(handle: c_int, length: i64) -> c_int;
    fn fallocate64(handle: c_int, mode: c_int, offset: i64, length: i64) -> c_int;
    fn posix_fadvise64(handle: c_int, offset: i64, length: i64, advice: c_int) -> c_int;
    fn mmap64(at: *mut c_void, length: usize, rights: c_int, flags: c_int, handle: c_int, offset: i64) -> *mut c_void;
    fn send(socket: c_int, bytes: *const c_void, count: usize, flags: c_int) -> isize;
    fn recv(socket: c_int, into: *mut c_void, count: usize, flags: c_int) -> isize;
    fn poll(watched: *mut libc::pollfd, count: libc::nfds_t, timeout_ms: c_int) -> c_int;
    fn ppoll(watched: *mut libc::pollfd, count: libc::nfds_t, timeout: *const libc::timespec, mask: *const libc::sigset_t) -> c_int;
    fn shutdown(socket: c_int, directions: c_int) -> c_int;
    fn listen(socket: c_int, backlog: c_int) -> c_int;
    fn getsockopt(socket: c_int, level: c_int, name: c_int, value: *mut c_void, length: *mut socklen_t) -> c_int;
    fn getpeername(socket: c_int, address: *mut sockaddr, length: *mut socklen_t) -> c_int;
    fn chdir(path: *const c_char) -> c_int;
    fn accept4(socket: c_int, address: *mut sockaddr, length: *mut socklen_t, flags: c_int) -> c_int;
}

/// `name` ends with a zero.
pub fn find(found: &AtomicPtr<c_void>, name: &str) -> *mut c_void {
    if found.load(Ordering::Relaxed).is_null() {
        // SAFETY: the name ends with a zero.
        found.store(
            unsafe { libc::dlsym(libc::RTLD_NEXT, name.as_ptr().cast()) },
            Ordering::Relaxed,
        );
    }
    match found.load(Ordering::Relaxed) {
        missing if missing.is_null() => end(format_args!("the C library has no {}", name.trim_end_matches('\0'))),
        function => function,
    }
}

/// What a function has returned just now.
pub fn checked<T: PartialOrd + Default>(returned: T) -> Result<T> {
    match returned < T::default() {
        true => Err(errno_of(&std::io::Error::last_os_error())),
        false => Ok(returned),
    }
}

/// The number of an error.
pub fn errno_of(error: &std::io::Error) -> Errno {
    Errno::from_io_error(error).unwrap_or(Errno::IO)
}

/// What a function returns to the server: `failed` on an error.
pub fn told<T>(result: Result<T>, failed: T) -> T {
    result.unwrap_or_else(|errno| {
        // SAFETY: each thread has an `errno` for as long as it lives.
        unsafe { *libc::__errno_location() = errno.raw_os_error() };
        failed
    })
}

/// Writes an error into the server's log.
pub fn complain(what: impl Display) {
    log("ERROR", what);
}

/// The same for what needs no attention.
pub fn note(what: impl Display) {
    log("Note", what);
}

fn log(label: &str, what: impl Display) {
    let line = format!("[{label}] Borealis: {what}\n");
    // SAFETY: the bytes are valid. There is nobody to tell if the log does not take them.
    unsafe { libc::syscall(libc::SYS_write, libc::STDERR_FILENO, line.as_ptr(), line.len()) };
}

/// Ends the server at once: no thread tells a client anything more.
pub fn end(why: impl Display) -> ! {
    complain(why);
    // SAFETY: it runs nothing of the process.
    unsafe { libc::_exit(1) }
}
