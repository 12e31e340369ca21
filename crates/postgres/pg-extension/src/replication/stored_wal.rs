//! A decoder gets older WAL from the volume, through the instance process, and no file is written for it.
//!
//! Invariant: a decoder uses local bytes only if this server has written them, and their file cannot have been reused. Below its start,
//! a server's files have zeros or a reader's preamble.
//!
//! Source: xlogreader.c (`WALRead`, `ReadPageInternal`) of PostgreSQL 15.

use std::cell::{Cell, RefCell};
use std::ffi::{CStr, c_int};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

use pg_slots::config::LOCAL_WAL_BYTES_MAX;
use pg_slots::{ERROR_FRAME, WAL_SOCKET};
use pg_wal::{PageHeader, WAL_PAGE_BYTES, page_flag};
use units::Lsn;

use super::{slot_table, takeover};
use crate::binding::pg_sys::WaitEventIO::WAIT_EVENT_WAL_READ;
use crate::binding::{PgSqlErrorCode, pg_sys};
use crate::configuration::settings;
use crate::memory::shared_memory;
use crate::server::process_local::ProcessLocal;
use crate::server::{errors, log_position, wait_events};
use crate::version::current::MAJOR;
use crate::wal::recycling;

/// How often a waiting decoder checks for interrupts.
const READ_TIMEOUT: Duration = Duration::from_millis(100);

/// The WAL file that a decoder has opened last.
#[derive(Clone, Copy)]
struct WalFile {
    descriptor: c_int,
    timeline: u32,
    start: u64,
}

/// WAL that arrives from the instance process.
struct Stream {
    socket: UnixStream,
    /// Where `received` begins.
    start: u64,
    received: Vec<u8>,
}

static FILE: ProcessLocal<Cell<Option<WalFile>>> = ProcessLocal(Cell::new(None));
static STREAM: ProcessLocal<RefCell<Option<Stream>>> = ProcessLocal(RefCell::new(None));

/// Follows the server's `open` for reading, and returns its result. A decoder gets a substitute for a missing WAL file.
pub fn after_open(path: &CStr, mut descriptor: c_int) -> c_int {
    if let Some(name) = path.to_str().ok().and_then(|path| path.strip_prefix("pg_wal/"))
        && let Some(number) = recycling::file_number(name, file_bytes())
        && let Ok(timeline) = u32::from_str_radix(&name[..8], 16)
        && slot_table::acquired().is_some()
    {
        if descriptor < 0 && io::Error::last_os_error().kind() == ErrorKind::NotFound {
            // SAFETY: the path is a string.
            descriptor = unsafe { libc::open(c"/dev/null".as_ptr(), libc::O_RDONLY | libc::O_CLOEXEC) };
        }
        let start = number * file_bytes();
        FILE.set(Some(WalFile {
            descriptor,
            timeline,
            start,
        }));
    }
    descriptor
}

/// Whether a read of this descriptor needs [`after_read`].
#[inline]
pub fn is_decoding(descriptor: c_int) -> bool {
    FILE.get().is_some_and(|file| file.descriptor == descriptor) && wait_events::current() == WAIT_EVENT_WAL_READ
}

/// Follows the local read of a WAL page, which has returned `result`, and replaces what cannot be trusted.
pub fn after_read(page: &mut [u8], offset: u64, result: isize) -> isize {
    let Some((file, restart)) = FILE
        .get()
        .zip(slot_table::acquired().and_then(|slot| slot.restart_lsn()))
    else {
        return result;
    };
    let at = file.start + offset;
    let stored_bytes = local_from().saturating_sub(at).min(page.len() as u64) as usize;
    if stored_bytes == 0 {
        close();
        return result;
    }
    if offset == 0 && at + WAL_PAGE_BYTES <= restart.raw() {
        // PostgreSQL only checks the header of this page, which the volume may not have any more.
        let header = first_header(file);
        page[..header.len()].copy_from_slice(&header);
    } else if let Err(error) = read(at, &mut page[..stored_bytes]) {
        let message = format!("cannot read the WAL at {} from the volume: {error}", Lsn::from_raw(at));
        errors::raise(
            PgSqlErrorCode::ERRCODE_IO_ERROR,
            message,
            "Check \"borealis status\", and try again.",
        );
    }
    takeover::forget_removed_files();
    result.max(stored_bytes.cast_signed())
}

/// Ends the stream from the volume, if there is one.
pub(super) fn close() {
    STREAM.take();
}

fn local_from() -> u64 {
    let promoted_at = shared_memory::replayed().load(Ordering::Acquire);
    let reusable = log_position::durable().raw().saturating_sub(LOCAL_WAL_BYTES_MAX);
    (reusable - reusable % file_bytes())
        .max(settings::start_lsn().raw())
        .max(promoted_at)
}

fn file_bytes() -> u64 {
    // SAFETY: set before the first fork.
    unsafe { pg_sys::wal_segment_size as u64 }
}

/// `XLogLongPageHeaderData`.
fn first_header(file: WalFile) -> Vec<u8> {
    let header = PageHeader {
        major: MAJOR,
        flags: page_flag::LONG_HEADER,
        timeline: file.timeline,
        address: Lsn::from_raw(file.start),
        remaining_bytes: 0,
    };
    // SAFETY: needs shared memory only.
    let system = unsafe { pg_sys::GetSystemIdentifier() };
    let sizes = [file_bytes() as u32, WAL_PAGE_BYTES as u32].map(u32::to_le_bytes);
    [&header.encode()[..], &system.to_le_bytes(), sizes.as_flattened()].concat()
}

/// After an error or an interrupt, no stream is left.
fn read(at: u64, into: &mut [u8]) -> io::Result<()> {
    // The instance process ends a stream at the durable position of its request, and when it is not read.
    if let Some(mut stream) = STREAM.take()
        && (stream.start..=stream.end()).contains(&at)
        && stream.read(at, into).is_ok()
    {
        STREAM.replace(Some(stream));
        return Ok(());
    }
    let mut stream = Stream::open(at)?;
    stream.read(at, into)?;
    STREAM.replace(Some(stream));
    Ok(())
}

impl Stream {
    fn open(start: u64) -> io::Result<Stream> {
        let mut socket = UnixStream::connect(Path::new(settings::broker_socket()).with_file_name(WAL_SOCKET))?;
        socket.set_read_timeout(Some(READ_TIMEOUT))?;
        socket.write_all(&start.to_le_bytes())?;
        Ok(Stream {
            socket,
            start,
            received: Vec::new(),
        })
    }

    fn end(&self) -> u64 {
        self.start + self.received.len() as u64
    }

    fn read(&mut self, at: u64, into: &mut [u8]) -> io::Result<()> {
        while self.end() < at + into.len() as u64 {
            self.received.drain(..(at - self.start) as usize);
            self.start = at;
            let mut length = [0; 4];
            receive(&self.socket, &mut length)?;
            let (length, before) = (u32::from_le_bytes(length), self.received.len());
            self.received.resize(before + (length & !ERROR_FRAME) as usize, 0);
            receive(&self.socket, &mut self.received[before..])?;
            if length & ERROR_FRAME != 0 {
                return Err(io::Error::other(String::from_utf8_lossy(&self.received[before..])));
            }
        }
        into.copy_from_slice(&self.received[(at - self.start) as usize..][..into.len()]);
        Ok(())
    }
}

fn receive(mut socket: &UnixStream, mut into: &mut [u8]) -> io::Result<()> {
    while !into.is_empty() {
        match socket.read(into) {
            Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
            Ok(bytes) => into = &mut into[bytes..],
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {
                pg_sys::check_for_interrupts();
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
