//! The part of a session that changes with each request. It is published whole, by one store.

use std::io;

use session_codec::fixed::{Fixed, fixed_fields, fixed_variants};
use session_codec::record::{KeyUpdateReader, Number};

use crate::layout::{COUNT_AT, GENERATION_AT, INPUT, JOURNAL_BYTES, OUTPUT, SLOT_BYTES, TRANSFER_BYTES, slot_at};

/// Fills a buffer from a place of the shared file.
pub type ReadAt<'a> = &'a dyn Fn(usize, &mut [u8]) -> io::Result<()>;

/// How far a session is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Phase {
    /// The client has not logged in.
    #[default]
    Login,
    /// No request has had an effect since the last answer.
    Idle,
    /// A request has begun, and has this outcome if the server exits.
    Running(Outcome),
    /// The conversation is not followed, so the client ends with its server.
    Uncovered,
    /// The session has ended.
    Over,
}

/// What becomes of a request whose server exits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// It has committed nothing.
    RolledBack,
    /// It may have committed, and the client expects no transaction after it.
    Unknown,
    /// It may have committed, and the client cannot know the session's state. The session is closed.
    Partial,
}

/// The client's view of its transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Transaction {
    #[default]
    None,
    Open,
    /// It has ended with its server, and the client has not been told.
    Lost,
}

macro_rules! pin_reasons {
    ($($tag:literal $variant:ident $name:literal $text:literal,)*) => {
        /// Why a session cannot continue on another server.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum PinReason {
            $(#[doc = $text] $variant = $tag,)*
        }

        fixed_variants! { PinReason { $($tag => $variant),* } }

        impl PinReason {
            /// The names in metrics and in `borealis clients`, in the order of the variants.
            pub const NAMES: [&str; [$($name),*].len()] = [$($name),*];

            /// The reason as the client is told.
            pub fn text(self) -> &'static str {
                [$($text),*][self as usize]
            }
        }
    };
}

pin_reasons! {
    0 UserVariable "user_variable" "it had user variables",
    1 TemporaryTable "temporary_table" "it had temporary tables",
    2 Lock "lock" "it held a lock or an open HANDLER",
    3 Xa "xa" "it was in an XA transaction",
    4 NamedStatement "named_statement" "it had statements from PREPARE",
    5 Package "package" "it had package variables",
    6 Cursor "cursor" "it had an open cursor",
    7 LongData "long_data" "it had sent a part of a parameter",
    8 Setting "setting" "it had a setting that cannot be restored",
    9 TooLarge "too_large" "its prepared statements or settings were too large",
    10 Tls "tls" "its TLS connection cannot move",
    11 Compression "compression" "it used compression",
    12 Authentication "authentication" "its login cannot be repeated",
    13 Replication "replication" "it was reading the binlog",
    14 Protocol "protocol" "its messages were not understood",
    15 Interrupted "interrupted" "its request was partly carried out",
    16 NotRestored "not_restored" "it could not be restored",
    17 Crashed "crashed" "its request has crashed the server",
    18 LastingEffect "lasting_effect" "its transaction had an effect that no rollback undoes",
}

impl PinReason {
    /// One of [`PinReason::NAMES`].
    pub fn name(self) -> &'static str {
        PinReason::NAMES[self as usize]
    }
}

/// `LAST_INSERT_ID()`, `FOUND_ROWS()`, `ROW_COUNT()`, and the two words of `@@last_gtid`.
pub type Results = [u64; 5];

/// What the server says of a session after a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Facts {
    /// `@@in_transaction`.
    pub is_in_transaction: bool,
    /// `@@autocommit`.
    pub autocommits: bool,
    /// The level that `SET TRANSACTION` has chosen for the next transaction, as an `enum_tx_isolation`.
    pub next_isolation: Option<u8>,
    /// The same for its access mode.
    pub is_next_read_only: Option<bool>,
    /// Whether `SHOW WARNINGS` would show anything.
    pub has_warnings: bool,
    /// Whether it has taken a value from a sequence.
    pub has_sequence_values: bool,
    /// What earlier statements have left for later ones.
    pub results: Results,
}

/// A place in the client's input.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Cursor {
    /// With TLS, this is the start of a record,
    pub(crate) position: u64,
    pub(crate) record: Number,
    /// of whose data so many bytes were read.
    pub(crate) skipped_bytes: u16,
    pub(crate) key_update: KeyUpdateReader,
}

/// See the module. Positions count the bytes on the socket since the client connected.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Head {
    /// How far the session is.
    pub phase: Phase,
    /// What pins it to its server.
    pub pin: Option<PinReason>,
    /// It is the same on all of the session's servers.
    pub connection_id: u32,
    /// How often the session was restored.
    pub moves_count: u32,
    pub(crate) attempts_count: u8,
    /// The sequence number of an error packet, if the client can take one now.
    pub(crate) error_sequence: Option<u8>,
    pub(crate) transaction: Transaction,
    pub(crate) facts: Facts,
    pub(crate) has_lost_sequence_values: bool,
    pub(crate) allows_multiple_statements: bool,
    pub(crate) last_statement_id: u32,
    /// Whether the latest `COM_STMT_PREPARE` has succeeded.
    pub(crate) has_last_statement: bool,
    /// The positions of the input area's first byte, of the first request that has not begun, and of the end.
    pub(crate) input_start: u64,
    pub(crate) consumed: Cursor,
    pub(crate) received: u64,
    /// A lost host may have executed the requests before this position.
    pub(crate) doubt_end: u64,
    pub(crate) output_start: u64,
    pub(crate) sent: u64,
    pub(crate) output_end: u64,
    pub(crate) next_record: Number,
    pub(crate) owes_key_update: bool,
    pub(crate) journal_edition: u32,
    pub(crate) journal_bytes: usize,
}

fixed_variants! { Phase { 0 => Login, 1 => Idle, 2 => Running(outcome: Outcome), 3 => Uncovered, 4 => Over } }
fixed_variants! { Outcome { 0 => RolledBack, 1 => Unknown, 2 => Partial } }
fixed_variants! { Transaction { 0 => None, 1 => Open, 2 => Lost } }
fixed_fields! { Cursor { position: u64, record: Number, skipped_bytes: u16, key_update: KeyUpdateReader } }
fixed_fields! { Facts {
    is_in_transaction: bool, autocommits: bool, next_isolation: Option<u8>, is_next_read_only: Option<bool>, has_warnings: bool,
    has_sequence_values: bool, results: Results,
} }
fixed_fields! { Head {
    phase: Phase, pin: Option<PinReason>, connection_id: u32, moves_count: u32, attempts_count: u8, error_sequence: Option<u8>,
    transaction: Transaction, facts: Facts, has_lost_sequence_values: bool, allows_multiple_statements: bool, last_statement_id: u32,
    has_last_statement: bool, input_start: u64, consumed: Cursor, received: u64, doubt_end: u64, output_start: u64, sent: u64,
    output_end: u64, next_record: Number, owes_key_update: bool, journal_edition: u32, journal_bytes: usize,
} }

const _: () = assert!(2 * TRANSFER_BYTES + Head::BYTES <= SLOT_BYTES);

pub(crate) fn invalid() -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        "the session's state is damaged, or of another version",
    )
}

pub(crate) fn read_generation(read: ReadAt<'_>) -> io::Result<u64> {
    let mut bytes = [0; 8];
    read(GENERATION_AT, &mut bytes).map(|()| u64::from_le_bytes(bytes))
}

impl Head {
    /// The current head. While a server has the session, it may be a mixture of two.
    pub fn read(read: ReadAt<'_>) -> io::Result<Head> {
        Head::read_slot(read, read_generation(read)?)
    }

    pub(crate) fn read_slot(read: ReadAt<'_>, generation: u64) -> io::Result<Head> {
        let mut slot = [0; SLOT_BYTES];
        read(slot_at(generation), &mut slot)?;
        let mut head = Head::get(&slot[2 * TRANSFER_BYTES..]).ok_or_else(invalid)?;
        for (position, at) in [
            (&mut head.received, COUNT_AT),
            (&mut head.sent, TRANSFER_BYTES + COUNT_AT),
        ] {
            *position = position.saturating_add(u32::get(&slot[at..]).ok_or_else(invalid)?.into());
        }
        head.is_valid().then_some(head).ok_or_else(invalid)
    }

    /// Fills a slot, in which nothing has been transferred yet.
    pub(crate) fn write_slot(self, slot: &mut [u8]) {
        slot[..2 * TRANSFER_BYTES].fill(0);
        self.put(&mut slot[2 * TRANSFER_BYTES..]);
    }

    /// Whether all ranges lie in their areas, and no counter can overflow.
    pub(crate) fn is_valid(&self) -> bool {
        let fits = |start: u64, middle, end: u64, bytes| {
            [start, middle, end, u64::MAX / 2].is_sorted() && end - start <= bytes as u64
        };
        fits(self.input_start, self.consumed.position, self.received, INPUT.len())
            && fits(self.output_start, self.sent, self.output_end, OUTPUT.len())
            && self.journal_bytes <= JOURNAL_BYTES
            && self.consumed.record.updated().and(self.next_record.updated()).is_some()
    }

    /// Whether the file describes the whole conversation.
    pub fn is_followed(&self) -> bool {
        matches!(self.phase, Phase::Idle | Phase::Running(_))
    }

    /// Whether a statement that begins now is a part of a longer transaction.
    pub(crate) fn defers_commit(&self) -> bool {
        self.facts.is_in_transaction || !self.facts.autocommits || self.transaction == Transaction::Lost
    }

    /// The outcome of a request other than `COMMIT` that may commit.
    pub(crate) fn doubtful_outcome(&self) -> Outcome {
        match self.transaction {
            Transaction::None => Outcome::Unknown,
            Transaction::Open | Transaction::Lost => Outcome::Partial,
        }
    }
}
