//! The unnamed prepared statement.
//!
//! Most clients replace it with every request, so the next backend restores it only if a `Bind` or `Describe` refers to it. Only a
//! `Parse` message can create it. The backend therefore reads that of an empty statement first, and fills the statement in.

use super::{Channel, SharedState};
use crate::layout::{Area, BOX_BYTES, UNNAMED_BYTES_MAX};
use crate::message::{HEAD_BYTES, first_text, request};
use crate::session::{Change, Session, Topic};

#[derive(Default)]
pub(super) struct Unnamed {
    /// The latest one, if the journal does not have it yet; empty: there is none any more.
    pending: Option<Vec<u8>>,
    /// The size of the one in the journal.
    pub(super) journal_bytes: usize,
    /// The one in the journal is the latest, and this backend has not restored it.
    is_missing: bool,
    /// The latest one does not fit in the shared state.
    is_oversized: bool,
}

impl<B: Channel> SharedState<B> {
    /// The `Parse` at hand has created this unnamed statement.
    pub fn keep_unnamed(&mut self, statement: Vec<u8>) {
        let fits = statement.len() <= UNNAMED_BYTES_MAX;
        self.unnamed.pending = Some(if fits { statement } else { Vec::new() });
        (self.unnamed.is_missing, self.unnamed.is_oversized) = (false, !fits);
    }

    /// At a `ParseComplete`: what the backend has to fill in, if that answers no message of the client.
    pub fn unnamed_to_restore(&mut self) -> Option<&[u8]> {
        let is_injected = matches!(self.message[..], [request::BIND | request::DESCRIBE]);
        is_injected.then(|| self.session().get(Topic::Unnamed, &[]))?
    }

    /// The backend has filled it in.
    pub fn note_unnamed_restored(&mut self) {
        self.unnamed.is_missing = false;
    }

    /// In a backend that has just taken up the session.
    pub(super) fn resume_unnamed(&mut self) {
        self.unnamed.journal_bytes = Session::unnamed_bytes(self.journal());
        self.unnamed.is_missing = self.unnamed.journal_bytes != 0;
    }

    /// Whether the backend needs the statement for the message that begins now. A name that has not arrived yet may be empty.
    pub(super) fn needs_unnamed(&mut self) -> bool {
        if !self.unnamed.is_missing || self.is_discarding {
            return false;
        }
        let message = &self.channel.area(Area::Inbox)[self.conversation.handed..self.conversation.received];
        match (message[0], &message[HEAD_BYTES..]) {
            (request::BIND, body) => matches!(body.get(first_text(body).len() + 1), None | Some(0)),
            (request::DESCRIBE, body) => matches!(body, [] | [b'S'] | [b'S', 0, ..]),
            _ => false,
        }
    }

    pub(super) fn drop_unnamed(&mut self) {
        self.keep_unnamed(Vec::new());
    }

    /// Of many unnamed statements in a row, the journal gets the last.
    pub(super) fn note_unnamed(&mut self) {
        let Some(statement) = self.unnamed.pending.take() else {
            return;
        };
        self.conversation.has_oversized_unnamed = self.unnamed.is_oversized;
        let replaced_bytes = std::mem::replace(&mut self.unnamed.journal_bytes, statement.len());
        if BOX_BYTES < replaced_bytes {
            // The journal is compacted at its next release, or every change of backend would copy the old statement.
            self.conversation.session_bytes = 0;
        }
        if !statement.is_empty() {
            self.note(Change::Set(Topic::Unnamed, &[], &statement));
        } else if replaced_bytes != 0 {
            self.note(Change::Clear(Topic::Unnamed));
        }
    }
}
