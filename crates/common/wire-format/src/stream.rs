//! The stream of durable batches from a storage node to another region's receiver.
//!
//! After [`Request::OpenStream`](crate::Request::OpenStream), a connection carries [`Command`]s to the node and [`Update`]s back,
//! both in order. Its subscriptions end with it.

use std::time::Duration;

use timeline::Path;
use units::{Lsn, SegmentId};

use crate::{EncodedBatch, Refusal, layout};

/// A node sends an update at least this often.
pub const HEARTBEAT: Duration = Duration::from_millis(200);

/// What a receiver sends.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Command {
    /// Selects the history of all subscriptions. It comes first, and again when the source's descriptor changes.
    Follow {
        /// A path that the volume's descriptor has recorded. It extends any earlier one.
        path: Path,
        /// The node's segment of group 0, whose durable LSN each update reports.
        lead: Option<SegmentId>,
    },
    /// Subscribes to a segment's batches.
    Subscribe {
        /// A full segment.
        segment: SegmentId,
        /// The first batch is the one that ends next above this LSN.
        after: Lsn,
    },
    /// Ends a subscription.
    Unsubscribe(SegmentId),
    /// Moves the window of all subscriptions.
    Advance(Window),
}

/// The flow control of a stream. All groups share one range of LSNs, so none can use up the room that another one needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Window {
    /// The receiver needs no batch at or below this LSN.
    pub taken: Lsn,
    /// Group 0 has shown that the path is durable up to here.
    pub durable: Lsn,
    /// The node sends the batches of group 0 that begin below this LSN, and those of other groups that end at or below it.
    pub limit: Lsn,
}

/// What a node sends.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Update {
    /// The number of commands that the node had applied when it made the update.
    pub commands_count: u64,
    /// The durable LSN of the path according to the node's segment of group 0, or zero.
    pub durable: Lsn,
    /// The subscribed segments have nothing more to send at or below this LSN. It is `None` if more batches follow at once.
    pub drained: Option<Lsn>,
    /// Subscriptions that have ended, and why.
    pub refusals: Vec<(SegmentId, Refusal)>,
    /// Each group's batches are in the order of its chain.
    pub batches: Vec<EncodedBatch>,
}

layout! {
    enum Command {
        1 => Follow { path, lead },
        2 => Subscribe { segment, after },
        3 => Unsubscribe(segment),
        4 => Advance(window),
    }
}
layout! { struct Window { taken, durable, limit } }
layout! { struct Update { commands_count, durable, drained, refusals, batches } }
