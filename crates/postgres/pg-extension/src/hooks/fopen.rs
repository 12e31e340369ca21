//! The server's `fopen`, through which it reads settings files and the control files of extensions.

use std::ffi::{CStr, c_char};

use crate::server::{isolation, self_check};
use crate::sql::master_extensions;

/// Patches the import. Runs in the postmaster, also in that of a trial start.
pub fn install() {
    self_check::replace_import("fopen", libc::fopen as _, dispatch as _);
}

unsafe extern "C-unwind" fn dispatch(path: *const c_char, mode: *const c_char) -> *mut libc::FILE {
    // SAFETY: the arguments are the server's, and both are strings.
    unsafe {
        if CStr::from_ptr(mode) != c"r" {
            return libc::fopen(path, mode);
        }
        let path = CStr::from_ptr(path);
        master_extensions::open_control_file(path).unwrap_or_else(|| isolation::open_for_reading(path))
    }
}
