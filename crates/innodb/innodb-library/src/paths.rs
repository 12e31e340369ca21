//! Whether a path lies in the data directory. That has no links, so its paths can be compared as texts.

use std::ffi::{CStr, OsStr, c_char, c_int};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};

use crate::instance::{Instance, instance, plain};

/// The path as the data directory has it, if it lies there. It is relative to `folder`, as for `openat`.
///
/// # Safety
/// `path` is null, or a string that ends with a zero.
pub unsafe fn within(folder: c_int, path: *const c_char) -> Option<(&'static Instance, Vec<u8>)> {
    // SAFETY: the caller guarantees it.
    let (instance, whole) = (instance()?, unsafe { absolute(folder, path) }?);
    let within = instance.data.iter().find_map(|data| whole.strip_prefix(data).ok())?;
    Some((instance, within.as_os_str().to_owned().into_vec()))
}

/// The absolute form of such a path.
///
/// # Safety
/// As for [`within`].
pub unsafe fn absolute(folder: c_int, path: *const c_char) -> Option<PathBuf> {
    let path = Some(path).filter(|path| !path.is_null())?;
    // SAFETY: it is not null, and the caller says the rest.
    let path = Path::new(OsStr::from_bytes(unsafe { CStr::from_ptr(path) }.to_bytes()));
    let base = match folder {
        _ if path.is_absolute() => PathBuf::new(),
        libc::AT_FDCWD => std::env::current_dir().ok()?,
        // Not through the C library, whose `readlink` leads here.
        _ => OsStr::from_bytes(
            rustix::fs::readlink(format!("/proc/self/fd/{folder}"), [])
                .ok()?
                .as_bytes(),
        )
        .into(),
    };
    Some(plain(base, path))
}
