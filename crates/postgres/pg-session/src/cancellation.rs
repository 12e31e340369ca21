//! Cancels the request of a detached session, for which no backend is needed.
//!
//! The proxy takes the session up in a private shared state and does what a backend does after an error: it reports the error, discards
//! the rest of the request, and sends `ReadyForQuery`. Requests that the client has pipelined behind it stay for the next backend.
//!
//! Invariant: a request that may have committed anything is never reported as cancelled.

use std::io::{self, ErrorKind, Read, Write};
use std::time::SystemTime;

use crate::conversation::Phase;
use crate::detached_session::DetachedSession;
use crate::message;
use crate::private_channel::PrivateChannel;
use crate::session::{Change, Topic};
use crate::shared_state::{Answer, SharedState, Verdict};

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
    shared_state: SharedState<PrivateChannel<S>>,
    stage: Stage,
}

impl<S: Read + Write> Cancellation<S> {
    /// `None` if it is too late to cancel the session's request.
    pub fn begin(detached_session: &DetachedSession, socket: S) -> Option<Cancellation<S>> {
        let left = detached_session.heads().conversation()?;
        let may_have_committed = left
            .request
            .is_some_and(|request| request.commit.is_some() || request.has_committed);
        if may_have_committed || !left.outlook().can_move() {
            return None;
        }
        let mut shared_state = SharedState::take_up(PrivateChannel::new(detached_session, &left, socket), left);
        if matches!(shared_state.resume(Verdict::Unknown).answer, Answer::Error(_)) {
            // The interrupted request may have drawn numbers that must not come again.
            shared_state.note(Change::Clear(Topic::Random));
        }
        Some(Cancellation {
            shared_state,
            stage: Stage::FindRequest,
        })
    }

    /// Goes on as far as the socket allows. After an error the client has to be closed.
    pub fn advance(&mut self, now: SystemTime) -> io::Result<Progress> {
        loop {
            match self.shared_state.send() {
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(Progress::WantsWrite),
                sent => sent?,
            }
            let conversation = *self.shared_state.conversation();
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
                    self.shared_state.skip_request();
                    self.stage = Stage::SkipRequest;
                }
                (Stage::SkipRequest, Some(request)) => {
                    if !self.read()? {
                        return Ok(Progress::WantsRead);
                    }
                    if self.shared_state.conversation().phase != Phase::Over {
                        self.shared_state
                            .start_idle_timeout(conversation.idle_timeout_ms, || now);
                        self.say(message::READY, if request.leaves_block { b"E" } else { b"I" });
                        self.stage = Stage::Answered;
                    }
                }
            }
        }
    }

    /// The session as the next backend gets it.
    pub fn finish(self) -> DetachedSession {
        let conversation = *self.shared_state.conversation();
        self.shared_state.into_channel().pack(conversation)
    }

    /// Drops the next bytes that a backend would get. `false`: there are none yet.
    fn read(&mut self) -> io::Result<bool> {
        match self.shared_state.read(&mut [0; READ_BYTES]) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(false),
            read => read.map(|_| true),
        }
    }

    fn say(&mut self, kind: u8, body: &[u8]) {
        assert!(self.shared_state.put(kind, body, &mut 0), "the outbox is empty");
        self.shared_state.release();
    }
}
