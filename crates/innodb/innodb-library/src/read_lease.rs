//! The server sends to a client only while the writer holds the read lease (`docs/internals/protocol.md`).
//!
//! Without the lease another writer may have acknowledged commits that this server does not have. The answer waits until the lease
//! is renewed, either side shuts the connection down, or the instance process ends the server.

use std::ffi::c_int;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::sync::OnceLock;
use std::sync::atomic::Ordering;

use lease_deadline::{POLL_INTERVAL, Permits, VARIABLE};
use rustix::io::{Errno, Result};

use crate::calls;

static PERMITS: OnceLock<&Permits> = OnceLock::new();

/// Maps the deadline, before the server starts.
pub(crate) fn install() -> io::Result<()> {
    let file = File::open(std::env::var_os(VARIABLE).ok_or(io::ErrorKind::NotFound)?)?;
    let bytes = size_of::<Permits>();
    // SAFETY: the mapping is new, page-aligned and never removed. The instance process never truncates the file, and any bytes
    // are valid.
    let permits = unsafe {
        match calls::mmap64(
            std::ptr::null_mut(),
            bytes,
            libc::PROT_READ,
            libc::MAP_SHARED,
            file.as_raw_fd(),
            0,
        ) {
            libc::MAP_FAILED => return Err(io::Error::last_os_error()),
            mapped => &*mapped.cast::<Permits>(),
        }
    };
    PERMITS.get_or_init(|| permits);
    Ok(())
}

/// Precedes all output to a client.
pub fn wait(socket: c_int, is_cancelled: fn() -> bool) -> Result<()> {
    while PERMITS.get().is_some_and(|permits| !permits.deadline.is_ahead()) {
        let mut watched = libc::pollfd {
            fd: socket,
            events: libc::POLLRDHUP,
            revents: 0,
        };
        // SAFETY: the pointer is to one entry, which outlives the call.
        if 0 < unsafe { libc::poll(&raw mut watched, 1, POLL_INTERVAL.as_millis() as c_int) } || is_cancelled() {
            return Err(Errno::PIPE);
        }
    }
    Ok(())
}

/// Whether a global database has an RPO. The instance process says so in the same file.
pub fn has_rpo() -> bool {
    PERMITS
        .get()
        .is_some_and(|permits| permits.has_rpo.load(Ordering::Relaxed) != 0)
}

/// Whether growth has to be refused. The instance process says so in the same file.
pub fn is_volume_full() -> bool {
    PERMITS
        .get()
        .is_some_and(|permits| permits.is_full.load(Ordering::Relaxed) != 0)
}
