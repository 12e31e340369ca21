//! What the endpoint reads of a shared state, and does with that for a client that has no backend.

use std::ops::Range;

use crate::conversation::{Conversation, Identity};
use crate::layout::{
    Area, CONVERSATION_AT, HEADS_BYTES, NEEDED_AT, NUMBERS_AT, PRELOAD_PIN_AT, RECEIVED_AT, SHARED_STATE_BYTES, head_at,
};
use crate::message::request;
use crate::outlook::Outlook;
use crate::record::{self, Alert, CONTENT_BYTES_MAX, Content, Number, Secrets};
use session_codec::fixed::Fixed;

/// A goodbye is no longer than this, with TLS or without, unless the client pads it.
pub const GOODBYE_BYTES_MAX: usize = 32;

/// The first bytes of a shared state.
#[derive(Clone)]
pub struct Heads(pub [u8; HEADS_BYTES]);

impl Heads {
    /// How the client stands.
    pub fn outlook(&self) -> Outlook {
        let head = self.head();
        match Outlook::decode([head[0], head[1]]) {
            Outlook::Idle if self.word(RECEIVED_AT) != 0 => Outlook::Waiting { has_all: true },
            outlook => outlook,
        }
    }

    /// Why the session cannot give its backend to another one, as operators see it.
    pub fn pin_reason(&self) -> Option<&'static str> {
        match self.outlook() {
            Outlook::Pinned { pin, .. } => Some(pin.name()),
            _ => (self.head()[PRELOAD_PIN_AT] != 0).then_some("preloaded"),
        }
    }

    /// Whose session it is; `None` before the end of its login, and once it is over. A backend may be writing the shared state meanwhile.
    pub fn identity(&self) -> Option<Identity> {
        Identity::get(&self.head()[CONVERSATION_AT..]).filter(|_| self.outlook() != Outlook::Over)
    }

    /// How far a detached session is.
    pub fn conversation(&self) -> Option<Conversation> {
        Conversation::read_head(self.head().first_chunk()?)
    }

    /// The bytes that tell a client these messages, if [it may be told](Outlook::may_be_told). No backend may get it afterwards.
    pub fn last_words(&self, messages: &[u8]) -> Vec<u8> {
        let Some(secrets) = self.secrets() else {
            return messages.to_vec();
        };
        let (mut key, [_, mut number], mut records) = (secrets.server_key(), self.numbers(), Vec::new());
        for content in messages
            .chunks(CONTENT_BYTES_MAX)
            .map(Content::Data)
            .chain([Content::Alert(Alert::CLOSE_NOTIFY)])
        {
            key.seal(number, content, &mut records);
            number = number.next();
        }
        records
    }

    /// Whether an idle client that sends these bytes first says goodbye with them.
    pub fn is_goodbye(&self, first: &mut [u8]) -> bool {
        let Some(record) = record::wanted_bytes(first)
            .ok()
            .and_then(|wanted| first.get_mut(..wanted))
        else {
            return matches!(first, [] | [request::TERMINATE, ..]);
        };
        let [number, _] = self.numbers();
        let content = self
            .secrets()
            .and_then(|secrets| secrets.client_key().open(number, record).ok());
        matches!(
            content,
            Some(Content::Alert(Alert::CLOSE_NOTIFY) | Content::Data([request::TERMINATE, ..]))
        )
    }

    /// The parts of the shared state behind them that the next backend needs.
    pub(crate) fn needed(&self) -> impl Iterator<Item = Range<usize>> {
        let counted = [self.word(RECEIVED_AT), 0, 0, 0];
        let parts = (NEEDED_AT..).step_by(8).zip(counted);
        let parts = parts.map(|(at, counted)| self.word(at)..SHARED_STATE_BYTES.min(self.word(at + 4) + counted));
        parts.filter(|part| !part.is_empty())
    }

    /// Replaces the conversation of a detached session.
    pub(crate) fn set_conversation(&mut self, conversation: &Conversation) {
        let at = head_at(usize::from(self.0[0] & 1));
        conversation.write_head(self.0[at..].first_chunk_mut().expect("both heads are whole"));
    }

    fn word(&self, at: usize) -> usize {
        u32::from_le_bytes(self.head()[at..].as_chunks().0[0]) as usize
    }

    fn head(&self) -> &[u8] {
        &self.0[head_at(usize::from(self.0[0] & 1))..]
    }

    fn secrets(&self) -> Option<Secrets> {
        Secrets::read(&self.0[Area::Secrets.range()])
    }

    fn numbers(&self) -> [Number; 2] {
        let (words, _) = self.head()[NUMBERS_AT..].as_chunks();
        [words[0], words[1]].map(|word| Number(u64::from_le_bytes(word)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::outlook::PinReason;

    #[test]
    fn the_endpoint_sees_a_request_that_only_the_kernel_has_counted() {
        let mut heads = [0; HEADS_BYTES];
        assert_eq!(Heads(heads).outlook(), Outlook::Over);
        heads[0] = 1;
        for outlook in PinReason::ALL
            .map(|pin| Outlook::Pinned { pin, has_all: true })
            .into_iter()
            .chain([Outlook::Idle])
        {
            heads[head_at(1)..][..2].copy_from_slice(&outlook.encode());
            assert_eq!(Heads(heads).outlook(), outlook);
        }
        heads[head_at(1) + RECEIVED_AT] = 9;
        assert_eq!(Heads(heads).outlook(), Outlook::Waiting { has_all: true });
    }
}
