//! Which file descriptors are of the data directory.

use std::ffi::c_int;
use std::sync::atomic::{AtomicU64, Ordering};

use rustix::io::{Errno, Result};

/// As many files as the kernel lets a process have, unless it is told otherwise.
const HANDLES_MAX: usize = 1 << 20;

/// Memory is taken for the part that is used.
static HANDLES: [AtomicU64; HANDLES_MAX] = [const { AtomicU64::new(0) }; HANDLES_MAX];

/// What a file descriptor is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Handle {
    /// InnoDB's log.
    Log,
    /// A tablespace, by its number.
    Tablespace(u32),
    /// A file of MySQL that becomes a tablespace with its first page, and is not in the volume before.
    NewTablespace,
    /// Another file that is open for writing.
    Written,
    /// A file that is open for reading only, or a folder.
    Read,
    /// A client of the endpoint, with the connection that it came by.
    Client(c_int, Login),
    /// A client of the instance's own port.
    DirectClient,
    /// A client of the Unix socket.
    LocalClient,
    /// The log file of the server_audit plugin.
    Audit,
}

/// How far a client's login is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Login {
    /// It has succeeded, or the client is local.
    Done,
    /// It may go on with or without TLS.
    Pending,
    /// The client must use TLS, and has not been greeted yet.
    GreetingBeforeTls,
    /// It may go on with TLS only.
    PendingInTls,
}

fn slot(handle: c_int) -> Option<&'static AtomicU64> {
    HANDLES.get(usize::try_from(handle).ok()?)
}

impl Handle {
    /// `None`: it is none of the library's business.
    pub fn of(handle: c_int) -> Option<Handle> {
        Handle::decode(slot(handle)?.load(Ordering::Acquire))
    }

    /// Before the descriptor is closed: another thread may get its number right after.
    pub fn forget(handle: c_int) -> Option<Handle> {
        Handle::decode(slot(handle)?.swap(0, Ordering::AcqRel))
    }

    /// Remembers that this is what a descriptor is.
    pub fn note(self, handle: c_int) -> Result<()> {
        let (kind, number): (u64, u32) = match self {
            Handle::Log => (1, 0),
            Handle::Tablespace(space) => (2, space),
            Handle::Written => (3, 0),
            Handle::Read => (4, 0),
            Handle::Client(line, login) => (5 + login as u64, line.cast_unsigned()),
            Handle::DirectClient => (9, 0),
            Handle::Audit => (10, 0),
            Handle::LocalClient => (11, 0),
            Handle::NewTablespace => (12, 0),
        };
        slot(handle)
            .ok_or(Errno::MFILE)?
            .store(kind << 32 | u64::from(number), Ordering::Release);
        Ok(())
    }

    fn decode(word: u64) -> Option<Handle> {
        match word >> 32 {
            1 => Some(Handle::Log),
            2 => Some(Handle::Tablespace(word as u32)),
            3 => Some(Handle::Written),
            4 => Some(Handle::Read),
            5 => Some(Handle::Client(word as c_int, Login::Done)),
            6 => Some(Handle::Client(word as c_int, Login::Pending)),
            7 => Some(Handle::Client(word as c_int, Login::GreetingBeforeTls)),
            8 => Some(Handle::Client(word as c_int, Login::PendingInTls)),
            9 => Some(Handle::DirectClient),
            10 => Some(Handle::Audit),
            11 => Some(Handle::LocalClient),
            12 => Some(Handle::NewTablespace),
            _ => None,
        }
    }
}
