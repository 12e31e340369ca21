//! Where things stand in a shared state. A backend's file has a ring of shared states, and memory only where something was written.
//!
//! | at | what | who writes it |
//! |---|---|---|
//! | 0 | which of the two heads counts, a `u32` | the backend |
//! | [`head_at`] | a head: [`Outlook`](crate::Outlook) as two bytes, the kernel's counts, the numbers of records, the parts that are needed, the [`Conversation`](crate::Conversation) | the backend |
//! | [`ORIGIN`] | how the client came, and where it is now | the endpoint |
//! | [`Area::range`] | the secrets of TLS, the inbox, the outbox, the records of TLS, and the two journals of the session | the backend |

use std::ops::Range;

use crate::record::SECRETS_BYTES;

/// Room for one head.
pub const HEAD_BYTES: usize = 512;
/// In a head: the `u32` in which the kernel counts the bytes that the backend has received since it published that head.
pub const RECEIVED_AT: usize = 64;
/// In a head: the same for the bytes that it has sent.
pub const SENT_AT: usize = 128;
/// In a head: [`Conversation::numbers`](crate::Conversation::numbers).
pub const NUMBERS_AT: usize = 136;
/// In a head: [`Conversation::needed`](crate::Conversation::needed).
pub const NEEDED_AT: usize = 152;
/// Where a head says whether a preloaded library pins the session.
pub const PRELOAD_PIN_AT: usize = 2;
/// In a head: the conversation itself, which begins with its [`Identity`](crate::Identity).
pub const CONVERSATION_AT: usize = 184;
/// What the endpoint reads to know how a client stands.
pub const HEADS_BYTES: usize = head_at(2) + SECRETS_BYTES;
/// The endpoint's own notes. A startup message has 10,000 bytes at most.
pub const ORIGIN: Range<usize> = HEADS_BYTES..16 << 10;
/// Room for what a client has sent, and as much for what it is to get.
pub const BOX_BYTES: usize = 64 << 10;
/// What a session's settings and statements may take.
pub const SESSION_BYTES_MAX: usize = 16 << 20;
/// What its unnamed statement may take beside them.
pub const UNNAMED_BYTES_MAX: usize = 8 << 20;
/// A journal is written anew when it has twice the session's size.
const JOURNAL_BYTES: usize = 3 * SESSION_BYTES_MAX + 2 * UNNAMED_BYTES_MAX;
/// The length of a shared state.
pub const SHARED_STATE_BYTES: usize = Area::Journal(true).range().end;
/// A file has one for each member of a multiplexed group. Each member takes one of the 330 open files that PostgreSQL leaves to a library
/// by default.
pub const SHARED_STATES_COUNT: usize = 200;
/// The length of the file.
pub const FILE_BYTES: u64 = (SHARED_STATES_COUNT * SHARED_STATE_BYTES) as u64;

/// The number of the shared state that comes so many behind this one, and where it begins in the file.
pub fn state_behind(number: u8, count: usize) -> (u8, u64) {
    let number = (usize::from(number) + count) % SHARED_STATES_COUNT;
    (number as u8, (number * SHARED_STATE_BYTES) as u64)
}

/// Where the first or the second head begins.
#[inline]
pub const fn head_at(index: usize) -> usize {
    8 + index * HEAD_BYTES
}

/// The parts that hold bytes of any length.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Area {
    /// The secrets of a client with TLS.
    Secrets,
    /// What the client has sent.
    Inbox,
    /// What it is to get.
    Outbox,
    /// What a client with TLS has sent, before it is decrypted.
    Records,
    /// The changes of its session: the first journal, or the second.
    Journal(bool),
}

impl Area {
    /// Its place in the shared state.
    #[inline]
    pub const fn range(self) -> Range<usize> {
        let (at, bytes) = match self {
            Area::Secrets => return head_at(2)..HEADS_BYTES,
            Area::Inbox => (0, BOX_BYTES),
            Area::Outbox => (BOX_BYTES, BOX_BYTES),
            Area::Records => (2 * BOX_BYTES, BOX_BYTES),
            Area::Journal(is_second) => (3 * BOX_BYTES + is_second as usize * JOURNAL_BYTES, JOURNAL_BYTES),
        };
        ORIGIN.end + at..ORIGIN.end + at + bytes
    }
}
