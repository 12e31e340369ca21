//! What the libraries of both engines do inside an isolated server.

use std::ffi::{CStr, CString, OsStr};
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;

use rustix::fs::{Access, MemfdFlags, Mode, access, fchmod, memfd_create};
use rustix::io::Errno;

use crate::requests::{Reply, Request, SOCKET_VARIABLE};

/// How a user namespace shows the users that it does not map, root among them (`kernel.overflowuid`).
pub const UNMAPPED_ID: u32 = 65534;

/// Whether this server runs as a user of its own.
pub fn is_isolated() -> bool {
    std::env::var_os(SOCKET_VARIABLE).is_some()
}

/// The real user of a client on the server's Unix socket. Root is the only unmapped user who can reach that socket.
pub fn peer_user(shown: u32, pid: i32) -> u32 {
    // A TCP socket has no peer process.
    if shown == UNMAPPED_ID && pid != 0 && is_isolated() {
        0
    } else {
        shown
    }
}

/// Calls `open` with `path`. If the server may not read that, it behaves like [`with_copy`].
pub fn with_readable<T>(path: &CStr, open: impl FnOnce(&CStr) -> T) -> T {
    match access(path, Access::READ_OK) {
        Err(Errno::ACCESS) => with_copy(path, open),
        _ => open(path),
    }
}

/// Calls `open` with the path of a copy from the instance process. Without one, `open` gets `path` and reports its own error.
pub fn with_copy<T>(path: &CStr, open: impl FnOnce(&CStr) -> T) -> T {
    let absolute = std::path::absolute(OsStr::from_bytes(path.to_bytes()));
    match absolute.and_then(|absolute| Request::Open(&absolute).send()) {
        Ok(Reply::File { is_private, contents }) => match in_memory(&contents, is_private) {
            Ok((_file, copy)) => open(&copy),
            Err(_) => open(path),
        },
        // The kernel reports an empty path as missing.
        Ok(Reply::Missing) => open(c""),
        _ => open(path),
    }
}

fn in_memory(contents: &[u8], is_private: bool) -> io::Result<(File, CString)> {
    let mut file = File::from(memfd_create("tls", MemfdFlags::CLOEXEC)?);
    fchmod(&file, Mode::from_raw_mode(if is_private { 0o600 } else { 0o644 }))?;
    file.write_all(contents)?;
    let path = CString::new(format!("/proc/self/fd/{}", file.as_raw_fd()))?;
    Ok((file, path))
}
