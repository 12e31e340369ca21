//! Continues a session from its last checkpoint, after the host of its backend was lost.
//!
//! Invariant: a message that the lost backend may have read is never executed again, and is never reported as rolled back.

use std::io::{self, ErrorKind, Read, Write};

use crate::detached_session::DetachedSession;
use crate::message::{HEAD_BYTES, first_text, request};
use crate::private_channel::PrivateChannel;
use crate::session::{Change, Topic};
use crate::shared_state::SharedState;

const READ_BYTES: usize = 8 << 10;
/// A longer request is not looked at by [`ends_block`].
const SHORT_REQUEST_BYTES: usize = 32;

impl DetachedSession {
    /// The session once `input` has followed this state, and nothing was answered. The next backend reports an unknown outcome for a
    /// request in it. `None`: there is more than one request, or the client has left.
    pub fn interrupted(self, input: &[u8]) -> Option<DetachedSession> {
        let mut left = self.heads.conversation()?;
        if !left.outlook().can_move() {
            return Some(self);
        }
        let channel = PrivateChannel::new(&self, &left, Replay(input));
        if let Some(from) = left.request.and_then(|request| request.repeatable_from) {
            (left.handed, left.unhanded, left.request) = (from, 0, None);
        }
        left.journal.written = left.journal.released;
        let mut shared_state = SharedState::take_up(channel, left);
        let (mut buffer, mut beginning) = ([0; READ_BYTES], Vec::new());
        loop {
            let before = *shared_state.conversation();
            // The rest of a message that an earlier backend began is skipped, so the first read always returns another one.
            let is_next_message = before.unhanded == 0 || beginning.is_empty();
            let is_complete = is_next_message && before.request.is_some_and(|request| request.awaits_ready);
            match shared_state.read(&mut buffer) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Ok(count @ 1..) if !is_complete => {
                    beginning.extend_from_slice(&buffer[..count.min(SHORT_REQUEST_BYTES - beginning.len())]);
                }
                Ok(_) | Err(_) => return None,
            }
        }
        if shared_state.conversation().request.is_some() {
            // The request may have called `nextval`.
            shared_state.note(Change::Clear(Topic::Sequences));
        }
        let mut conversation = *shared_state.conversation();
        conversation.journal.released = conversation.journal.written;
        if let Some(request) = &mut conversation.request {
            (request.repeatable_from, request.commit, request.has_committed) = (None, None, true);
            request.leaves_block &= left.request.is_some() || !ends_block(&beginning);
        }
        Some(shared_state.into_channel().pack(conversation))
    }
}

/// Whether a request is a plain `COMMIT` or `ROLLBACK`. Drivers assume that these end the transaction block even if they fail.
fn ends_block(request: &[u8]) -> bool {
    let Some(([request::QUERY, ..], body @ [.., 0])) = request.split_first_chunk::<HEAD_BYTES>() else {
        return false;
    };
    let text = first_text(body).trim_ascii();
    let text = text.strip_suffix(b";").unwrap_or(text);
    ["commit", "end", "rollback", "abort"]
        .iter()
        .any(|word| text.eq_ignore_ascii_case(word.as_bytes()))
}

/// A socket that has received these bytes and stays open.
struct Replay<'a>(&'a [u8]);

impl Read for Replay<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        match self.0 {
            [] => Err(ErrorKind::WouldBlock.into()),
            _ => self.0.read(into),
        }
    }
}

impl Write for Replay<'_> {
    fn write(&mut self, _: &[u8]) -> io::Result<usize> {
        Err(ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
