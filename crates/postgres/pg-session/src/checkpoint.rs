//! Copies a session between two requests while its backend runs, so that another host can continue it.
//!
//! The backend overwrites nothing that its published head needs. A copy is therefore whole if the heads are the same before and after.
//!
//! Invariant: a checkpoint is the state of the session after exactly the output that the caller has read.

use std::io;
use std::time::SystemTime;

use crate::conversation::{Conversation, Phase};
use crate::encoding::encode;
use crate::heads::Heads;
use crate::layout::{BOX_BYTES, HEADS_BYTES};

/// The result of one attempt.
pub enum Capture {
    /// The receiver must [apply](crate::DetachedSession::apply) this, because the next checkpoint builds on it.
    Taken {
        /// The encoded session.
        bytes: Vec<u8>,
        /// See [`Conversation::received_total`].
        received_total: u64,
        /// `false`: the backend is still sending, so the session does not count as idle yet.
        has_sent_all: bool,
    },
    /// The session is in its login or in a request, or is over.
    Busy,
    /// The backend was taking a step. Another attempt will succeed soon.
    Changing,
}

/// A series of checkpoints of one session. Each has only the journal entries that are new.
#[derive(Default)]
pub struct Checkpoints {
    /// The last one, and the caller's count of output at that time.
    last: Option<(Conversation, u64)>,
}

impl Checkpoints {
    /// `read` fills a buffer from a place of the shared state. The caller has taken `output_bytes` from the backend's socket so far, and
    /// `is_drained` tells whether that is all.
    pub fn capture(
        &mut self,
        read: impl Fn(usize, &mut [u8]) -> io::Result<()>,
        output_bytes: u64,
        is_drained: impl FnOnce() -> io::Result<bool>,
        now: SystemTime,
    ) -> io::Result<Capture> {
        let (mut heads, mut again) = (Heads([0; HEADS_BYTES]), [0; HEADS_BYTES]);
        read(0, &mut heads.0)?;
        let Some(published) = heads.conversation().filter(Conversation::is_consistent) else {
            return Ok(Capture::Changing);
        };
        if published.phase != Phase::Open || published.request.is_some() {
            return Ok(Capture::Busy);
        }
        let Some(conversation) = self.after_output(published, output_bytes) else {
            return Ok(Capture::Changing);
        };
        let known_bytes = match &self.last {
            Some((last, _)) if last.compactions_count == conversation.compactions_count => last.journal.released,
            _ => 0,
        };
        let bytes = encode(&heads, conversation, known_bytes, now, &read)?;
        let is_drained = is_drained()?;
        read(0, &mut again)?;
        if !is_drained || again != heads.0 {
            return Ok(Capture::Changing);
        }
        self.last = Some((conversation, output_bytes));
        Ok(Capture::Taken {
            bytes,
            received_total: conversation.received_total,
            has_sent_all: has_sent_all(&conversation),
        })
    }

    /// The caller can read a backend's output before the kernel has counted it in the head. This adds the missing count. The first
    /// checkpoint has nothing to compare with, because the end of a login bypasses the shared state.
    fn after_output(&self, published: Conversation, output_bytes: u64) -> Option<Conversation> {
        if has_sent_all(&published) {
            return Some(published);
        }
        let (last, last_output_bytes) = self.last.as_ref()?;
        let uncounted = (last.sent_total + (output_bytes - last_output_bytes)).checked_sub(published.sent_total)?;
        (uncounted <= BOX_BYTES as u64)
            .then(|| published.with_counts(0, uncounted as usize))
            .filter(Conversation::is_consistent)
    }
}

fn has_sent_all(conversation: &Conversation) -> bool {
    conversation.sent == conversation.outbox.released && conversation.records.at_hand.is_none()
}
