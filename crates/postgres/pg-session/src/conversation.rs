//! How far a client and its backend are: the small value that the backend publishes after each step.

use std::ops::Range;
use std::time::{Duration, SystemTime};

use crate::layout::{self, Area, BOX_BYTES, CONVERSATION_AT, NEEDED_AT, NUMBERS_AT, RECEIVED_AT, SENT_AT};
use crate::message::HEAD_BYTES;
use crate::outlook::{Outlook, PinReason};
use crate::patience::Patience;
use crate::record::{Alert, KeyUpdateReader, Number};
use session_codec::fixed::{Fixed, fixed_fields, fixed_variants};

/// So many backends may take a client up without finishing a request. Perhaps it is the request that ends them.
const ATTEMPTS_MAX: u8 = 5;

/// The OIDs of the role and the database that a session has logged in to. Their names may change.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Identity {
    /// In `pg_authid`.
    pub role: u32,
    /// In `pg_database`.
    pub database: u32,
}

/// Whether the session is in a transaction block.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Block {
    /// It is not.
    #[default]
    None,
    /// It is.
    Open,
    /// It is in one that has failed.
    Failed,
}

/// What `CommandComplete` says, in the server's own numbers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Completion {
    /// The kind of statement.
    pub tag: u32,
    /// How many rows.
    pub rows: u64,
}

/// What the answer to the message at hand still lacks when its commit begins, apart from `ReadyForQuery`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rest {
    /// Nothing.
    Nothing,
    /// This alone.
    Completion(Completion),
    /// More is to be done.
    Unknown,
}

/// A commit whose answer the client does not have yet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Commit {
    /// The writer epoch in which it began.
    pub epoch: u64,
    /// Its transaction, which is unique in that writer epoch only.
    pub transaction: u64,
    /// Whether a later backend has found it in the volume. Its own cannot tell: a wait for the quorum also ends with the server.
    pub has_come_through: bool,
    /// What the client is to get if it came through.
    pub rest: Rest,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Phase {
    /// Until the first `ReadyForQuery`.
    #[default]
    Greeting,
    Open,
    Over,
}

/// The client's messages since the last `ReadyForQuery`. The backend gets one at a time, so no second request is ever under way.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Request {
    /// Where it begins in the inbox, while nothing was executed or answered: another backend may read it again.
    pub(crate) repeatable_from: Option<usize>,
    /// The message that asks for `ReadyForQuery` has begun.
    pub(crate) awaits_ready: bool,
    /// The backend reads the data of a `COPY`, and passes over `Sync`.
    pub(crate) is_copying: bool,
    /// The client has its error.
    pub(crate) has_failed: bool,
    /// A failure of the statement at hand would leave the session in a transaction block.
    pub(crate) leaves_block: bool,
    pub(crate) commit: Option<Commit>,
    /// Something before that may have been committed.
    pub(crate) has_committed: bool,
}

/// Bytes of the outbox, or of the journal.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Written {
    /// These are the client's, whatever happens.
    pub(crate) released: usize,
    /// These only if the commit at hand comes through.
    pub(crate) written: usize,
}

/// What a record carries that the backend has begun to send.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Sending {
    /// So many of the outbox's next bytes.
    Data(u16),
    KeyUpdate,
    Alert(Alert),
}

/// How far TLS is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Records {
    /// The client has TLS: the kernel counts bytes of records.
    pub(crate) is_used: bool,
    /// Of the next record from the client, and of the next one to it.
    pub(crate) receiving: Number,
    pub(crate) sending: Number,
    /// Bytes of [`Area::Records`] that are decrypted, and that the client has sent.
    pub(crate) opened: u32,
    pub(crate) received: u32,
    /// The record that is being sent, and how many of its bytes have left.
    pub(crate) at_hand: Option<Sending>,
    pub(crate) sent: u32,
    /// The client has asked for a new key.
    pub(crate) owes_update: bool,
    pub(crate) key_update: KeyUpdateReader,
    /// An alert has ended the connection, and no further record is read or sent.
    pub(crate) is_closed: bool,
}

/// See the module.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Conversation {
    /// Known from the end of the greeting on.
    pub identity: Identity,
    /// The idle timeout that began with the last `ReadyForQuery`, and when that was since 1970; 0: there is none.
    pub(crate) idle_timeout_ms: u32,
    pub(crate) idle_since_ms: u64,
    /// The unnamed statement does not fit in the shared state, and pins the session until it is replaced.
    pub(crate) has_oversized_unnamed: bool,
    pub(crate) phase: Phase,
    /// Bytes of the inbox that the backend has got, and that the client has sent.
    pub(crate) handed: usize,
    pub(crate) received: usize,
    /// Bytes that the backend lacks of the message at hand.
    pub(crate) unhanded: usize,
    pub(crate) sent: usize,
    pub(crate) outbox: Written,
    pub(crate) records: Records,
    pub(crate) journal: Written,
    pub(crate) is_second_journal: bool,
    /// The journal's size when it was last written anew.
    pub(crate) session_bytes: u32,
    /// As the last `ReadyForQuery` said.
    pub(crate) block: Block,
    pub(crate) request: Option<Request>,
    /// A bit for each [`PinReason`].
    pub(crate) pins: u16,
    /// Its backend has preloaded an unknown library. The session keeps that backend, but unlike a pinned one it outlives it.
    pub has_preload_pin: bool,
    pub(crate) attempts: u8,
    /// The volume of its last backend. A backtrack gives the cluster another one, and each region has its own.
    pub volume: [u8; 16],
    /// The session may have seen that volume's log up to here. No reader that has less goes on with it.
    pub seen: u64,
    /// Whether backends wait for the client's next request, for each [`Wait`](crate::Wait).
    pub patience: [Patience; 2],
    /// All bytes that the session has taken from its sockets.
    pub received_total: u64,
    /// All bytes that it has written to them.
    pub(crate) sent_total: u64,
    /// How often the journal was compacted. Between two compactions its released part only grows.
    pub(crate) compactions_count: u32,
}

fixed_variants! { Block { 0 => None, 1 => Open, 2 => Failed } }
fixed_variants! { Rest { 0 => Nothing, 1 => Completion(completion: Completion), 2 => Unknown } }
fixed_variants! { Phase { 0 => Greeting, 1 => Open, 2 => Over } }
fixed_variants! { Sending { 0 => Data(count: u16), 1 => KeyUpdate, 2 => Alert(alert: Alert) } }
fixed_fields! { Identity { role: u32, database: u32 } }
fixed_fields! { Completion { tag: u32, rows: u64 } }
fixed_fields! { Commit { epoch: u64, transaction: u64, has_come_through: bool, rest: Rest } }
fixed_fields! { Written { released: usize, written: usize } }
fixed_fields! {
    Request {
        repeatable_from: Option<usize>, awaits_ready: bool, is_copying: bool, has_failed: bool, leaves_block: bool,
        commit: Option<Commit>, has_committed: bool,
    }
}
fixed_fields! {
    Records {
        is_used: bool, receiving: Number, sending: Number, opened: u32, received: u32, at_hand: Option<Sending>, sent: u32,
        owes_update: bool, key_update: KeyUpdateReader, is_closed: bool,
    }
}
fixed_fields! {
    Conversation {
        identity: Identity, idle_timeout_ms: u32, idle_since_ms: u64, has_oversized_unnamed: bool, phase: Phase, handed: usize,
        received: usize, unhanded: usize, sent: usize, outbox: Written, records: Records, journal: Written, is_second_journal: bool,
        session_bytes: u32, block: Block, request: Option<Request>, pins: u16, attempts: u8, volume: [u8; 16], seen: u64,
        has_preload_pin: bool, patience: [Patience; 2], received_total: u64, sent_total: u64, compactions_count: u32,
    }
}

const _: () = assert!(CONVERSATION_AT + Conversation::BYTES <= layout::HEAD_BYTES);

impl Conversation {
    /// Writes it into a head, and resets the kernel's counts there.
    pub fn write_head(&self, head: &mut [u8; layout::HEAD_BYTES]) {
        self.outlook().encode().put(head);
        self.has_preload_pin.put(&mut head[layout::PRELOAD_PIN_AT..]);
        0_u32.put(&mut head[RECEIVED_AT..]);
        0_u32.put(&mut head[SENT_AT..]);
        head[NUMBERS_AT..NEEDED_AT].copy_from_slice(self.numbers().as_flattened());
        head[NEEDED_AT..CONVERSATION_AT].copy_from_slice(self.needed().as_flattened().as_flattened());
        self.put(&mut head[CONVERSATION_AT..]);
    }

    /// The conversation in a head that nobody writes any more, with the kernel's counts. `None`: the head is damaged.
    pub fn read_head(head: &[u8; layout::HEAD_BYTES]) -> Option<Conversation> {
        let (received, sent) = (u32::get(&head[RECEIVED_AT..])?, u32::get(&head[SENT_AT..])?);
        Some(Conversation::get(&head[CONVERSATION_AT..])?.with_counts(received as usize, sent as usize))
    }

    /// When the session ends if its client stays silent.
    pub fn idle_deadline(&self) -> Option<SystemTime> {
        let at = Duration::from_millis(self.idle_since_ms + u64::from(self.idle_timeout_ms));
        (self.idle_timeout_ms != 0).then_some(SystemTime::UNIX_EPOCH + at)
    }

    /// Adds what the kernel has counted since this was published.
    pub fn with_counts(mut self, received: usize, sent: usize) -> Conversation {
        self.received_total += received as u64;
        self.sent_total += sent as u64;
        if self.records.is_used {
            self.records.received += received as u32;
            self.records.sent += sent as u32;
        } else {
            self.received += received;
            self.sent += sent;
        }
        self
    }

    /// The numbers of the next record of TLS from the client and of the next one to it, as the endpoint reads them.
    #[inline]
    pub fn numbers(&self) -> [[u8; 8]; 2] {
        [
            self.records.receiving.0.to_le_bytes(),
            self.records.sending.0.to_le_bytes(),
        ]
    }

    /// Start and end of each part of the shared state that another backend needs, as the endpoint reads them. The kernel receives behind
    /// the first.
    #[inline]
    pub fn needed(&self) -> [[[u8; 4]; 2]; 4] {
        let part = |area: Area, start: usize, end: usize| {
            [start, end].map(|at| ((area.range().start + at) as u32).to_le_bytes())
        };
        let inbox = part(Area::Inbox, self.needed_from(), self.received);
        let records = part(
            Area::Records,
            self.records.opened as usize,
            self.records.received as usize,
        );
        let (first, second) = if self.records.is_used {
            (records, inbox)
        } else {
            (inbox, records)
        };
        let outbox = part(Area::Outbox, self.sent, self.outbox.written);
        [
            first,
            second,
            outbox,
            part(self.journal_area(), 0, self.journal.written),
        ]
    }

    /// The same as ranges. The journal is the last one.
    pub(crate) fn parts(&self) -> [Range<usize>; 4] {
        self.needed()
            .map(|[start, end]| u32::from_le_bytes(start) as usize..u32::from_le_bytes(end) as usize)
    }

    /// What becomes of the client if its backend ends now.
    #[inline]
    pub fn outlook(&self) -> Outlook {
        let has_all = self.sent == self.outbox.released && !self.is_pinned(PinReason::LongMessage);
        if self.phase != Phase::Open || ATTEMPTS_MAX <= self.attempts {
            Outlook::Over
        } else if let Some(&pin) = PinReason::ALL.get(self.pins.trailing_zeros() as usize) {
            Outlook::Pinned { pin, has_all }
        } else if self.has_oversized_unnamed {
            Outlook::Pinned {
                pin: PinReason::Size,
                has_all,
            }
        } else if has_all && self.request.is_none() && self.has_handed_all() {
            Outlook::Idle
        } else {
            Outlook::Waiting { has_all }
        }
    }

    /// Whether the client has had its first `ReadyForQuery`, or has left.
    #[inline]
    pub fn has_begun(&self) -> bool {
        self.phase != Phase::Greeting
    }

    /// Whether the backend has begun to read a request that it has not answered.
    pub fn has_request(&self) -> bool {
        self.request.is_some()
    }

    /// Whether no message, no request and no transaction is under way.
    #[inline]
    pub fn is_between_transactions(&self) -> bool {
        self.request.is_none() && self.block == Block::None && self.unhanded == 0
    }

    /// Whether the backend may give the client back now, and serve another one.
    #[inline]
    pub fn can_detach(&self) -> bool {
        self.is_between_transactions() && self.outlook().can_move() && !self.has_preload_pin
    }

    /// Whether the client is in a transaction block, or waits for a request that cannot be repeated.
    pub fn has_unfinished_work(&self) -> bool {
        let has_executed = self.request.is_some_and(|request| request.repeatable_from.is_none());
        self.block != Block::None || has_executed
    }

    /// Whether it would still be taken up after the backend at hand, and one more.
    pub fn has_attempts_left(&self) -> bool {
        self.attempts + 1 < ATTEMPTS_MAX
    }

    /// The commit that the client waits for.
    pub fn commit(&self) -> Option<Commit> {
        self.request?.commit
    }

    /// Whether the session holds this.
    #[inline]
    pub fn is_pinned(&self, pin: PinReason) -> bool {
        self.pins & 1 << pin as u8 != 0
    }

    #[inline]
    pub(crate) fn set_pin(&mut self, pin: PinReason, holds: bool) {
        self.pins = self.pins & !(1 << pin as u8) | u16::from(holds) << pin as u8;
    }

    /// Whether the inbox has anything to hand on. A message begins only when its length is known.
    #[inline]
    pub(crate) fn has_input(&self) -> bool {
        let wanted = if self.unhanded == 0 { HEAD_BYTES } else { 1 };
        self.handed + wanted <= self.received
    }

    #[inline]
    fn has_handed_all(&self) -> bool {
        (self.handed, self.unhanded, self.records.opened) == (self.received, 0, self.records.received)
    }

    /// The first byte of the inbox that another backend would read.
    #[inline]
    pub(crate) fn needed_from(&self) -> usize {
        let repeatable_from = self.request.and_then(|request| request.repeatable_from);
        repeatable_from.unwrap_or(self.handed)
    }

    #[inline]
    pub(crate) fn journal_area(&self) -> Area {
        Area::Journal(self.is_second_journal)
    }

    /// Whether all positions are in order and within their areas, for a value that this process has not computed.
    pub(crate) fn is_consistent(&self) -> bool {
        [self.needed_from(), self.handed, self.received, BOX_BYTES].is_sorted()
            && [self.sent, self.outbox.released, self.outbox.written, BOX_BYTES].is_sorted()
            && [self.records.opened, self.records.received, BOX_BYTES as u32].is_sorted()
            && [
                self.journal.released,
                self.journal.written,
                self.journal_area().range().len(),
            ]
            .is_sorted()
    }

    #[inline]
    pub(crate) fn check(&self) {
        assert!(self.needed_from() <= self.handed);
        assert!(self.handed <= self.received);
        assert!(self.received <= BOX_BYTES);
        assert!(self.sent <= self.outbox.released);
        assert!(self.outbox.released <= self.outbox.written);
        assert!(self.outbox.written <= BOX_BYTES);
        assert!(self.records.opened <= self.records.received);
        assert!(self.journal.released <= self.journal.written);
        assert!(self.journal.written <= self.journal_area().range().len());
    }
}
