//! Opens files. Each function has the contract of the one that it replaces.

use std::ffi::{CStr, OsStr, c_char, c_int};
use std::os::fd::IntoRawFd;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::ptr::null_mut;

use innodb_library::calls::{self, checked, told};
use innodb_library::handles::Handle;
use innodb_library::instance::{Instance, instance};
use innodb_library::isolation::open_stream;
use innodb_library::names::{self, open_as};
use innodb_library::paths::within;
use innodb_messages::{Answer, Need};
use libc::{AT_FDCWD, FILE, O_CREAT, O_PATH, mode_t};
use rustix::fs::{MemfdFlags, memfd_create};
use rustix::io::{Errno, Result};

use crate::tablespaces;
use crate::thd::refuse;

#[unsafe(no_mangle)]
unsafe extern "C" fn open64(path: *const c_char, flags: c_int, mode: mode_t) -> c_int {
    // SAFETY: the arguments are the caller's.
    let call = |flags| checked(unsafe { calls::openat64(AT_FDCWD, path, flags, mode) });
    // SAFETY: the same.
    let opened = match unsafe { within(AT_FDCWD, path) } {
        // Folders are all there from the start.
        Some((instance, path)) if flags & O_PATH == 0 => open(instance, &path, flags, call),
        // SAFETY: the path is a C string.
        None if instance().is_some() && !path.is_null() && is_log(unsafe { CStr::from_ptr(path) }) => {
            open_as(Handle::Log, flags, call)
        }
        // SAFETY: the path is the caller's.
        _ => unsafe { names::open_outside(AT_FDCWD, path, flags, call) },
    };
    told(opened, -1)
}

/// Also the folder of the log counts, so that its syncs do not reach the local disk.
fn is_log(path: &CStr) -> bool {
    let mut last = Path::new(OsStr::from_bytes(path.to_bytes())).iter().rev().take(2);
    last.any(|name| name == mysql_log::file::FOLDER)
}

fn open(instance: &Instance, path: &[u8], flags: c_int, call: impl Fn(c_int) -> Result<c_int>) -> Result<c_int> {
    match instance.prepare(path, Need::Bytes)? {
        // InnoDB does not say which tablespace such a file is.
        Answer::Absent if flags & O_CREAT != 0 && path.ends_with(b".ibu") => {
            refuse("further undo tablespaces");
            Err(Errno::PERM)
        }
        Answer::Absent if flags & O_CREAT != 0 && path.ends_with(b".ibd") => {
            open_as(Handle::NewTablespace, flags, call).inspect(|handle| tablespaces::note_new(*handle, path))
        }
        prepared => names::open(instance, (path, prepared), flags, call),
    }
}

/// A stream reads and writes by calls that no library can replace.
#[unsafe(no_mangle)]
unsafe extern "C" fn fopen64(path: *const c_char, mode: *const c_char) -> *mut FILE {
    // SAFETY: the arguments are the caller's, and both are strings.
    unsafe {
        let Some((instance, name)) = within(AT_FDCWD, path) else {
            return open_stream(path, mode);
        };
        if CStr::from_ptr(mode)
            .to_bytes()
            .iter()
            .any(|letter| b"wa+".contains(letter))
        {
            // InnoDB crashes if `FLUSH TABLES … FOR EXPORT` cannot create this file. Nothing could be imported with it.
            if name.ends_with(b".cfg") {
                let discarded = memfd_create(c"export", MemfdFlags::CLOEXEC);
                return told(
                    discarded.map(|file| calls::fdopen(file.into_raw_fd(), mode)),
                    null_mut(),
                );
            }
            if name.starts_with(b"mysqld-auto.cnf") {
                refuse("persisted settings; they belong in mysql.cnf");
            }
            return told(Err(Errno::PERM), null_mut());
        }
        let opened = instance
            .prepare(&name, Need::Bytes)
            .and_then(|prepared| match prepared {
                Answer::Tablespace(space) => {
                    tablespaces::identifying_file(space).map(|handle| calls::fdopen(handle, mode))
                }
                Answer::Plain => names::open_plain_stream(path, mode),
                _ => Ok(calls::fopen64(path, mode)),
            });
        told(opened, null_mut())
    }
}
