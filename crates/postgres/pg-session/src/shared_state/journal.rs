//! The session's journal. A change counts once the answer that tells of it is released.

use super::{Channel, SharedState};
use crate::layout::SESSION_BYTES_MAX;
use crate::outlook::PinReason;
use crate::session::{Change, Session, Topic};

/// A shorter journal is not worth writing anew.
const SLACK_BYTES: usize = 4 << 10;
/// PostgreSQL tells prepared statements apart by so many bytes of their names (`NAMEDATALEN`).
const NAME_BYTES_MAX: usize = 63;

fn significant(name: &[u8]) -> &[u8] {
    &name[..name.len().min(NAME_BYTES_MAX)]
}

impl<B: Channel> SharedState<B> {
    /// Notes a change of the session. One that is too large stays with its backend for good.
    pub fn note(&mut self, change: Change<'_>) {
        let mut entry = Vec::new();
        change.encode(&mut entry);
        let conversation = &mut self.conversation;
        let room = &mut self.channel.area(conversation.journal_area())[conversation.journal.written..];
        match room
            .get_mut(..entry.len())
            .filter(|_| !conversation.is_pinned(PinReason::Size))
        {
            Some(room) => {
                room.copy_from_slice(&entry);
                conversation.journal.written += entry.len();
            }
            None => conversation.set_pin(PinReason::Size, true),
        }
    }

    /// The session has prepared a statement of this name.
    pub fn keep_statement(&mut self, name: &[u8], statement: &[u8]) {
        self.note(Change::Set(Topic::Statement, significant(name), statement));
    }

    /// It has none of this name any more.
    pub fn forget_statement(&mut self, name: &[u8]) {
        self.note(Change::Remove(Topic::Statement, significant(name)));
    }

    /// What the session has.
    pub fn session(&mut self) -> Session<'_> {
        Session::read(self.journal()).expect("only `note` writes the journal")
    }

    /// The same unread, for a caller that keeps a copy while the shared state goes on.
    pub fn journal(&mut self) -> &[u8] {
        &self.channel.area(self.conversation.journal_area())[..self.conversation.journal.written]
    }

    /// The caller publishes the conversation before it changes anything else.
    pub(super) fn release_journal(&mut self) {
        self.note_unnamed();
        if 2 * self.conversation.session_bytes as usize + SLACK_BYTES < self.conversation.journal.written {
            let journal = self.session().journal();
            let conversation = &mut self.conversation;
            conversation.session_bytes = journal.len() as u32;
            conversation.is_second_journal ^= true;
            conversation.compactions_count = conversation.compactions_count.wrapping_add(1);
            conversation.journal.written = journal.len();
            self.channel.area(conversation.journal_area())[..journal.len()].copy_from_slice(&journal);
            conversation.set_pin(
                PinReason::Size,
                conversation.is_pinned(PinReason::Size)
                    || SESSION_BYTES_MAX + self.unnamed.journal_bytes < journal.len(),
            );
        }
        self.conversation.journal.released = self.conversation.journal.written;
    }
}
