//! The memory in which the proxy takes a backend's steps for a detached session.

use std::io::{self, Read, Write};
use std::ops::Range;

use crate::conversation::Conversation;
use crate::detached_session::DetachedSession;
use crate::layout::{Area, head_at};
use crate::shared_state::Channel;

/// Room in the journal for the entries that drop the unnamed statement, the seed or the sequences.
const JOURNAL_SLACK_BYTES: usize = 64;

/// A shared state that ends with its process. So nothing has to be published, and the two journals can share their memory.
pub(crate) struct PrivateChannel<S> {
    memory: Vec<u8>,
    socket: S,
    /// As the last backend has left them.
    attempts: u8,
}

impl<S> PrivateChannel<S> {
    pub(crate) fn new(detached_session: &DetachedSession, left: &Conversation, socket: S) -> PrivateChannel<S> {
        let memory = vec![0; Area::Journal(false).range().start + left.journal.written + JOURNAL_SLACK_BYTES];
        let mut channel = PrivateChannel {
            memory,
            socket,
            attempts: left.attempts,
        };
        let Ok(()) = detached_session.unpack::<!>(&[], |at, bytes| {
            channel.tail(at)[..bytes.len()].copy_from_slice(bytes);
            Ok(())
        });
        channel
    }

    /// The session as the next backend gets it.
    pub(crate) fn pack(mut self, conversation: Conversation) -> DetachedSession {
        // This was no backend's attempt at the request.
        let attempts = conversation.attempts.min(self.attempts);
        let at = head_at(usize::from(self.memory[0] & 1));
        let head = self.tail(at).first_chunk_mut();
        Conversation {
            attempts,
            ..conversation
        }
        .write_head(head.expect("the memory begins with the heads"));
        let Ok(detached_session) = DetachedSession::pack::<!>(|at, bytes| {
            bytes.copy_from_slice(&self.tail(at)[..bytes.len()]);
            Ok(())
        });
        detached_session
    }

    /// The memory from this offset of a shared state on.
    fn tail(&mut self, at: usize) -> &mut [u8] {
        let [first, second] = [false, true].map(|is_second| Area::Journal(is_second).range().start);
        &mut self.memory[at.checked_sub(second).map_or(at, |within| first + within)..]
    }
}

impl<S: Read + Write> Channel for PrivateChannel<S> {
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
