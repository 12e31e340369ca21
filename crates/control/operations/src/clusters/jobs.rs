//! Jobs: operations whose steps are recorded in the metadata store, so that another process can complete them.
//!
//! The process that submits a job carries it out. If that process dies, the agent claims the job and resumes it at its recorded step.
//!
//! Invariants:
//! - A job has one owner, and only the owner changes its record.
//! - Every step can be repeated, and the next one begins only after it has been recorded.
//! - An error while the agent or the control process was lost fails no job: the step is repeated.

mod owner;
mod record;

use std::time::Duration;

use anyhow::Result;
use cluster_records::crash_points::crash_point;
use cluster_records::layout::Layout;
use control_api::clusters::{JobKind, JobStep};
use control_api::{Error, Notice, Observer, error, fail, word};
use daemon_clients::agent_protocol::{self, AgentRequest};
use daemon_clients::wait::Wait;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use supervision::Process;

use super::backtrack::BacktrackTask;
use super::creation::{Creation, Source};
use super::engine_upgrade::UpgradeTask;
use super::lifecycle::Removal;
use crate::context::{Context, block_on};
pub(crate) use owner::Owner;
use record::Found;
pub use record::OwnedJob;
pub(crate) use record::{RETENTION, expire, list, of_key};

/// How long a job's owner waits for the agent and the control process to return.
const OUTAGE_MAX: Duration = Duration::from_secs(10);
/// A killed process closes its sockets a moment before it counts as dead.
const DEATH_DELAY: Duration = Duration::from_millis(50);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// What a job is to do: all that another process needs in order to resume it.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Task {
    Creation(Box<Creation>),
    Backtrack(BacktrackTask),
    Upgrade(UpgradeTask),
    Removal(Removal),
}

impl Task {
    /// The job's kind, its cluster and its first step.
    fn outline(&self) -> (JobKind, &str, JobStep) {
        match self {
            Task::Creation(creation) => (creation.kind(), &creation.name, JobStep::Registering),
            Task::Backtrack(task) => (JobKind::Backtrack, &task.cluster, JobStep::Requesting),
            Task::Upgrade(task) => (task.kind(), &task.cluster, JobStep::Rehearsing),
            Task::Removal(removal) => (JobKind::Remove, &removal.name, JobStep::Removing),
        }
    }
}

/// Records a job and carries it out. `source` is what a creation has already opened.
pub(super) async fn submit<T: serde::de::DeserializeOwned>(
    context: &Context<'_>,
    task: Task,
    source: Option<Source>,
) -> Result<T> {
    // A job that could not even begin is refused instead of being left to the next start.
    agent_protocol::ask::<Value>(context.home, AgentRequest::List)?;
    if control_plane(context.home).is_none() {
        fail!(Unavailable, "the control process is not running"; "`borealis start control` starts it");
    }
    let mut job = OwnedJob::create(context.home, task, context.idempotency_key)?;
    Ok(serde_json::from_value(drive(context, &mut job, source).await?)?)
}

/// Returns the result of a job that another process has submitted, and completes the job if that process has died.
pub(crate) fn follow(context: &Context<'_>, id: &str) -> Result<Value> {
    let wait = Wait::indefinitely();
    loop {
        match record::find(context.home, id, &|_| false)? {
            Found::Ended(outcome) => return Ok(outcome?),
            Found::Claimed(mut job) => return block_on(drive(context, &mut job, None)),
            Found::Owned => wait.pause(),
        };
    }
}

/// Makes this process the owner of all jobs whose owner has died on this host, or is on a host that `is_lost`.
pub fn claim_interrupted(home: &Layout, is_lost: &dyn Fn(&str) -> bool) -> Result<Vec<OwnedJob>> {
    let mut claimed = Vec::new();
    for id in record::running_ids(home)? {
        if let Found::Claimed(job) = record::find(home, &id, is_lost)? {
            claimed.push(*job);
        }
    }
    Ok(claimed)
}

impl OwnedJob {
    /// Carries the job out to its end, however long that takes. Notices go to this process's log.
    pub fn resume(mut self) {
        let home = self.home.clone();
        let context = Context::unattended(&home, &Log);
        tracing::info!(job = self.job().id, step = word(&self.job().step), "job.resume");
        while let Err(error) = block_on(drive(&context, &mut self, None)) {
            tracing::warn!(job = self.job().id, "job.resume: {error:#}");
            if !self.is_running() {
                return;
            }
            std::thread::sleep(RETRY_PAUSE);
        }
    }

    /// Marks the two instants of a step at which a test may interrupt it.
    fn crash_point(&self, instant: &str) {
        crash_point(&format!("job-{}-{instant}", word(&self.job().step)));
    }
}

async fn drive(context: &Context<'_>, job: &mut OwnedJob, mut source: Option<Source>) -> Result<Value> {
    loop {
        let daemons = control_plane(context.home);
        let is_interrupted = async || {
            tokio::time::sleep(DEATH_DELAY).await;
            daemons.is_none() || daemons != control_plane(context.home)
        };
        job.crash_point("begin");
        let outcome = match job.task() {
            Task::Creation(creation) => creation.attempt(context, job, &mut source).await,
            Task::Backtrack(task) => task.attempt(context, job).await,
            Task::Upgrade(task) => task.attempt(context, job).await,
            Task::Removal(removal) => removal.attempt(context),
        };
        job.crash_point("end");
        let recorded = match outcome {
            Ok(Progress::Next(step)) => job.advance(step),
            Ok(Progress::Done(result)) => job.end(Ok(result)),
            Ok(Progress::Failed(error)) => job.end(Err(error)),
            Err(_) if is_interrupted().await => {
                wait_for_control_plane(context.home, job).await?;
                continue;
            }
            Err(error) => record_failure(job, error.into()),
        };
        match recorded {
            Ok(Some(outcome)) => return Ok(outcome?),
            Ok(None) => {}
            Err(_) if job.is_running() && is_interrupted().await => wait_for_control_plane(context.home, job).await?,
            Err(error) => return Err(error),
        }
    }
}

/// What a step has achieved.
pub(super) enum Progress {
    Next(JobStep),
    Done(Value),
    /// The job has failed, and nothing is left to undo.
    Failed(Error),
}

/// A cluster that has no volume yet is removed again. One that has a volume stays, so that the operator can fix what keeps it from starting.
fn record_failure(job: &mut OwnedJob, error: Error) -> Result<Option<Result<Value, Error>>> {
    match job.job().step {
        JobStep::Registering | JobStep::CreatingVolume => job.roll_back(error),
        JobStep::RollingBack => {
            let hint = format!(
                "`borealis cluster remove {}` removes what is left of it",
                job.job().cluster
            );
            let cause = job.job().error.clone().unwrap_or(error);
            job.end(Err(cause.with_hint(hint)))
        }
        _ => job.end(Err(error)),
    }
}

/// The agent and the control process, if both are alive.
fn control_plane(home: &Layout) -> Option<[Process; 2]> {
    let process = |name| Process::from_file(&home.pid_file(name), home.directory());
    Some([process("agent")?, process("control")?])
}

async fn wait_for_control_plane(home: &Layout, job: &OwnedJob) -> Result<()> {
    let wait = Wait::up_to(OUTAGE_MAX);
    while wait.pause_async().await {
        let answers = || agent_protocol::ask::<Value>(home, AgentRequest::List).is_ok();
        if control_plane(home).is_some() && answers() && home.control().discarded().await.is_ok() {
            return Ok(());
        }
    }
    let error = error!(Unavailable, "job {} is interrupted, because the agent or the control process has ended", job.job().id;
        "it continues after `borealis up`; `borealis jobs` shows it");
    Err(error.into())
}

/// Writes the notices of an unattended job to this process's log.
pub(super) struct Log;

impl Observer for Log {
    fn notify(&self, notice: Notice) {
        match notice {
            Notice::Step(text) | Notice::Note(text) => tracing::info!("job.step: {text}"),
            Notice::Warning(text) => tracing::warn!("job.step: {text}"),
            Notice::Progress { .. } => {}
        }
    }
}
