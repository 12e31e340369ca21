//! Keeps settings files, TLS files and peer authentication working in a server that runs as a user of its own.
//!
//! Nothing here is a security boundary: the instance process decides what the server may read.
//!
//! Source: be-secure-openssl.c (`be_tls_init`), be-secure-common.c (`check_ssl_key_file_permissions`), getpeereid.c of PostgreSQL 15.

use std::ffi::{CStr, c_char, c_int, c_void};

use server_user::library::{self, with_copy, with_readable};

use crate::configuration::trial_start::AUTO_SETTINGS;
use crate::server::self_check;

/// Defines functions that pass a readable path to the imported functions of the same names.
macro_rules! reading {
    ($(fn $name:ident($($before:ident: $before_type:ty,)* [path] $(, $after:ident: $after_type:ty)*) -> $returned:ty;)*) => {
        mod stock {
            use super::*;

            unsafe extern "C-unwind" {
                $(pub fn $name($($before: $before_type,)* path: *const c_char $(, $after: $after_type)*) -> $returned;)*
            }
        }
        $(
            #[allow(non_snake_case)]
            unsafe extern "C-unwind" fn $name($($before: $before_type,)* path: *const c_char $(, $after: $after_type)*) -> $returned {
                // SAFETY: the arguments are the server's, and either path is null or a string that outlives the call.
                unsafe {
                    let call = |path| stock::$name($($before,)* path $(, $after)*);
                    match path.is_null() {
                        true => call(path),
                        false => with_readable(CStr::from_ptr(path), |path| call(path.as_ptr())),
                    }
                }
            }
        )*
    };
}

reading! {
    fn opendir([path]) -> *mut libc::DIR;
    fn SSL_CTX_use_certificate_chain_file(context: *mut c_void, [path]) -> c_int;
    fn SSL_CTX_use_PrivateKey_file(context: *mut c_void, [path], format: c_int) -> c_int;
    fn SSL_CTX_load_verify_locations(context: *mut c_void, [path], folder: *const c_char) -> c_int;
    fn SSL_load_client_CA_file([path]) -> *mut c_void;
    fn X509_STORE_load_locations(store: *mut c_void, [path], folder: *const c_char) -> c_int;
}

unsafe extern "C" {
    static ssl_key_file: *const c_char;
}

/// Runs in the postmaster, also in that of a trial start.
#[rustfmt::skip]
pub fn install() {
    if !library::is_isolated() {
        return;
    }
    self_check::replace_import("opendir", stock::opendir as _, opendir as _);
    self_check::replace_import("getsockopt", libc::getsockopt as _, getsockopt as _);
    self_check::replace_import("SSL_CTX_use_certificate_chain_file",
        stock::SSL_CTX_use_certificate_chain_file as _, SSL_CTX_use_certificate_chain_file as _);
    self_check::replace_import("SSL_CTX_use_PrivateKey_file",
        stock::SSL_CTX_use_PrivateKey_file as _, SSL_CTX_use_PrivateKey_file as _);
    self_check::replace_import("SSL_CTX_load_verify_locations",
        stock::SSL_CTX_load_verify_locations as _, SSL_CTX_load_verify_locations as _);
    self_check::replace_import("SSL_load_client_CA_file",
        stock::SSL_load_client_CA_file as _, SSL_load_client_CA_file as _);
    self_check::replace_import("X509_STORE_load_locations",
        stock::X509_STORE_load_locations as _, X509_STORE_load_locations as _);
}

/// Calls `fopen`, and asks the instance process if the server may not read the file.
pub fn open_for_reading(path: &CStr) -> *mut libc::FILE {
    // SAFETY: both arguments are strings.
    let call = |path: &CStr| unsafe { libc::fopen(path.as_ptr(), c"r".as_ptr()) };
    match call(path) {
        file if file.is_null() && std::io::Error::last_os_error().raw_os_error() == Some(libc::EACCES) => {
            with_copy(path, call)
        }
        file => file,
    }
}

/// Before `ALTER SYSTEM` replaces the link to the cluster's file, it opens that file for writing in order to sync it, unless it is
/// missing (`durable_rename` in fd.c).
pub fn after_failed_open(path: &CStr) {
    // SAFETY: each thread has an `errno`.
    let errno = unsafe { &mut *libc::__errno_location() };
    if *errno == libc::EACCES && path.to_bytes() == AUTO_SETTINGS.as_bytes() && library::is_isolated() {
        *errno = libc::ENOENT;
    }
}

/// PostgreSQL accepts only a key that it or root owns, and root is unknown in its user namespace. So it examines a copy.
///
/// # Safety
/// As for `stat`.
pub unsafe fn stat(path: *const c_char, status: *mut libc::stat) -> c_int {
    // SAFETY: the arguments are the server's, and the setting is a plain variable of this process.
    unsafe {
        match path == ssl_key_file && library::is_isolated() {
            true => with_copy(CStr::from_ptr(path), |path| libc::stat(path.as_ptr(), status)),
            false => libc::stat(path, status),
        }
    }
}

unsafe extern "C" fn getsockopt(
    socket: c_int,
    level: c_int,
    name: c_int,
    value: *mut c_void,
    length: *mut libc::socklen_t,
) -> c_int {
    // SAFETY: the arguments are the server's, which passes a whole `ucred` for this option.
    unsafe {
        let result = libc::getsockopt(socket, level, name, value, length);
        if (result, level, name) == (0, libc::SOL_SOCKET, libc::SO_PEERCRED) {
            let peer = &mut *value.cast::<libc::ucred>();
            peer.uid = library::peer_user(peer.uid, peer.pid);
        }
        result
    }
}
