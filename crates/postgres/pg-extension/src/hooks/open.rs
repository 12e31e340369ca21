//! The server's `open`.

use std::ffi::{CStr, c_char, c_int};

use server_user::library::is_isolated;

use crate::replication::{settings, stored_wal};
use crate::server::{isolation, self_check};
use crate::storage::encrypted_files;

/// Patches the import if a handler needs it. Runs in the postmaster, also in that of a trial start.
pub fn install() {
    if is_isolated() || settings::is_enabled() || encrypted_files::is_enabled() {
        self_check::replace_import("open", libc::open as _, dispatch as _);
    }
}

/// On x86-64 the optional argument is passed like a fixed one.
unsafe extern "C" fn dispatch(path: *const c_char, flags: c_int, mode: libc::mode_t) -> c_int {
    // SAFETY: the arguments are the server's.
    let (call, path) = unsafe { (|flags| libc::open(path, flags, mode), CStr::from_ptr(path)) };
    let file = encrypted_files::open(path, flags, call);
    if file < 0 {
        isolation::after_failed_open(path);
    }
    match settings::is_enabled() && flags & libc::O_ACCMODE == libc::O_RDONLY {
        true => stored_wal::after_open(path, file),
        false => file,
    }
}
