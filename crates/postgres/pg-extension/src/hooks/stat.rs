//! The server's `stat`, through which it examines its TLS key and, from 18 on, looks for the control files of extensions.

use std::ffi::{CStr, c_char, c_int};

use pg_version::Major;

use crate::aws::extensions;
use crate::server::{isolation, self_check};
use crate::version::current::MAJOR;

/// Patches the import if this server needs that. Runs in the postmaster, also in that of a trial start.
pub fn install() {
    if MAJOR < Major::V18 && !server_user::library::is_isolated() {
        return;
    }
    if self_check::has_import(libc::stat as _) {
        return self_check::replace_import("stat", libc::stat as _, dispatch as _);
    }
    // SAFETY: both names are strings.
    let stock = unsafe { libc::dlvsym(libc::RTLD_DEFAULT, c"__xstat".as_ptr(), c"GLIBC_2.2.5".as_ptr()) };
    self_check::replace_import("__xstat", stock as _, dispatch_versioned as _);
}

/// A server that was linked against a glibc before 2.33, as conda-forge's is, imports this form.
unsafe extern "C" fn dispatch_versioned(_version: c_int, path: *const c_char, status: *mut libc::stat) -> c_int {
    // SAFETY: the arguments are the server's, and the structure has only one version on x86-64.
    unsafe { dispatch(path, status) }
}

unsafe extern "C" fn dispatch(path: *const c_char, status: *mut libc::stat) -> c_int {
    // SAFETY: the arguments are the server's, and the structure consists of integers.
    unsafe {
        if !extensions::is_control_file(CStr::from_ptr(path)) {
            return isolation::stat(path, status);
        }
        status.write_bytes(0, 1);
        (*status).st_mode = libc::S_IFREG;
        0
    }
}
