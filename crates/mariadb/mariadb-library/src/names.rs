//! Opens files. Each function has the contract of the one that it replaces.

use std::ffi::{CStr, c_char, c_int};

use innodb_library::names;
use innodb_messages::{Answer, Need};
use libc::{AT_FDCWD, O_APPEND, O_CREAT, O_PATH, mode_t};
use mariadb_messages::AUDIT_FILE;
use rustix::io::{Errno, Result};

use crate::calls::{self, checked, complain, told};
use crate::handles::Handle;
use crate::instance::Instance;
use crate::log;
use crate::paths::within;

/// What InnoDB makes when its log is to get another size.
const RESIZED_LOG_FILE: &[u8] = b"ib_logfile101";

#[unsafe(no_mangle)]
unsafe extern "C" fn open64(path: *const c_char, flags: c_int, mode: mode_t) -> c_int {
    // SAFETY: the arguments are the caller's.
    unsafe { openat64(AT_FDCWD, path, flags, mode) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn openat64(folder: c_int, path: *const c_char, flags: c_int, mode: mode_t) -> c_int {
    // SAFETY: the arguments are the caller's.
    let call = |flags| checked(unsafe { calls::openat64(folder, path, flags, mode) });
    // SAFETY: the same.
    let opened = match unsafe { within(folder, path) } {
        // Folders are all there from the start.
        Some((instance, path)) if flags & O_PATH == 0 => open(instance, &path, flags, call),
        // SAFETY: the path is the caller's.
        _ => unsafe { names::open_outside(folder, path, flags, call) }.and_then(|handle| {
            // SAFETY: the kernel has accepted the path as a C string.
            let path = unsafe { CStr::from_ptr(path) };
            if flags & O_APPEND != 0 && path.to_bytes().ends_with(AUDIT_FILE.as_bytes()) {
                Handle::Audit.note(handle)?;
            }
            Ok(handle)
        }),
    };
    told(opened, -1)
}

fn open(instance: &Instance, path: &[u8], flags: c_int, call: impl Fn(c_int) -> Result<c_int>) -> Result<c_int> {
    if path == RESIZED_LOG_FILE && flags & O_CREAT != 0 {
        complain("the log keeps its size while MariaDB runs: set innodb_log_file_size in mariadb.cnf");
        return Err(Errno::PERM);
    }
    let prepared = instance.prepare(path, Need::Bytes)?;
    if let Answer::Log(end) = prepared {
        log::begin(end);
    }
    names::open(instance, (path, prepared), flags, call)
}
