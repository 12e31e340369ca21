//! What the client sends. The backend gets one message at a time; the others stay in the inbox, for whichever backend comes to them.

use std::io;

use super::{Catching, Channel, SharedState};
use crate::conversation::{Block, Request, Rest};
use crate::layout::{Area, BOX_BYTES};
use crate::message::{HEAD_BYTES, PARSE_EMPTY, SYNC, request};
use crate::record::CONTENT_BYTES_MAX;

/// Bytes taken from the socket at once, as PostgreSQL does (`PQ_RECV_BUFFER_SIZE`).
const RECEIVE_BYTES: usize = 8 << 10;

impl<B: Channel> SharedState<B> {
    /// Gives the next bytes, as `recv` does: 0 at the end, an error if there are none yet. `into` has room for an empty `Parse`.
    pub fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        loop {
            if self.conversation.unhanded == 0 && self.catching == Some(Catching::OwesSync) {
                self.catching = None;
                self.message = vec![request::SYNC];
                into[..HEAD_BYTES].copy_from_slice(&SYNC);
                return Ok(HEAD_BYTES);
            }
            while !self.conversation.has_input() {
                if self.receive()? == 0 {
                    self.end();
                    return Ok(0);
                }
            }
            if self.conversation.unhanded == 0 {
                self.begin_message();
                if self.needs_unnamed() {
                    into[..PARSE_EMPTY.len()].copy_from_slice(&PARSE_EMPTY);
                    return Ok(PARSE_EMPTY.len());
                }
            }
            let conversation = &mut self.conversation;
            let count = (conversation.received - conversation.handed).min(conversation.unhanded);
            let count = count.min(into.len());
            let bytes = &self.channel.area(Area::Inbox)[conversation.handed..][..count];
            into[..count].copy_from_slice(bytes);
            if matches!(self.message[..], [request::PARSE | request::CLOSE, ..]) && self.message.len() <= BOX_BYTES {
                self.message.extend_from_slice(bytes);
            }
            conversation.handed += count;
            conversation.unhanded -= count;
            // Until a request is executed or answered, the next backend needs to know nothing of it.
            if conversation
                .request
                .is_none_or(|request| request.repeatable_from.is_none())
            {
                self.publish();
            }
            if !self.is_discarding {
                return Ok(count);
            }
        }
    }

    /// The whole `Parse` or `Close` at hand, or its beginning.
    pub(super) fn kept_message(&self) -> &[u8] {
        self.message.get(1..).unwrap_or_default()
    }

    fn receive(&mut self) -> io::Result<usize> {
        let conversation = &self.conversation;
        let room = if self.keys.is_some() {
            CONTENT_BYTES_MAX
        } else {
            RECEIVE_BYTES
        };
        if conversation.needed_from() == conversation.received || BOX_BYTES < conversation.received + room {
            self.move_to_front();
        }
        self.publish();
        if self.keys.is_some() {
            return self.receive_data();
        }
        let at = self.conversation.received;
        let count = self.channel.receive(Area::Inbox, at..at + RECEIVE_BYTES)?;
        self.conversation.received += count;
        self.conversation.received_total += count as u64;
        Ok(count)
    }

    /// Makes room behind what is still needed of the inbox.
    fn move_to_front(&mut self) {
        let from = self.conversation.needed_from();
        if from < self.conversation.received - from {
            // The copy would lie over its original.
            self.change_request(|request| request.repeatable_from = None);
        }
        let conversation = &mut self.conversation;
        let from = conversation.needed_from();
        self.channel
            .area(Area::Inbox)
            .copy_within(from..conversation.received, 0);
        conversation.handed -= from;
        conversation.received -= from;
        if let Some(request) = &mut conversation.request {
            request.repeatable_from = request.repeatable_from.map(|_| 0);
        }
    }

    /// Follows `PostgresMain` (postgres.c) and `CopyGetData` (copyfromparse.c) of PostgreSQL 15.
    fn begin_message(&mut self) {
        let conversation = &mut self.conversation;
        let head = self.channel.area(Area::Inbox)[conversation.handed..].first_chunk();
        let [kind, length @ ..]: [u8; HEAD_BYTES] = *head.expect("a message begins when its head is there");
        let length = u32::from_be_bytes(length) as usize;
        conversation.unhanded = HEAD_BYTES.max(1 + length);
        self.message.clear();
        self.message.push(kind);
        // PostgreSQL ends the session for either.
        if kind == request::TERMINATE || length < 4 {
            self.is_discarding = false;
            return self.end();
        }
        self.catching.take_if(|_| kind == request::SYNC);
        self.is_discarding = self.catching.is_some();
        // Outside of a request PostgreSQL passes over these.
        let is_aside = matches!(
            kind,
            request::FLUSH | request::COPY_DATA | request::COPY_DONE | request::COPY_FAIL
        );
        if self.is_discarding || (is_aside && conversation.request.is_none()) {
            return;
        }
        let request = conversation.request.get_or_insert(Request {
            repeatable_from: Some(conversation.handed),
            leaves_block: conversation.block != Block::None,
            ..Request::default()
        });
        // The answer to anything else would have to follow that of the commit.
        let adds_nothing = |rest| rest == Rest::Nothing && matches!(kind, request::SYNC | request::FLUSH);
        request.has_committed |= request.commit.take_if(|commit| !adds_nothing(commit.rest)).is_some();
        match kind {
            request::SYNC => request.awaits_ready |= !request.is_copying,
            request::COPY_DONE | request::COPY_FAIL => request.is_copying = false,
            // After an error PostgreSQL passes over all but `Sync`.
            _ if request.has_failed => {}
            request::FUNCTION_CALL => (request.awaits_ready, request.repeatable_from) = (true, None),
            request::QUERY => {
                request.awaits_ready = true;
                self.drop_unnamed();
            }
            _ => {}
        }
    }
}
