//! What becomes of a client if its backend ends now. That is all the endpoint needs to know.

/// What a session holds that cannot move to another backend.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Tie {
    /// A temporary table, view, function or the like.
    Temporary,
    /// It listens on a channel.
    Listen,
    /// An advisory lock of the session.
    Lock,
    /// A cursor `WITH HOLD`.
    Cursor,
    /// A library that it has used may keep state for it.
    Library,
    /// A commit has changed the session, which was not idle since.
    Unsettled,
    /// Its settings and statements do not fit on the slate.
    Size,
    /// It has got a part of a message that is longer than the outbox.
    LongMessage,
    /// A replication origin or a temporary replication slot.
    Replication,
}

impl Tie {
    /// Every one, in the order of their numbers.
    pub const ALL: [Tie; 9] = [
        Tie::Temporary,
        Tie::Listen,
        Tie::Lock,
        Tie::Cursor,
        Tie::Library,
        Tie::Unsettled,
        Tie::Size,
        Tie::LongMessage,
        Tie::Replication,
    ];

    /// What operators see, in the same order.
    pub const NAMES: [&str; Tie::ALL.len()] = [
        "temporary",
        "listen",
        "lock",
        "cursor",
        "library",
        "unsettled",
        "size",
        "long_message",
        "replication",
    ];

    /// Its own of those.
    pub fn name(self) -> &'static str {
        Tie::NAMES[self as usize]
    }

    /// What the session did, as its client is told.
    pub fn reason(self) -> &'static str {
        match self {
            Tie::Temporary => "had temporary objects",
            Tie::Listen => "listened for notifications",
            Tie::Lock => "held an advisory lock",
            Tie::Cursor => "had a cursor WITH HOLD",
            Tie::Library => "used a library that may keep state for the session",
            Tie::Unsettled => "was committing a change of its own state",
            Tie::Size => "had more prepared statements and settings than are kept",
            Tie::LongMessage => "was amid a long row",
            Tie::Replication => "had a replication origin or a temporary replication slot",
        }
    }
}

/// See the module. `has_all`: the client has every byte that was released to it, so it can be told why it is closed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outlook {
    /// The session has ended, or has not begun: the client is closed.
    Over,
    /// It needs a backend when it speaks.
    Idle,
    /// It needs one at once.
    Waiting {
        /// See above.
        has_all: bool,
    },
    /// It is closed.
    Tied {
        /// The first reason.
        tie: Tie,
        /// See above.
        has_all: bool,
    },
}

const OVER: u8 = 0;
const IDLE: u8 = 1;
const WAITING: u8 = 2;
const TIED: u8 = 3;

impl Outlook {
    /// Its bytes. A slate that nobody has written on says [`Outlook::Over`].
    #[inline]
    pub fn encode(self) -> [u8; 2] {
        match self {
            Outlook::Over => [OVER, 0],
            Outlook::Idle => [IDLE, 0],
            Outlook::Waiting { has_all } => [WAITING, has_all.into()],
            Outlook::Tied { tie, has_all } => [TIED + tie as u8, has_all.into()],
        }
    }

    pub(crate) fn decode([kind, has_all]: [u8; 2]) -> Outlook {
        let has_all = has_all == 1;
        match kind {
            OVER => Outlook::Over,
            IDLE => Outlook::Idle,
            WAITING => Outlook::Waiting { has_all },
            tied => Tie::ALL
                .get(usize::from(tied - TIED))
                .map_or(Outlook::Over, |&tie| Outlook::Tied { tie, has_all }),
        }
    }

    /// Whether another backend can go on with the client.
    pub fn can_move(self) -> bool {
        matches!(self, Outlook::Idle | Outlook::Waiting { .. })
    }

    /// Whether a message that is sent to the client now follows a whole one.
    pub fn may_be_told(self) -> bool {
        match self {
            Outlook::Over => false,
            Outlook::Idle => true,
            Outlook::Waiting { has_all } | Outlook::Tied { has_all, .. } => has_all,
        }
    }
}
