//! What waits for the node's threads, and the way back for answers.

use std::sync::Arc;

use segment::{PartId, RepairStep, Taken};
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use units::SegmentId;
use wire_format::frame::{encode_response, posted_tag};
use wire_format::message::{Request, Response};

use crate::answers::Answers;

/// Where the answer to one request goes.
#[derive(Clone)]
pub(crate) struct ReplyTo {
    pub(crate) connection: u64,
    pub(crate) number: u64,
    pub(crate) answers: Arc<Answers>,
}

impl ReplyTo {
    pub(crate) fn connection(&self) -> u64 {
        self.connection
    }

    /// Whether the caller matches answers by what they say, and needs none for each request.
    pub(crate) fn is_posted(&self) -> bool {
        posted_tag(self.number).is_some()
    }

    pub(crate) fn send(&self, response: &Response) {
        self.answers.queue(encode_response(self.number, response));
    }

    /// The same from a thread that does not serve the connection, for an answer that somebody waits for.
    pub(crate) fn send_directly(&self, response: &Response) {
        self.answers.write(encode_response(self.number, response));
    }
}

/// One read to do.
pub(crate) struct ReadWork {
    pub(crate) reply: ReplyTo,
    pub(crate) request: Request,
}

/// What the journal thread is asked.
pub(crate) enum Work {
    Request {
        reply: ReplyTo,
        request: Request,
        /// What it takes of the memory for log that waits, until the turn that takes it has ended.
        room: OwnedSemaphorePermit,
    },
    /// A peer answered a segment's question; `None`: it did not.
    Fetched {
        segment: SegmentId,
        response: Option<Response>,
    },
    /// What became of a segment's question for versions.
    Taken {
        segment: SegmentId,
        part: PartId,
        taken: Taken,
    },
    /// A copy that lost something is being repaired.
    Repairing {
        segment: SegmentId,
        step: RepairStep,
        /// Told once the step is synced, and not refused.
        done: oneshot::Sender<bool>,
    },
    /// The node ends: what all copies have is forgotten, and no more group commits follow.
    End {
        /// Told once that is synced.
        done: oneshot::Sender<()>,
    },
}
