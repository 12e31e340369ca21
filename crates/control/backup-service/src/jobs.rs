//! Requests that wait for the backup worker. Each waits for an upload, then for an integrity check, as far as it needs them.

use std::time::{Duration, Instant};

use anyhow::Result;
use archive::{ArchiveError, Scope};
use tokio::sync::oneshot;

use super::explain;
use super::protocol::Request;

/// For how long a request may fail before the client is told: a writer may be starting.
const PATIENCE: Duration = Duration::from_secs(5);
/// A request fails once the store has lost this many of its uploads.
const UPLOADS_MAX: u32 = 3;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Stage {
    /// It needs an increment that begins after it was received.
    Queued,
    Uploading,
    /// It waits for the checks of earlier requests.
    Uploaded,
    Checking,
}

/// A request that takes work.
pub(super) struct Job {
    pub(super) request: Request,
    pub(super) stage: Stage,
    /// The number of the increment that has its commits.
    pub(super) increment: Option<u64>,
    stage_began: Instant,
    uploads_count: u32,
    done: oneshot::Sender<Result<()>>,
}

impl Job {
    /// The job, and the channel on which its outcome arrives.
    pub(super) fn new(request: Request) -> (Job, oneshot::Receiver<Result<()>>) {
        let (done, outcome) = oneshot::channel();
        let stage = match request {
            Request::Recheck(_) => Stage::Uploaded,
            _ => Stage::Queued,
        };
        let job = Job {
            request,
            stage,
            increment: None,
            stage_began: Instant::now(),
            uploads_count: 0,
            done,
        };
        (job, outcome)
    }

    /// What has to be checked before it succeeds.
    pub(super) fn scope(&self) -> Option<Scope> {
        match &self.request {
            Request::UploadAndCheck => Some(Scope::Sample),
            Request::CreateSnapshot(_) => Some(Scope::Newest),
            Request::Recheck(names) => Some(Scope::Objects(names.clone())),
            Request::Report | Request::Upload | Request::RemoveSnapshot(_) => None,
        }
    }

    pub(super) fn enter(&mut self, stage: Stage) {
        self.uploads_count += u32::from(stage == Stage::Uploading);
        (self.stage, self.stage_began) = (stage, Instant::now());
    }

    pub(super) fn may_upload_again(&self) -> bool {
        self.uploads_count < UPLOADS_MAX
    }

    pub(super) fn is_overdue(&self) -> bool {
        PATIENCE <= self.stage_began.elapsed()
    }

    pub(super) fn fail(self, error: ArchiveError) {
        self.end(Err(explain(error)));
    }

    pub(super) fn end(self, outcome: Result<()>) {
        if self.done.send(outcome).is_err() {
            tracing::debug!("backup.answer: the client has disconnected");
        }
    }
}
