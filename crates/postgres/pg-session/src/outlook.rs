//! What becomes of a client if its backend ends now. That is all the endpoint needs to know.

/// What a session holds that cannot move to another backend.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PinReason {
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
    /// Its settings and statements do not fit in the shared state.
    Size,
    /// It has got a part of a message that is longer than the outbox.
    LongMessage,
    /// A replication origin or a temporary replication slot.
    Replication,
    /// Its backend has crashed during its request.
    Crashed,
}

impl PinReason {
    /// Every one, in the order of their numbers.
    pub const ALL: [PinReason; 10] = [
        PinReason::Temporary,
        PinReason::Listen,
        PinReason::Lock,
        PinReason::Cursor,
        PinReason::Library,
        PinReason::Unsettled,
        PinReason::Size,
        PinReason::LongMessage,
        PinReason::Replication,
        PinReason::Crashed,
    ];

    /// What operators see, in the same order.
    pub const NAMES: [&str; PinReason::ALL.len()] = [
        "temporary",
        "listen",
        "lock",
        "cursor",
        "library",
        "unsettled",
        "size",
        "long_message",
        "replication",
        "crashed",
    ];

    /// Its own of those.
    pub fn name(self) -> &'static str {
        PinReason::NAMES[self as usize]
    }

    /// What the session did, as its client is told.
    pub fn reason(self) -> &'static str {
        match self {
            PinReason::Temporary => "had temporary objects",
            PinReason::Listen => "listened for notifications",
            PinReason::Lock => "held an advisory lock",
            PinReason::Cursor => "had a cursor WITH HOLD",
            PinReason::Library => "used a library that may keep state for the session",
            PinReason::Unsettled => "was committing a change of its own state",
            PinReason::Size => "had more prepared statements and settings than are kept",
            PinReason::LongMessage => "was receiving a long row",
            PinReason::Replication => "had a replication origin or a temporary replication slot",
            PinReason::Crashed => "had sent the request during which its backend crashed",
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
    Pinned {
        /// The first reason.
        pin: PinReason,
        /// See above.
        has_all: bool,
    },
}

const OVER: u8 = 0;
const IDLE: u8 = 1;
const WAITING: u8 = 2;
const PINNED: u8 = 3;

impl Outlook {
    /// Its bytes. A shared state that nobody has written on says [`Outlook::Over`].
    #[inline]
    pub fn encode(self) -> [u8; 2] {
        match self {
            Outlook::Over => [OVER, 0],
            Outlook::Idle => [IDLE, 0],
            Outlook::Waiting { has_all } => [WAITING, has_all.into()],
            Outlook::Pinned { pin, has_all } => [PINNED + pin as u8, has_all.into()],
        }
    }

    pub(crate) fn decode([kind, has_all]: [u8; 2]) -> Outlook {
        let has_all = has_all == 1;
        match kind {
            OVER => Outlook::Over,
            IDLE => Outlook::Idle,
            WAITING => Outlook::Waiting { has_all },
            pinned => PinReason::ALL
                .get(usize::from(pinned - PINNED))
                .map_or(Outlook::Over, |&pin| Outlook::Pinned { pin, has_all }),
        }
    }

    /// Whether another backend can go on with the client.
    #[inline]
    pub fn can_move(self) -> bool {
        matches!(self, Outlook::Idle | Outlook::Waiting { .. })
    }

    /// Whether a message that is sent to the client now follows a whole one.
    pub fn may_be_told(self) -> bool {
        match self {
            Outlook::Over => false,
            Outlook::Idle => true,
            Outlook::Waiting { has_all } | Outlook::Pinned { has_all, .. } => has_all,
        }
    }
}
