//! The stream to a reader's walreceiver: the instance process stands in the place of a primary.
//!
//! A walreceiver asks from the beginning of a WAL file, but writes each piece where the piece says (`XLogWalRcvWrite`). So the stream
//! goes on where its files end, whatever it asks for, and needs no log from before the starting point.
//!
//! Invariants:
//! - Log stays here until the walreceiver has reported that it is in its files.
//! - A piece ends with a record or with a WAL page. Once replay has the header of a record that continues on the next page, it takes the
//!   rest of the page as written (`XLogDecodeNextRecord`), and restarts the walreceiver if it is not.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io;

use bytes::{Bytes, BytesMut};
use compute::database::ReplayProgress;
use compute::system::now_us;
use local_requests::accept;
use node_link::handshake::read_more;
use replication_protocol::sender::{self, Heard, Sender};
use tokio::io::AsyncWriteExt;
use tokio::net::unix::WriteHalf;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{Notify, watch};
use units::Lsn;

use crate::last_page::LogFacts;

/// Log that the walreceiver may lack before no more is taken.
const UNFLUSHED_BYTES_MAX: u64 = 4 << 20;
/// Bytes of one message, as a walsender has it (`MAX_SEND_SIZE`).
const PIECE_BYTES: usize = 128 << 10;

/// How far the standby is.
#[derive(Clone, Copy)]
pub(crate) struct Positions {
    /// It was given log up to here,
    pub(crate) given: Lsn,
    /// has it in its files up to here,
    pub(crate) flushed: Lsn,
    /// and has replayed it up to here.
    pub(crate) replayed: Lsn,
}

/// The log of one standby, over as many connections as it takes.
pub(crate) struct StandbyFeed {
    facts: LogFacts,
    /// Pieces of log, each with where it begins.
    unflushed: RefCell<VecDeque<(Lsn, Bytes)>>,
    positions: watch::Sender<Positions>,
    feedback: Cell<Option<u64>>,
    progressed: Notify,
    more: Notify,
    asking: Notify,
}

impl StandbyFeed {
    /// For a standby whose files have the log up to `start`.
    pub(crate) fn new(facts: LogFacts, start: Lsn) -> StandbyFeed {
        let positions = Positions {
            given: start,
            flushed: start,
            replayed: start,
        };
        StandbyFeed {
            facts,
            unflushed: RefCell::default(),
            positions: watch::Sender::new(positions),
            feedback: Cell::new(None),
            progressed: Notify::new(),
            more: Notify::new(),
            asking: Notify::new(),
        }
    }

    /// Takes the next bytes of the log, and waits until there is room for more.
    pub(crate) async fn give(&self, mut log: Bytes) {
        let mut given = self.positions.borrow().given;
        while !log.is_empty() {
            let piece = log.split_to(log.len().min(PIECE_BYTES - given.raw() as usize % PIECE_BYTES));
            let start = given;
            given = start.advanced_by(piece.len() as u64);
            self.unflushed.borrow_mut().push_back((start, piece));
        }
        self.positions.send_modify(|positions| positions.given = given);
        self.more.notify_one();
        self.flushed(Lsn::from_raw(given.raw().saturating_sub(UNFLUSHED_BYTES_MAX)))
            .await;
    }

    /// Waits until the standby's files have the log up to `end`.
    pub(crate) async fn flushed(&self, end: Lsn) {
        let mut positions = self.positions.subscribe();
        positions
            .wait_for(|positions| end <= positions.flushed)
            .await
            .expect("the sender is borrowed");
    }

    /// How far the standby was when it last said so. If it was behind, it is asked again.
    pub(crate) fn ask(&self) -> Positions {
        let positions = *self.positions.borrow();
        if positions.replayed < positions.given {
            self.asking.notify_one();
        }
        positions
    }

    /// Waits for the next report about replay, or feedback. Cancel-safe.
    pub(crate) async fn progress(&self) -> ReplayProgress {
        self.progressed.notified().await;
        ReplayProgress {
            replayed: self.positions.borrow().replayed,
            feedback: self.feedback.get(),
        }
    }

    /// Serves one walreceiver after the other, for ever.
    pub(crate) async fn serve(&self, listener: UnixListener) {
        loop {
            if let Err(why) = self.converse(accept(|| listener.accept()).await.0).await {
                tracing::info!(%why, "walreceiver.end");
            }
        }
    }

    async fn converse(&self, mut stream: UnixStream) -> io::Result<()> {
        let (mut reader, mut writer) = stream.split();
        let (mut sender, mut received) = (
            Sender::new(self.facts.system_identifier, self.facts.timeline),
            BytesMut::new(),
        );
        let mut hear = async || loop {
            match sender.hear(&mut received).map_err(io::Error::other)? {
                Some(heard) => return io::Result::Ok(heard),
                None => read_more(&mut reader, &mut received).await?,
            }
        };
        loop {
            match hear().await? {
                Heard::Question(answer) => writer.write_all(&answer).await?,
                Heard::Start(answer) => break writer.write_all(&answer).await?,
                Heard::Report { .. } | Heard::Feedback(_) => {
                    return Err(io::Error::other("a report before the stream"));
                }
            }
        }
        let listening = async {
            loop {
                match hear().await? {
                    Heard::Report {
                        flushed,
                        replayed,
                        is_about_replay,
                    } => {
                        self.take_report(flushed, replayed);
                        if is_about_replay {
                            self.progressed.notify_one();
                        }
                    }
                    Heard::Feedback(oldest) => {
                        self.feedback.set(oldest);
                        self.progressed.notify_one();
                    }
                    Heard::Question(_) | Heard::Start(_) => return Err(io::Error::other("a command amid the stream")),
                }
            }
        };
        tokio::select! {
            ended = listening => ended,
            ended = self.stream(writer) => ended,
        }
    }

    fn take_report(&self, flushed: Lsn, replayed: Lsn) {
        let mut unflushed = self.unflushed.borrow_mut();
        let done = unflushed.partition_point(|(start, piece)| start.advanced_by(piece.len() as u64) <= flushed);
        unflushed.drain(..done);
        self.positions.send_modify(|positions| {
            positions.flushed = positions.flushed.max(flushed);
            positions.replayed = positions.replayed.max(replayed);
        });
    }

    async fn stream(&self, mut writer: WriteHalf<'_>) -> io::Result<()> {
        let mut sent = Lsn::ZERO;
        loop {
            while let Some((start, piece)) = self.piece_from(sent) {
                writer.write_all(&sender::wal(start, &piece, now_us())).await?;
                sent = start.advanced_by(piece.len() as u64);
            }
            tokio::select! {
                () = self.more.notified() => {}
                () = self.asking.notified() => writer.write_all(&sender::keepalive(sent, now_us())).await?,
            }
        }
    }

    fn piece_from(&self, from: Lsn) -> Option<(Lsn, Bytes)> {
        let unflushed = self.unflushed.borrow();
        unflushed
            .get(unflushed.partition_point(|(start, _)| *start < from))
            .cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn long_log_is_cut_only_between_pages() {
        let facts = LogFacts {
            major: pg_wal::Major::V15,
            system_identifier: 1,
            timeline: 1,
            wal_file_bytes: 16 << 20,
        };
        let feed = StandbyFeed::new(facts, Lsn::from_raw(1000));
        feed.give(vec![0; 2 * PIECE_BYTES].into()).await;
        let starts = Vec::from_iter(feed.unflushed.borrow().iter().map(|(start, _)| start.raw() as usize));
        assert_eq!(starts, [1000, PIECE_BYTES, 2 * PIECE_BYTES]);
    }
}
