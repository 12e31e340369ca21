//! The connection on which the library tells every change, and hears how many of them are durable.
//!
//! Invariant: a count is told only when the flush that has the last of its changes is durable.

use std::collections::VecDeque;

use bytes::{Buf, BytesMut};
use compute::metrics::LOG_RECEIVED_BYTES;
use compute::socket::QuietStream;
use innodb_messages::{Change, Statement, Unreadable, VERSION, split_frame};
use local_requests::accept;
use rustix::io::Errno;
use tokio::io::AsyncReadExt;
use tokio::net::UnixListener;
use tokio::sync::watch;
use units::Lsn;
use volume::FlushParts;

use crate::flush::{FlushError, Flushes};

/// Room for what one call reads.
const READ_BYTES: usize = 256 << 10;

/// The library and the instance do not understand each other.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "each has its message")]
pub enum ChangeError {
    #[error("the library has sent {0}")]
    Unreadable(#[from] Unreadable),
    #[error("the library is of another build of Borealis: `borealis down` and `borealis up` put the right one there")]
    Foreign,
    #[error(transparent)]
    Flush(#[from] FlushError),
}

/// The connection, and the flushes that its changes make.
pub struct Changes<F> {
    listener: UnixListener,
    stream: Option<QuietStream>,
    has_ended: bool,
    /// Not looked at yet.
    heard: BytesMut,
    flushes: F,
    flush_bytes_max: usize,
    /// Of the changes that were looked at.
    count: watch::Sender<u64>,
    /// Counts that were not told yet, each with the LSN from which on it is true.
    waiting: VecDeque<(Lsn, u64)>,
    /// What is left to send of the count that is being told.
    unsent: Vec<u8>,
    /// Nothing more is given out after an error.
    is_broken: bool,
    /// Of InnoDB's log and of plain files.
    pub bytes_received: u64,
}

impl<F: Flushes> Changes<F> {
    /// A flush ends once it has `flush_bytes_max`.
    pub fn new(listener: UnixListener, flushes: F, flush_bytes_max: usize) -> Changes<F> {
        Changes {
            listener,
            stream: None,
            has_ended: false,
            heard: BytesMut::new(),
            flushes,
            flush_bytes_max,
            count: watch::Sender::new(0),
            waiting: VecDeque::new(),
            unsent: Vec::new(),
            is_broken: false,
            bytes_received: 0,
        }
    }

    /// How many changes were looked at.
    pub fn count(&self) -> watch::Receiver<u64> {
        self.count.subscribe()
    }

    /// Whether the library has connected.
    pub fn has_begun(&self) -> bool {
        self.stream.is_some()
    }

    /// Whether the library's connection has ended.
    pub fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// What takes the changes.
    pub fn flushes(&self) -> &F {
        &self.flushes
    }

    /// Removes a file that the server does not know. That goes into the same flush as the server's next change.
    pub fn remove(&mut self, path: &[u8]) -> Result<(), FlushError> {
        self.flushes.push(Change::Removed { path })
    }

    /// The end of the flushes so far.
    pub fn end(&self) -> Lsn {
        self.flushes.builder().end()
    }

    /// Waits until there may be something to do. `false`: the connection has ended just now. Cancel-safe.
    pub async fn hear(&mut self) -> bool {
        let Some(stream) = &mut self.stream else {
            // The library ends its server if the connection is closed.
            let accepted = QuietStream::new(accept(|| self.listener.accept()).await.0);
            self.stream = accepted
                .inspect_err(|error| tracing::error!(%error, "library.accept"))
                .ok();
            return self.stream.is_some();
        };
        if self.has_ended {
            return std::future::pending().await;
        }
        self.heard.reserve(READ_BYTES);
        self.has_ended = !matches!(stream.read_buf(&mut self.heard).await, Ok(1..));
        !self.has_ended
    }

    /// Takes what a server that is gone had sent. Whether the volume lacks anything of it.
    pub fn hear_rest(&mut self) -> bool {
        let mut room = vec![0; READ_BYTES];
        while let Some(Ok(count @ 1..)) = self
            .stream
            .as_ref()
            .map(|stream| rustix::io::read(stream, &mut room[..]))
        {
            self.heard.extend_from_slice(&room[..count]);
        }
        !(self.is_broken || self.heard.is_empty() && self.waiting.is_empty())
    }

    /// The next flush of what was heard.
    pub fn next_flush(&mut self, written_at_us: u64) -> Result<Option<FlushParts>, ChangeError> {
        if self.is_broken {
            return Ok(None);
        }
        let before = *self.count.borrow();
        let count = self.look(before).inspect_err(|_| self.is_broken = true)?;
        if count == before {
            return Ok(None);
        }
        let flush = self.flushes.take(written_at_us);
        self.waiting.push_back((self.flushes.builder().end(), count));
        self.count.send_replace(count);
        Ok(flush)
    }

    /// Looks at the changes behind the first `count`, until they are enough for a flush, and answers how many they are then.
    fn look(&mut self, mut count: u64) -> Result<u64, ChangeError> {
        while self.flushes.builder().bytes_count() < self.flush_bytes_max
            && let Some((frame, rest)) = split_frame(&self.heard)?
        {
            let change = Change::decode(frame)?;
            if (count == 0) != (change == Change::Hello { version: VERSION }) {
                return Err(ChangeError::Foreign);
            }
            if let Change::Log { log: bytes, .. } | Change::Blocks(bytes) | Change::Written { bytes, .. } = change {
                self.bytes_received += bytes.len() as u64;
                LOG_RECEIVED_BYTES.add(bytes.len() as u64);
            }
            let is_end = matches!(change, Change::Statement(Statement::Ended(_)));
            self.flushes.push(change)?;
            self.heard.advance(self.heard.len() - rest.len());
            count += 1;
            // A reader can start between two statements only if a flush ends there.
            if is_end {
                break;
            }
        }
        Ok(count)
    }

    /// Releases the syncs that wait for no more than `durable`. The library reads only while a thread waits, so this never does:
    /// what finds no room goes with a later report, a tick later at most.
    pub fn report(&mut self, durable: Lsn) {
        let Some(stream) = &self.stream else { return };
        loop {
            if self.unsent.is_empty() {
                let reached = self.waiting.partition_point(|(end, _)| *end <= durable);
                let Some((_, count)) = self.waiting.drain(..reached).next_back() else {
                    return;
                };
                self.unsent.extend(count.to_le_bytes());
            }
            match rustix::io::write(stream, &self.unsent) {
                Ok(sent) => drop(self.unsent.drain(..sent)),
                Err(Errno::AGAIN | Errno::INTR) => return,
                // The server is gone, and `hear` says so.
                Err(_) => return self.unsent.clear(),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};

    use super::*;
    use crate::flush::FlushBuilder;

    /// A server without a log.
    impl Flushes for FlushBuilder {
        fn push(&mut self, change: Change<'_>) -> Result<(), FlushError> {
            self.push_file_change(change).map(drop)
        }

        fn take(&mut self, written_at_us: u64) -> Option<FlushParts> {
            FlushBuilder::take(self, written_at_us)
        }

        fn builder(&self) -> &FlushBuilder {
            self
        }
    }

    /// What the instance makes of these bytes: its flushes' ends or its error, and the counts that it tells at each `durable`.
    fn converse(name: &str, bytes: &[u8], durable: &[u64]) -> (Result<Vec<u64>, String>, Vec<Vec<u8>>) {
        let socket = std::env::temp_dir().join(format!("borealis-changes-{name}-{}", std::process::id()));
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        runtime.block_on(async {
            let flushes = FlushBuilder::new(Default::default(), (Lsn::from_raw(100), 20_000));
            let mut changes = Changes::new(local_requests::listen(&socket).unwrap(), flushes, 1 << 20);
            let mut library = std::os::unix::net::UnixStream::connect(&socket).unwrap();
            std::fs::remove_file(&socket).unwrap();
            library.write_all(bytes).unwrap();
            library.shutdown(std::net::Shutdown::Write).unwrap();
            library.set_nonblocking(true).unwrap();
            while changes.hear().await {}
            let flushes = std::iter::from_fn(|| changes.next_flush(0).transpose());
            let ends = flushes.map(|flush| Ok(flush.map_err(|error| error.to_string())?.end.raw()));
            let ends = ends.collect();
            let told = durable.iter().map(|durable| {
                changes.report(Lsn::from_raw(*durable));
                let mut told = [0; 64];
                let count = library.read(&mut told).unwrap_or(0);
                told[..count].to_vec()
            });
            (ends, told.collect())
        })
    }

    fn stream(changes: &[Change<'_>]) -> Vec<u8> {
        let mut bytes = Vec::new();
        changes.iter().for_each(|change| change.encode(&mut bytes));
        bytes
    }

    const HELLO: Change<'_> = Change::Hello { version: VERSION };
    const MADE: Change<'_> = Change::FolderMade { path: b"shop" };

    #[test]
    fn whole_changes_are_told_once_and_not_before_they_are_durable() {
        let bytes = stream(&[HELLO, MADE, Change::Removed { path: b"shop" }]);
        let (ends, told) = converse("cut", &bytes[..bytes.len() - 1], &[100, 101, 101]);
        assert_eq!(
            (ends, told),
            (Ok(vec![101]), vec![vec![], 2_u64.to_le_bytes().to_vec(), vec![]])
        );
    }

    #[test]
    fn nothing_is_shipped_or_told_of_bytes_that_are_foreign_reordered_or_random() {
        let cases = [
            (stream(&[Change::Hello { version: 99 }, MADE]), "another build"),
            (stream(&[MADE, HELLO]), "another build"),
            ([stream(&[HELLO, MADE]), vec![0xee; 40]].concat(), "more than 32 MiB"),
            (
                [stream(&[HELLO, MADE]), vec![1, 0, 0, 0, 77]].concat(),
                "does not exist",
            ),
        ];
        for (bytes, why) in cases {
            let (ends, told) = converse("bad", &bytes, &[u64::MAX]);
            assert!(ends.unwrap_err().contains(why) && told.concat().is_empty(), "{why}");
        }
    }
}
