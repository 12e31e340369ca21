//! A session as bytes, for the proxy of another host. docs/internals/formats/session-state.md has the table.

use std::io;
use std::time::SystemTime;

use crate::conversation::Conversation;
use crate::detached_session::DetachedSession;
use crate::fields;
use crate::heads::Heads;
use crate::layout::Area;
use crate::record::SECRETS_BYTES;
use session_codec::fixed::Fixed;

/// Changes with the fields of [`Conversation`] and with the layout.
const VERSION: u8 = 1;
/// The first word of a shared state, which names the version of the library.
const SELECTOR_BYTES: usize = 4;

/// Encodes a session without the first `known_bytes` of its journal, which the receiver has.
pub(crate) fn encode(
    heads: &Heads,
    conversation: Conversation,
    known_bytes: usize,
    now: SystemTime,
    read: impl Fn(usize, &mut [u8]) -> io::Result<()>,
) -> io::Result<Vec<u8>> {
    let mut fixed = [0; Conversation::BYTES];
    with_idle_time_reversed(conversation, now).put(&mut fixed);
    let mut bytes = fields::join(&[
        &[VERSION],
        &heads.0[..SELECTOR_BYTES],
        &heads.0[Area::Secrets.range()],
        &fixed,
    ]);
    let mut parts = conversation.parts();
    parts[3].start += known_bytes;
    for part in parts.into_iter().filter(|part| !part.is_empty()) {
        let at = bytes.len();
        bytes.resize(at + part.len(), 0);
        read(part.start, &mut bytes[at..])?;
    }
    Ok(bytes)
}

/// Turns the start of the idle time into its length, or back, because the clocks of two hosts may differ.
fn with_idle_time_reversed(mut conversation: Conversation, now: SystemTime) -> Conversation {
    let now_ms = now
        .duration_since(SystemTime::UNIX_EPOCH)
        .unwrap_or_default()
        .as_millis() as u64;
    conversation.idle_since_ms = now_ms.saturating_sub(conversation.idle_since_ms);
    conversation
}

fn damaged() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the session's state is damaged")
}

impl DetachedSession {
    /// The whole session, including its TLS secrets.
    pub fn encode(&self, now: SystemTime) -> io::Result<Vec<u8>> {
        let conversation = self.heads.conversation().ok_or_else(damaged)?;
        encode(&self.heads, conversation, 0, now, |at, into| self.read_at(at, into))
    }

    /// Reverses [`DetachedSession::encode`].
    pub fn decode(bytes: &[u8], now: SystemTime) -> io::Result<DetachedSession> {
        let mut session = DetachedSession::default();
        session.apply(bytes, now).map(|()| session)
    }

    /// Advances to the next of a series of [checkpoints](crate::Checkpoints). After an error nothing has changed.
    pub fn apply(&mut self, mut bytes: &[u8], now: SystemTime) -> io::Result<()> {
        if !matches!(fields::take(&mut bytes), Some([[VERSION]])) {
            return Err(io::Error::new(
                io::ErrorKind::Unsupported,
                "the session's state has another version",
            ));
        }
        let [selector, secrets, fixed] = fields::take(&mut bytes)
            .filter(|fields| fields.map(<[u8]>::len) == [SELECTOR_BYTES, SECRETS_BYTES, Conversation::BYTES])
            .ok_or_else(damaged)?;
        let conversation = Conversation::get(fixed)
            .filter(Conversation::is_consistent)
            .ok_or_else(damaged)?;
        let [boxes @ .., journal_bytes] = conversation.parts().map(|part| part.len());
        let (boxes, added) = bytes.split_at_checked(boxes.iter().sum()).ok_or_else(damaged)?;
        let old_bytes = self.heads.conversation().ok_or_else(damaged)?.journal.written;
        let known_bytes = journal_bytes
            .checked_sub(added.len())
            .filter(|known| *known <= old_bytes)
            .ok_or_else(damaged)?;

        let journal_at = self.needed.len() - old_bytes;
        self.needed.truncate(journal_at + known_bytes);
        self.needed.extend_from_slice(added);
        self.needed.splice(..journal_at, boxes.iter().copied());
        self.heads.0[..SELECTOR_BYTES].copy_from_slice(selector);
        self.heads.0[Area::Secrets.range()].copy_from_slice(secrets);
        self.heads.set_conversation(&with_idle_time_reversed(conversation, now));
        Ok(())
    }
}
