//! Calls that take a path. The instance lays the path out first; then the call works on the local disk, and the instance hears what it
//! has changed.
//!
//! Each function has the contract of the one that it replaces, and passes its caller's pointers on as they are.

use std::collections::BTreeSet;
use std::ffi::{c_char, c_int};
use std::ptr::null_mut;
use std::sync::Mutex;

use innodb_messages::{Answer, Change, Need};
use libc::{AT_FDCWD, DIR, FILE, O_ACCMODE, O_CLOEXEC, O_CREAT, O_PATH, O_RDONLY, O_TMPFILE, O_TRUNC, mode_t};
use rustix::io::{Errno, Result};

use crate::calls::{self, checked, complain, told};
use crate::encrypted_files;
use crate::handles::Handle;
use crate::instance::{Instance, locked};
use crate::paths::{absolute, within};

/// The folders whose files all have their names on the local disk. A start of MySQL looks at each file a dozen times.
static LISTED: Mutex<BTreeSet<Vec<u8>>> = Mutex::new(BTreeSet::new());

/// Has the instance lay a path out, unless the local disk has all that the call needs.
fn prepare(instance: &Instance, path: Vec<u8>, need: Need) -> Result<()> {
    let folder = &path[..path.iter().rposition(|byte| *byte == b'/').unwrap_or(0)];
    if need == Need::Name && locked(&LISTED).contains(folder) {
        return Ok(());
    }
    instance.prepare(&path, need)?;
    if need == Need::Listing {
        locked(&LISTED).insert(path);
    }
    Ok(())
}

/// Replaces functions that change nothing which the volume keeps.
macro_rules! looking {
    ($(fn $name:ident($need:ident $(, $argument:ident: $type:ty)*) -> $returned:ty = $failed:expr;)*) => {$(
        #[unsafe(no_mangle)]
        unsafe extern "C" fn $name(path: *const c_char $(, $argument: $type)*) -> $returned {
            // SAFETY: the arguments are the caller's.
            unsafe {
                let prepared = within(AT_FDCWD, path).map(|(instance, path)| prepare(instance, path, Need::$need));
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

/// Opens a file with `call`, and remembers what it is. The log and the tablespaces are opened for reading only.
pub fn open_as(kind: Handle, flags: c_int, call: impl Fn(c_int) -> Result<c_int>) -> Result<c_int> {
    let handle = call(match kind {
        Handle::Log | Handle::Tablespace(_) | Handle::NewTablespace => flags & !O_ACCMODE | O_RDONLY,
        _ => flags,
    })?;
    kind.note(handle).map(|()| handle).inspect_err(|_| {
        encrypted_files::forget(handle);
        // SAFETY: nobody else has it yet.
        unsafe { calls::close(handle) };
    })
}

/// Opens a path of the data directory with `call`, after the instance has `prepared` it.
pub fn open(
    instance: &Instance,
    (path, prepared): (&[u8], Answer<'_>),
    flags: c_int,
    call: impl Fn(c_int) -> Result<c_int>,
) -> Result<c_int> {
    let writes = flags & (O_ACCMODE | O_CREAT) != O_RDONLY;
    let kind = match prepared {
        Answer::Log(_) => return open_as(Handle::Log, flags, call),
        Answer::Tablespace(space) => Handle::Tablespace(space),
        Answer::Foreign if writes => {
            let path = path.escape_ascii();
            complain(format_args!(
                "{path} was put into the data directory from outside, and is not in the volume"
            ));
            return Err(Errno::PERM);
        }
        _ if writes => Handle::Written,
        _ => Handle::Read,
    };
    let call = |flags| match prepared {
        Answer::Plain | Answer::Absent => encrypted_files::open(flags, &call),
        _ => call(flags),
    };
    if !writes {
        return open_as(kind, flags, call);
    }
    let mut order = instance.order();
    let opened = open_as(kind, flags, call)?;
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

/// Opens a path outside the data directory with `call`.
///
/// # Safety
/// As for [`within`].
pub unsafe fn open_outside(
    folder: c_int,
    path: *const c_char,
    flags: c_int,
    call: impl FnOnce(c_int) -> Result<c_int>,
) -> Result<c_int> {
    let is_temporary = || {
        // SAFETY: the caller guarantees it.
        let path = unsafe { absolute(folder, path) };
        flags & O_TMPFILE == O_TMPFILE || path.is_some_and(|path| encrypted_files::is_temporary(&path))
    };
    match encrypted_files::is_enabled() && flags & O_PATH == 0 && is_temporary() {
        true => encrypted_files::open(flags, call),
        false => call(flags),
    }
}

/// Opens a plain file of the data directory as a stream for reading, after the instance has prepared it.
///
/// # Safety
/// As for `fopen`.
pub unsafe fn open_plain_stream(path: *const c_char, mode: *const c_char) -> Result<*mut FILE> {
    // SAFETY: the arguments are the caller's, and the stream takes the new descriptor over.
    unsafe {
        let call = |flags| checked(calls::openat64(AT_FDCWD, path, flags, 0));
        let handle = encrypted_files::open(O_RDONLY | O_CLOEXEC, call)?;
        let stream = libc::fdopen(handle, mode);
        if stream.is_null() {
            libc::close(handle);
        }
        Ok(stream)
    }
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
                // A folder may bring files without names.
                locked(&LISTED).remove(to);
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
