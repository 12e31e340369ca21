//! The relay of parallel query, between the backends' scan connections and the storage nodes. It decodes no context and no answer.
//!
//! Invariants:
//! - The replies to a command cover its pages exactly once and in order, however many segments were asked.
//! - Whatever fails or exceeds a limit is declined, or closes the connection. The backend then reads the pages itself.
//! - A backend that takes no replies holds no request slot and no read point, and its commands are still read.

mod context;
mod memory;
mod request;

use std::cell::{Cell, RefCell};
use std::io;
use std::rc::Rc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use node_link::handshake::read_more;
use tokio::io::{AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::sync::{Mutex, Semaphore};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};
use units::{Lsn, PageKey};
use wire_format::frame::{decode_fed, encode_fed, take_frame};
use wire_format::scan::{SCAN_FRAME_BYTES_MAX, SCAN_PAGES_MAX, ScanCommand, ScanReply};

use crate::config::{SCAN_COMMANDS_MAX, SCAN_REQUEST_TIME_MAX, SCAN_REQUESTS_MAX, SCANS_MAX};
use crate::metrics::{SCAN_PAGES, SCAN_REQUESTS, SCANS};
use crate::pages::PageSource;
use crate::socket::QuietStream;
use context::Context;
use memory::{Memory, Reservation};
use request::ScanRequest;

/// A scan that has made no progress for this long is closed if others need its memory or its place.
const IDLE_AFTER: Duration = Duration::from_secs(2);
/// Requests are shortened until their answers have about this size, because the thread that copies them also serves page reads.
const ANSWER_BYTES: usize = 256 << 10;
const REQUEST_PAGES_MIN: usize = 32;
/// A frame from this length on is read into memory of its own.
const SHORT_BUFFER_BYTES: usize = 64 << 10;

/// What the scans of one server share.
pub(crate) struct Relay {
    places: Semaphore,
    request_slots: Semaphore,
    memory: Memory,
    latency: Cell<Duration>,
}

/// One connection.
struct Scan {
    relay: Rc<Relay>,
    context: RefCell<Context>,
    replies: Mutex<WriteHalf<QuietStream>>,
    request_pages: Cell<u32>,
}

impl Relay {
    pub(crate) fn new() -> Rc<Relay> {
        Rc::new(Relay {
            places: Semaphore::new(SCANS_MAX),
            request_slots: Semaphore::new(SCAN_REQUESTS_MAX),
            memory: Memory::default(),
            latency: Cell::default(),
        })
    }

    /// Serves a connection after its greeting. For a backend's LSN, `locate` gives the current source and the end of the record.
    pub(crate) async fn serve(
        self: &Rc<Relay>,
        stream: QuietStream,
        locate: impl Fn(Lsn) -> (Rc<PageSource>, Lsn),
    ) -> io::Result<()> {
        let _place = self
            .places
            .try_acquire()
            .map_err(|_| io::Error::other("too many scans are open"))?;
        let _counted = SCANS.hold();
        let (mut commands, replies) = tokio::io::split(stream);
        let scan = Rc::new(Scan {
            relay: self.clone(),
            context: RefCell::new(Context::new()),
            replies: Mutex::new(replies),
            request_pages: Cell::new(SCAN_PAGES_MAX),
        });
        // Dropping the set cancels the requests.
        let (mut running, mut buffer) = (JoinSet::new(), BytesMut::new());
        loop {
            let command = tokio::select! {
                biased;
                Some(ended) = running.join_next() => {
                    ended.map_err(io::Error::other).flatten()?;
                    continue;
                }
                command = self.next_command(&mut commands, &mut buffer) => command?,
                () = self.await_shortage() => return Err(io::Error::other("an idle scan gives way to others")),
            };
            match command {
                ScanCommand::Append(part) => scan.context.borrow_mut().append(&part, &self.memory)?,
                ScanCommand::Scan {
                    number,
                    first,
                    count,
                    needed,
                } => {
                    let is_allowed = (1..=SCAN_PAGES_MAX).contains(&count) && running.len() < SCAN_COMMANDS_MAX;
                    let end = first.block.checked_add(count).filter(|_| is_allowed);
                    let end = end.ok_or_else(|| io::Error::other("a scan asks for too many pages"))?;
                    let (source, needed) = locate(needed);
                    running.spawn_local(scan.clone().run(source, number, first, end, needed));
                }
            }
        }
    }

    /// Cancel-safe.
    async fn next_command(
        &self,
        commands: &mut ReadHalf<QuietStream>,
        buffer: &mut BytesMut,
    ) -> io::Result<ScanCommand> {
        loop {
            if let Some(frame) = take_frame(buffer, SCAN_FRAME_BYTES_MAX).map_err(io::Error::other)? {
                return decode_fed(frame).map_err(io::Error::other);
            }
            // The buffer may be the small rest of a long frame's memory.
            if buffer.capacity() < SHORT_BUFFER_BYTES {
                *buffer = BytesMut::from(&buffer[..]);
            }
            let _reserved = self
                .memory
                .reserve(buffer.capacity())
                .ok_or(io::ErrorKind::OutOfMemory)?;
            read_more(commands, buffer).await?;
        }
    }

    async fn await_shortage(&self) {
        loop {
            sleep(IDLE_AFTER).await;
            if self.memory.is_scarce() || self.places.available_permits() == 0 {
                return;
            }
        }
    }
}

impl Scan {
    /// Replies for the blocks from `first` up to `end`. A stripe's end or a node's time limit divides them into several requests.
    async fn run(
        self: Rc<Scan>,
        source: Rc<PageSource>,
        number: u32,
        mut first: PageKey,
        end: u32,
        needed: Lsn,
    ) -> io::Result<()> {
        while first.block < end {
            let rest = end - first.block;
            let (count, answer, _reserved) = match self.request(&source, first, rest, needed).await {
                Ok((count, answer, reserved)) => (count, Some(answer), Some(reserved)),
                Err(error) => {
                    tracing::debug!(%error, "scan.decline");
                    (rest, None, None)
                }
            };
            SCAN_REQUESTS.add(usize::from(answer.is_none()), 1);
            let reply = encode_fed(&ScanReply {
                number,
                first_block: first.block,
                count,
                answer,
            });
            self.replies.lock().await.write_all(&reply).await?;
            first.block += count;
        }
        Ok(())
    }

    /// The answer for the first of `count` pages, with their number.
    async fn request(
        &self,
        source: &PageSource,
        first: PageKey,
        count: u32,
        needed: Lsn,
    ) -> io::Result<(u32, Bytes, Reservation)> {
        let deadline = Instant::now() + SCAN_REQUEST_TIME_MAX;
        let _slot = timeout_at(deadline, self.relay.request_slots.acquire())
            .await?
            .map_err(io::Error::other)?;
        let request = ScanRequest::new(&self.context, &self.relay.latency);
        let scanning = source.read_run(&request, deadline, first, count.min(self.request_pages.get()), needed);
        let (count, answer) = timeout_at(deadline, scanning).await?.map_err(io::Error::other)?;
        SCAN_PAGES.add(count.into());
        let pages = ANSWER_BYTES * count as usize / answer.len().max(1);
        self.request_pages.set(
            pages
                .clamp(REQUEST_PAGES_MIN, SCAN_PAGES_MAX as usize)
                .next_power_of_two() as u32,
        );
        let reserved = self
            .relay
            .memory
            .reserve(answer.len())
            .ok_or(io::ErrorKind::OutOfMemory)?;
        Ok((count, answer, reserved))
    }
}

#[cfg(test)]
mod tests;
