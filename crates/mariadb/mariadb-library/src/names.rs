//! Calls that take a path. The instance lays the path out first; then the call works on the local disk, and the instance hears what it
//! has changed.
//!
//! Each function has the contract of the one that it replaces, and passes its caller's pointers on as they are.

use std::ffi::{CStr, c_char, c_int};
use std::ptr::null_mut;

use libc::{AT_FDCWD, DIR, O_ACCMODE, O_APPEND, O_CREAT, O_PATH, O_RDONLY, O_TRUNC, mode_t};
use mariadb_messages::{AUDIT_FILE, Answer, Change, Need};
use rustix::io::{Errno, Result};

use crate::calls::{self, checked, complain, told};
use crate::handles::Handle;
use crate::instance::Instance;
use crate::log;
use crate::paths::within;

/// What InnoDB makes when its log is to get another size.
const RESIZED_LOG_FILE: &[u8] = b"ib_logfile101";

/// Replaces functions that change nothing which the volume keeps.
macro_rules! looking {
    ($(fn $name:ident($need:ident $(, $argument:ident: $type:ty)*) -> $returned:ty = $failed:expr;)*) => {$(
        #[unsafe(no_mangle)]
        unsafe extern "C" fn $name(path: *const c_char $(, $argument: $type)*) -> $returned {
            // SAFETY: the arguments are the caller's.
            unsafe {
                let prepared = within(AT_FDCWD, path).map(|(instance, path)| instance.prepare(&path, Need::$need));
                told(prepared.transpose().map(|_| calls::$name(path $(, $argument)*)), $failed)
            }
        }
    )*};
}

looking! {
    fn opendir(Listing) -> *mut DIR = null_mut();
    fn stat64(Name, status: *mut libc::stat64) -> c_int = -1;
    fn lstat64(Name, status: *mut libc::stat64) -> c_int = -1;
    fn access(Name, mode: c_int) -> c_int = -1;
    fn chmod(Name, mode: mode_t) -> c_int = -1;
    fn readlink(Name, into: *mut c_char, room: usize) -> isize = -1;
    fn __realpath_chk(Name, into: *mut c_char, room: usize) -> *mut c_char = null_mut();
}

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
        _ => call(flags).and_then(|handle| {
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
    let noted = |flags, kind: Handle| {
        let handle = call(flags)?;
        kind.note(handle).map(|()| handle).inspect_err(|_| {
            // SAFETY: nobody else has it yet.
            unsafe { calls::close(handle) };
        })
    };
    let (read_only, writes) = (flags & !O_ACCMODE | O_RDONLY, flags & (O_ACCMODE | O_CREAT) != O_RDONLY);
    if path == RESIZED_LOG_FILE && flags & O_CREAT != 0 {
        complain("the log keeps its size while MariaDB runs: set innodb_log_file_size in mariadb.cnf");
        return Err(Errno::PERM);
    }
    let (kind, flags) = match instance.prepare(path, Need::Bytes)? {
        Answer::Log(end) => {
            log::begin(end);
            return noted(read_only, Handle::Log);
        }
        Answer::Tablespace(space) => (Handle::Tablespace(space), read_only),
        Answer::Foreign if writes => {
            let path = path.escape_ascii();
            complain(format_args!(
                "{path} was put into the data directory from outside, and is not in the volume"
            ));
            return Err(Errno::PERM);
        }
        _ if writes => (Handle::Written, flags),
        _ => (Handle::Read, flags),
    };
    if !writes {
        return noted(flags, kind);
    }
    let mut order = instance.order();
    let opened = noted(flags, kind)?;
    let handle = opened.cast_unsigned();
    match flags & O_CREAT {
        0 => order.tell(Change::Opened { handle, path }),
        _ => order.tell_of_name(Change::Opened { handle, path }),
    }
    if flags & O_TRUNC != 0 {
        order.tell(Change::Resized { handle, length: 0 });
    }
    Ok(opened)
}

/// Makes a call that changes a name, and tells of it.
fn changed(instance: &Instance, path: &[u8], change: Change<'_>, call: impl FnOnce() -> c_int) -> c_int {
    let changing = || {
        instance.prepare(path, Need::Name)?;
        let mut order = instance.order();
        checked(call()).inspect(|_| order.tell_of_name(change))
    };
    told(changing(), -1)
}

#[unsafe(no_mangle)]
unsafe extern "C" fn mkdir(path: *const c_char, mode: mode_t) -> c_int {
    // SAFETY: the arguments are the caller's.
    let (found, call) = unsafe { (within(AT_FDCWD, path), || calls::mkdir(path, mode)) };
    match &found {
        Some((instance, path)) => changed(instance, path, Change::FolderMade { path }, call),
        None => call(),
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn unlink(path: *const c_char) -> c_int {
    // SAFETY: the argument is the caller's.
    unsafe { unlinkat(AT_FDCWD, path, 0) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn rmdir(path: *const c_char) -> c_int {
    // SAFETY: the argument is the caller's.
    unsafe { unlinkat(AT_FDCWD, path, libc::AT_REMOVEDIR) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn unlinkat(folder: c_int, path: *const c_char, flags: c_int) -> c_int {
    // SAFETY: the arguments are the caller's.
    let (found, call) = unsafe { (within(folder, path), || calls::unlinkat(folder, path, flags)) };
    let Some((instance, path)) = &found else { return call() };
    // A folder may look empty that is not.
    if flags == libc::AT_REMOVEDIR
        && let Err(errno) = instance.prepare(path, Need::Listing)
    {
        return told(Err(errno), -1);
    }
    changed(instance, path, Change::Removed { path }, call)
}

#[unsafe(no_mangle)]
unsafe extern "C" fn rename(from: *const c_char, to: *const c_char) -> c_int {
    // SAFETY: the arguments are the caller's.
    let (found, call) = unsafe {
        ([from, to].map(|path| within(AT_FDCWD, path)), || {
            calls::rename(from, to)
        })
    };
    match &found {
        [Some((instance, from)), Some((_, to))] => {
            let renaming = || {
                let is_tablespace = matches!(instance.prepare(from, Need::Name)?, Answer::Tablespace(_));
                let prepared = instance.prepare(to, Need::Name);
                let mut order = instance.order();
                let renamed = prepared.and_then(|_| checked(call()));
                match renamed {
                    Ok(_) => order.tell_of_name(Change::Renamed { from, to }),
                    // The volume may have followed InnoDB's log already, and InnoDB goes on with the old name.
                    Err(_) if is_tablespace => order.tell_of_name(Change::Renamed { from, to: from }),
                    Err(_) => {}
                }
                renamed
            };
            told(renaming(), -1)
        }
        [None, None] => call(),
        _ => told(Err(Errno::XDEV), -1),
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn symlink(target: *const c_char, path: *const c_char) -> c_int {
    // SAFETY: the arguments are the caller's.
    unsafe {
        match within(AT_FDCWD, path) {
            Some(_) => told(Err(Errno::PERM), -1),
            None => calls::symlink(target, path),
        }
    }
}
