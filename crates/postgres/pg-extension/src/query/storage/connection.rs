//! A scan's own connection to the instance process. Closing it cancels the scan.
//!
//! Invariant: a write cannot deadlock, because the instance process reads commands even while its replies wait.

use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::BytesMut;
use pg_scan::config::PROCESS_STORAGE_SCANS_MAX;
use wire_format::CodecError;
use wire_format::frame::{decode_fed, encode_fed, take_frame};
use wire_format::scan::{SCAN_FRAME_BYTES_MAX, SCAN_GREETING, ScanCommand, ScanReply};

use crate::binding::pg_sys;
use crate::configuration::settings;
use crate::server::wait_events::{STORAGE_SCAN, ShownWait};
use crate::storage::broker_client;

const GREETING_BYTES: usize = 8;
const READ_BYTES_MIN: usize = 4 << 10;
const READ_BYTES_MAX: usize = 128 << 10;

static DESCRIPTORS_COUNT: AtomicUsize = AtomicUsize::new(0);

pub struct Connection {
    stream: UnixStream,
    received: BytesMut,
    _descriptor: Descriptor,
}

impl Connection {
    pub fn open() -> io::Result<Connection> {
        let mut connection = Connection {
            _descriptor: Descriptor::reserve().ok_or_else(|| io::Error::other("too many scans or files are open"))?,
            stream: UnixStream::connect(settings::broker_socket())?,
            received: BytesMut::new(),
        };
        connection.stream.set_nonblocking(true)?;
        connection.write_all([SCAN_GREETING, std::process::id()].map(u32::to_le_bytes).as_flattened())?;
        // An instance process of another version closes the connection after its greeting.
        while connection.received.len() < GREETING_BYTES {
            connection.read_more()?;
        }
        connection.received.clear();
        Ok(connection)
    }

    pub fn send(&mut self, commands: &[ScanCommand]) -> io::Result<()> {
        self.write_all(&Vec::from_iter(commands.iter().map(encode_fed)).concat())
    }

    pub fn receive(&mut self) -> io::Result<ScanReply> {
        loop {
            if let Some(frame) = take_frame(&mut self.received, SCAN_FRAME_BYTES_MAX).map_err(invalid)? {
                return decode_fed(frame).map_err(invalid);
            }
            self.read_more()?;
        }
    }

    fn write_all(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            bytes = &bytes[transfer(&self.stream, libc::POLLOUT, |mut stream| stream.write(bytes))?..];
        }
        Ok(())
    }

    fn read_more(&mut self) -> io::Result<()> {
        let filled = self.received.len();
        let room = (self.received.capacity() - filled).clamp(READ_BYTES_MIN, READ_BYTES_MAX);
        self.received.resize(filled + room, 0);
        let read = transfer(&self.stream, libc::POLLIN, |mut stream| {
            stream.read(&mut self.received[filled..])
        })?;
        self.received.truncate(filled + read);
        Ok(())
    }
}

pub fn invalid(error: CodecError) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

/// Repeats a read or a write until it moves at least one byte.
fn transfer(
    stream: &UnixStream,
    events: i16,
    mut attempt: impl FnMut(&UnixStream) -> io::Result<usize>,
) -> io::Result<usize> {
    loop {
        let _waiting = ShownWait::begin(STORAGE_SCAN.number());
        match attempt(stream) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(bytes) => return Ok(bytes),
            Err(error) => broker_client::wait_or_interrupt(stream, error, events)?,
        }
    }
}

/// One file descriptor of those that PostgreSQL leaves to extensions.
struct Descriptor(());

impl Descriptor {
    fn reserve() -> Option<Descriptor> {
        let has_room = DESCRIPTORS_COUNT.load(Ordering::Relaxed) < PROCESS_STORAGE_SCANS_MAX;
        // SAFETY: called on the main thread. At most, it closes files that PostgreSQL reopens on demand.
        (has_room && unsafe { pg_sys::AcquireExternalFD() }).then(|| {
            DESCRIPTORS_COUNT.fetch_add(1, Ordering::Relaxed);
            Descriptor(())
        })
    }
}

impl Drop for Descriptor {
    fn drop(&mut self) {
        DESCRIPTORS_COUNT.fetch_sub(1, Ordering::Relaxed);
        // SAFETY: only decrements the counter that `reserve` has incremented.
        unsafe { pg_sys::ReleaseExternalFD() };
    }
}
