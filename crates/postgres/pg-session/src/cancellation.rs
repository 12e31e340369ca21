//! Cancels the request of a detached session, for which no backend is needed.
//!
//! The proxy takes the session up on a private slate and does what a backend does after an error: it reports the error, discards
//! the rest of the request, and sends `ReadyForQuery`. Requests that the client has pipelined behind it stay for the next backend.
//!
//! Invariant: a request that may have committed anything is never reported as cancelled.

use std::convert::Infallible;
use std::io::{self, ErrorKind, Read, Write};
use std::ops::Range;
use std::time::SystemTime;

use crate::conversation::{Conversation, Phase};
use crate::layout::{Area, head_at};
use crate::message;
use crate::parcel::Parcel;
use crate::session::{Change, Topic};
use crate::slate::{Answer, Board, Slate, Verdict};

/// Room in the journal for the entries that drop the unnamed statement and the seed.
const JOURNAL_SLACK_BYTES: usize = 64;
const READ_BYTES: usize = 8 << 10;

/// What a cancellation waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Progress {
    /// More of the client's request.
    WantsRead,
    /// Room in the client's socket.
    WantsWrite,
    /// Nothing. The client has its answer.
    Cancelled,
    /// Nothing. The client has sent no request, or has left.
    NoRequest,
}

#[derive(Clone, Copy)]
enum Stage {
    FindRequest,
    SkipRequest,
    Answered,
}

/// See the module. `S` is the client's socket, which does not block.
pub struct Cancellation<S> {
    slate: Slate<PrivateBoard<S>>,
    stage: Stage,
}

impl<S: Read + Write> Cancellation<S> {
    /// `None` if it is too late to cancel the session's request.
    pub fn begin(parcel: &Parcel, socket: S) -> Option<Cancellation<S>> {
        let left = parcel.heads().conversation()?;
        let may_have_committed = left
            .request
            .is_some_and(|request| request.commit.is_some() || request.has_committed);
        if may_have_committed || !left.outlook().can_move() {
            return None;
        }
        let memory = vec![0; Area::Journal(false).range().start + left.journal.written + JOURNAL_SLACK_BYTES];
        let mut board = PrivateBoard {
            memory,
            socket,
            attempts: left.attempts,
        };
        let Ok(()) = parcel.unpack::<Infallible>(&[], |at, bytes| {
            board.tail(at)[..bytes.len()].copy_from_slice(bytes);
            Ok(())
        });
        let mut slate = Slate::take_up(board, left);
        if matches!(slate.resume(Verdict::Unknown).answer, Answer::Error(_)) {
            // The interrupted request may have drawn numbers that must not come again.
            slate.note(Change::Clear(Topic::Random));
        }
        Some(Cancellation {
            slate,
            stage: Stage::FindRequest,
        })
    }

    /// Goes on as far as the socket allows. After an error the client has to be closed.
    pub fn advance(&mut self, now: SystemTime) -> io::Result<Progress> {
        loop {
            match self.slate.send() {
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(Progress::WantsWrite),
                sent => sent?,
            }
            let conversation = *self.slate.conversation();
            match (self.stage, conversation.request) {
                _ if conversation.phase == Phase::Over => return Ok(Progress::NoRequest),
                (Stage::Answered, _) => return Ok(Progress::Cancelled),
                (_, None) => {
                    if !self.read()? {
                        return Ok(Progress::NoRequest);
                    }
                }
                (Stage::FindRequest, Some(request)) => {
                    if !request.has_failed {
                        let error = message::error("ERROR", "57014", "canceling statement due to user request", "");
                        self.say(message::ERROR, &error);
                    }
                    self.slate.skip_request();
                    self.stage = Stage::SkipRequest;
                }
                (Stage::SkipRequest, Some(request)) => {
                    if !self.read()? {
                        return Ok(Progress::WantsRead);
                    }
                    if self.slate.conversation().phase != Phase::Over {
                        self.slate.start_idle_timeout(conversation.idle_timeout_ms, || now);
                        self.say(message::READY, if request.leaves_block { b"E" } else { b"I" });
                        self.stage = Stage::Answered;
                    }
                }
            }
        }
    }

    /// The session as the next backend gets it.
    pub fn finish(self) -> Parcel {
        let (conversation, mut board) = (*self.slate.conversation(), self.slate.into_board());
        // This was no backend's attempt at the request.
        let attempts = conversation.attempts.min(board.attempts);
        let at = head_at(usize::from(board.memory[0] & 1));
        let head = board.tail(at).first_chunk_mut();
        Conversation {
            attempts,
            ..conversation
        }
        .write_head(head.expect("the memory begins with the heads"));
        let Ok(parcel) = Parcel::pack::<Infallible>(|at, bytes| {
            bytes.copy_from_slice(&board.tail(at)[..bytes.len()]);
            Ok(())
        });
        parcel
    }

    /// Drops the next bytes that a backend would get. `false`: there are none yet.
    fn read(&mut self) -> io::Result<bool> {
        match self.slate.read(&mut [0; READ_BYTES]) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(false),
            read => read.map(|_| true),
        }
    }

    fn say(&mut self, kind: u8, body: &[u8]) {
        assert!(self.slate.put(kind, body, &mut 0), "the outbox is empty");
        self.slate.release();
    }
}

/// A slate that ends with its process. So nothing has to be published, and the two journals can share their memory.
struct PrivateBoard<S> {
    memory: Vec<u8>,
    socket: S,
    /// As the last backend has left them.
    attempts: u8,
}

impl<S> PrivateBoard<S> {
    /// The memory from this offset of a slate on.
    fn tail(&mut self, at: usize) -> &mut [u8] {
        let [first, second] = [false, true].map(|is_second| Area::Journal(is_second).range().start);
        &mut self.memory[at.checked_sub(second).map_or(at, |within| first + within)..]
    }
}

impl<S: Read + Write> Board for PrivateBoard<S> {
    fn area(&mut self, area: Area) -> &mut [u8] {
        match area {
            Area::Journal(_) => self.tail(area.range().start),
            _ => &mut self.memory[area.range()],
        }
    }

    fn publish(&mut self, _: &Conversation) {}

    fn receive(&mut self, area: Area, into: Range<usize>) -> io::Result<usize> {
        self.socket.read(&mut self.memory[area.range()][into])
    }

    fn send(&mut self, from: Range<usize>) -> io::Result<usize> {
        self.socket.write(&self.memory[Area::Outbox.range()][from])
    }

    fn send_record(&mut self, rest: &[u8]) -> io::Result<usize> {
        self.socket.write(rest)
    }
}
