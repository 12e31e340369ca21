//! What the backend sends. Only whole messages leave, unless one is longer than the outbox.

use std::io;

use super::{Channel, SharedState};
use crate::conversation::{Block, Phase, Rest, Written};
use crate::layout::{Area, BOX_BYTES};
use crate::message::{self, HEAD_BYTES, first_text, request};
use crate::outlook::PinReason;
use crate::session::{Change, Topic};

/// So many bytes leave although nobody asked for that, as in PostgreSQL (`PQ_SEND_BUFFER_SIZE`).
const GATHERED_BYTES_MAX: usize = 8 << 10;

impl<B: Channel> SharedState<B> {
    /// Puts a message into the outbox, from its byte `at` on, which begins as 0. `false`: the caller has to release and send what is
    /// there, and to call again.
    pub fn put(&mut self, kind: u8, body: &[u8], at: &mut usize) -> bool {
        let written = &mut self.conversation.outbox.written;
        let is_full = GATHERED_BYTES_MAX <= *written || BOX_BYTES < *written + HEAD_BYTES + body.len();
        if *written != 0 && is_full {
            return false;
        }
        let outbox = self.channel.area(Area::Outbox);
        if *at == 0 {
            outbox[*written..][..HEAD_BYTES].copy_from_slice(&message::head(kind, body.len()));
            (*written, *at) = (*written + HEAD_BYTES, HEAD_BYTES);
        }
        let rest = &body[*at - HEAD_BYTES..];
        let count = rest.len().min(BOX_BYTES - *written);
        outbox[*written..][..count].copy_from_slice(&rest[..count]);
        (*written, *at) = (*written + count, *at + count);
        self.is_amid_message = count < rest.len();
        if !self.is_amid_message {
            self.note_put(kind, body);
        }
        !self.is_amid_message
    }

    /// The name of the statement that the message at hand prepares, if it has one.
    pub fn name_parsed(&self) -> Option<&[u8]> {
        match self.kept_message() {
            [request::PARSE, _, _, _, _, body @ ..] => Some(first_text(body)).filter(|name| !name.is_empty()),
            _ => None,
        }
    }

    /// From now on the client gets all that was put, from this backend or the next.
    pub fn release(&mut self) {
        let conversation = &mut self.conversation;
        if conversation.outbox.released == conversation.outbox.written {
            return;
        }
        conversation.outbox.released = conversation.outbox.written;
        conversation.set_pin(PinReason::LongMessage, self.is_amid_message);
        if let Some(request) = &mut conversation.request {
            request.repeatable_from = None;
        }
        self.release_journal();
        self.publish();
    }

    /// Sends what was released. After an error that says to wait, the caller waits and calls again.
    pub fn send(&mut self) -> io::Result<()> {
        while self.conversation.sent < self.conversation.outbox.released {
            let count = match self.keys {
                Some(_) => self.send_data()?,
                None => self
                    .channel
                    .send(self.conversation.sent..self.conversation.outbox.released)
                    .inspect(|count| self.conversation.sent_total += *count as u64)?,
            };
            let conversation = &mut self.conversation;
            conversation.sent += count;
            if conversation.sent == conversation.outbox.written {
                (conversation.sent, conversation.outbox) = (0, Written::default());
            }
            self.publish();
        }
        Ok(())
    }

    /// Whether bytes wait in the outbox.
    pub fn has_unsent(&self) -> bool {
        self.conversation.outbox.written != 0
    }

    /// The client's socket is broken: what it was to get is dropped, and the session is over.
    pub fn give_up(&mut self) {
        (self.conversation.sent, self.conversation.outbox) = (0, Written::default());
        // No other content may get the number of a record that has left in part.
        let records = &mut self.conversation.records;
        (records.sending, records.at_hand, records.sent) = (records.sending.next(), None, 0);
        self.end();
    }

    /// PostgreSQL sends an error, `ReadyForQuery` and `CopyInResponse` at once. So these are published with their release.
    fn note_put(&mut self, kind: u8, body: &[u8]) {
        match (kind, self.kept_message()) {
            (message::PARAMETER, _) => self.note(Change::Set(Topic::Parameter, first_text(body), body)),
            (message::ERROR, [request::PARSE, _, _, _, _, 0, ..]) => self.drop_unnamed(),
            (message::CLOSED, [request::CLOSE, _, _, _, _, b'S', 0]) => self.drop_unnamed(),
            (message::CLOSED, [request::CLOSE, _, _, _, _, b'S', name @ ..]) => {
                let name = first_text(name).to_vec();
                self.forget_statement(&name);
            }
            _ => {}
        }
        let conversation = &mut self.conversation;
        match (kind, &mut conversation.request) {
            (message::READY, _) => {
                conversation.block = match body {
                    b"T" => Block::Open,
                    b"E" => Block::Failed,
                    _ => Block::None,
                };
                (conversation.request, conversation.attempts) = (None, 0);
                if conversation.phase == Phase::Greeting {
                    conversation.phase = Phase::Open;
                }
            }
            (message::ERROR, _) if message::is_fatal(body) => conversation.phase = Phase::Over,
            (message::ERROR, Some(request)) => (request.has_failed, request.is_copying) = (true, false),
            (message::COPY_IN, Some(request)) => request.is_copying = true,
            (message::COMPLETE, Some(request)) => {
                if let Some(commit) = request.commit.as_mut().filter(|commit| commit.rest != Rest::Unknown) {
                    commit.rest = Rest::Nothing;
                }
            }
            _ => {}
        }
    }
}
