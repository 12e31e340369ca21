//! Requests that wait for the backup worker. Each waits for an upload, then for an integrity check, as far as it needs them.

use std::time::{Duration, Instant};

use anyhow::Result;
use archive::{ArchiveError, Scope};
use tokio::sync::oneshot;

use super::explain;
use cluster_config::surface::backup::Question;

/// For how long a request may fail before the client is told: a writer may be starting.
const PATIENCE: Duration = Duration::from_secs(5);
/// A request fails once the store has lost this many of its uploads.
const UPLOADS_MAX: u32 = 3;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Stage {
    /// It needs a round that begins after it was received.
    Queued,
    Uploading,
    /// It waits for the checks of earlier requests.
    Uploaded,
    Checking,
}

/// A request that takes work.
pub(super) struct Job {
    pub(super) question: Question,
    pub(super) stage: Stage,
    /// The number of the round that has its commits.
    pub(super) round: Option<u64>,
    stage_began: Instant,
    uploads_count: u32,
    done: oneshot::Sender<Result<()>>,
}

impl Job {
    /// The job, and the channel on which its outcome arrives.
    pub(super) fn new(question: Question) -> (Job, oneshot::Receiver<Result<()>>) {
        let (done, outcome) = oneshot::channel();
        let stage = match question {
            Question::Recheck(_) => Stage::Uploaded,
            _ => Stage::Queued,
        };
        let job = Job {
            question,
            stage,
            round: None,
            stage_began: Instant::now(),
            uploads_count: 0,
            done,
        };
        (job, outcome)
    }

    /// What has to be checked before it succeeds.
    pub(super) fn scope(&self) -> Option<Scope> {
        match &self.question {
            Question::Round => Some(Scope::Sample),
            Question::CreateSnapshot(_) => Some(Scope::Newest),
            Question::Recheck(names) => Some(Scope::Objects(names.clone())),
            Question::Report | Question::Upload | Question::RemoveSnapshot(_) => None,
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
