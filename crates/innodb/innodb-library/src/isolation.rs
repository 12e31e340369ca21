//! Keeps TLS files and `unix_socket` authentication working in a server that runs as a user of its own.
//!
//! Nothing here is a security boundary: the instance process decides what the server may read.

use std::ffi::{CStr, c_char, c_int, c_void};

use libc::{FILE, socklen_t};
use server_user::library::{peer_user, with_copy};

use crate::calls;

/// As `fopen`, with which OpenSSL opens its files.
///
/// # Safety
/// Both arguments must be C strings.
pub unsafe fn open_stream(path: *const c_char, mode: *const c_char) -> *mut FILE {
    // SAFETY: see above.
    unsafe {
        let file = calls::fopen64(path, mode);
        let is_denied = file.is_null() && *libc::__errno_location() == libc::EACCES;
        match is_denied && [c"r", c"rb"].contains(&CStr::from_ptr(mode)) {
            true => with_copy(CStr::from_ptr(path), |path| calls::fopen64(path.as_ptr(), mode)),
            false => file,
        }
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn getsockopt(
    socket: c_int,
    level: c_int,
    name: c_int,
    value: *mut c_void,
    length: *mut socklen_t,
) -> c_int {
    // SAFETY: the arguments are the caller's, which passes a whole `ucred` for this option.
    unsafe {
        let result = calls::getsockopt(socket, level, name, value, length);
        if (result, level, name) == (0, libc::SOL_SOCKET, libc::SO_PEERCRED) {
            let peer = &mut *value.cast::<libc::ucred>();
            peer.uid = peer_user(peer.uid, peer.pid);
        }
        result
    }
}
