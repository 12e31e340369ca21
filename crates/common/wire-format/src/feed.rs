//! The feed: what the writer's instance and a reader's say to each other, in [frames](crate::frame) without numbers.

use std::time::Duration;

use bytes::Bytes;
use units::{GroupId, Lsn};

use crate::layout;

/// Version of these messages.
pub const FEED_VERSION: u32 = 2;
/// The versions that a writer accepts from a reader. One release adds a version here, and only the next one raises [`FEED_VERSION`].
pub const FEED_VERSIONS_ACCEPTED: std::ops::RangeInclusive<u32> = FEED_VERSION..=FEED_VERSION;

/// What a reader says.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FeedRequest {
    /// Its first words.
    Hello {
        /// [`FEED_VERSION`].
        version: u32,
        /// Its name.
        name: String,
        /// The lowest position that it reads at; `None`: it wants a starting point.
        hold: Option<Lsn>,
    },
    /// Where it stands. Renews the lease of its hold.
    Standing(InstanceStanding),
    /// It wants to read a group of which it has not heard in this reign.
    Wake(GroupId),
    /// The only words of the agent, which is about to name another writer.
    Drain(Drain),
    /// The only words of who makes a fork: the floor is to stay while the connection lasts. [`FeedEvent::Progress`] answers.
    Pin,
}

/// The steps by which a writer makes way in order. Each ends within its limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Drain {
    /// The transactions that run now may end; new ones go on.
    Finish,
    /// New transactions wait, and all others may end.
    Hold,
}

impl Drain {
    /// How long the writer waits for transactions.
    pub const fn limit(self) -> Duration {
        match self {
            Drain::Finish => Duration::from_secs(3),
            Drain::Hold => Duration::from_millis(500),
        }
    }
}

/// What an instance tells of itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct InstanceStanding {
    /// The durable position that it knows of.
    pub durable: Lsn,
    /// Its queries see the log up to here.
    pub replayed: Lsn,
    /// It reads nothing below this position any more.
    pub hold: Lsn,
    /// The age of the oldest log that it has not replayed.
    pub lag_us: u64,
    /// The oldest transaction whose rows it asks the writer to keep, in the engine's own numbers.
    pub feedback: Option<u64>,
    /// From storage nodes, so far.
    pub pages_read: u64,
    /// Of one processor, lately, by the instance process.
    pub processor_permille: u32,
    /// It has no session, and no commit has waited for it lately.
    pub is_unused: bool,
}

/// The writer, or a reader that it feeds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Participant {
    /// Its name.
    pub name: String,
    /// Counts the feed's connections from 1 on; 0 is the writer.
    pub session: u32,
    /// When it told its standing, by the writer's wall clock.
    pub heard_at_us: u64,
    /// What it told.
    pub standing: InstanceStanding,
}

/// What a statement on the writer asks of readers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Directive {
    /// Read the settings anew.
    Reload,
    /// A fault for trials: replay stands still.
    Stall {
        /// [`Participant::session`] of the reader; 0: all of them.
        session: u32,
        /// For so much of each second,
        percent: u32,
        /// for so long.
        seconds: u32,
    },
}

/// What the writer says.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FeedEvent {
    /// Why it does not feed this reader. Nothing follows.
    Refused(String),
    /// The volume's descriptor: first of all, and before any log that needs a change of it.
    Descriptor(String),
    /// Where a new reader begins.
    Start(StartingPoint),
    /// A copy that is complete up to `durable` has all of this group's log that follows on the feed, until this is said again.
    Group {
        /// The group.
        group: GroupId,
        /// Its last durable batch.
        durable: Lsn,
    },
    /// Durable log. The reader takes what does not come this way from the storage nodes.
    Flush(FedFlush),
    /// Where the volume stands; also says that the writer lives.
    Progress {
        /// Its durable position.
        durable: Lsn,
        /// Its floor.
        floor: Lsn,
    },
    /// Who takes part.
    Topology(Vec<Participant>),
    /// What this reader is to do.
    Directive(Directive),
    /// The answer to [`FeedRequest::Drain`].
    Drained,
}

/// A durable position, and what an engine needs to start a reader there.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StartingPoint {
    /// The end of a flush, and of a record.
    pub at: Lsn,
    /// In the engine's own form.
    pub state: Bytes,
}

/// All records of a flush, of whichever group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FedFlush {
    /// The end of the flush before it.
    pub after: Lsn,
    /// The writer's wall clock.
    pub written_at_us: u64,
    /// Each with its end, in the order of the log.
    pub records: Vec<(Lsn, Bytes)>,
}

layout! { enum FeedRequest { 0 => Hello { version, name, hold }, 1 => Standing(standing), 2 => Wake(group), 3 => Drain(step), 4 => Pin } }
layout! { enum Drain { 0 => Finish, 1 => Hold } }
layout! { enum Directive { 0 => Reload, 1 => Stall { session, percent, seconds } } }
layout! { struct InstanceStanding { durable, replayed, hold, lag_us, feedback, pages_read, processor_permille, is_unused } }
layout! { struct Participant { name, session, heard_at_us, standing } }
layout! {
    enum FeedEvent {
        0 => Refused(reason),
        1 => Descriptor(text),
        2 => Start(point),
        3 => Group { group, durable },
        4 => Flush(flush),
        5 => Progress { durable, floor },
        6 => Topology(participants),
        7 => Directive(directive),
        8 => Drained,
    }
}
layout! { struct StartingPoint { at, state } }
layout! { struct FedFlush { after, written_at_us, records } }
