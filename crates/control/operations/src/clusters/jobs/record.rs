//! A job's record in the metadata store, and its ownership.

use anyhow::{Context, Result};
use cluster_records::identity::new_id;
use cluster_records::layout::Layout;
use cluster_records::{events, records};
use control_api::clusters::{Event, Job, JobProgress, JobState, JobStep};
use control_api::time::Time;
use control_api::{Error, error, fail, word};
use jiff::SignedDuration;
use metadata_store::{Connection, Store, Transaction};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::Task;
use super::owner::Owner;

const ALL: &str = "jobs/";
const RUNNING: &str = "jobs/running/";
const ENDED: &str = "jobs/ended/";
/// How long ended jobs and idempotency keys are kept.
pub(crate) const RETENTION: SignedDuration = SignedDuration::from_hours(24);

#[derive(Clone, Serialize, Deserialize)]
struct Record {
    job: Job,
    owner: Owner,
    idempotency_key: Option<String>,
    /// It is dropped when the job ends, because a restore's holds credentials.
    task: Option<Task>,
    result: Value,
}

/// A job that this process owns.
pub struct OwnedJob {
    pub(super) home: Layout,
    store: Connection,
    record: Record,
    task: Task,
    is_running: bool,
}

/// What has become of a job.
pub(super) enum Found {
    Ended(Result<Value, Error>),
    /// Its owner had died, and this process owns it now.
    Claimed(Box<OwnedJob>),
    /// A living process carries it out.
    Owned,
}

/// The outcome of a job, once it has ended.
type Ending = Option<Result<Value, Error>>;

impl Record {
    fn event(&self, kind: &str, what: &str) -> Event {
        let Job { id, cluster, .. } = &self.job;
        Event::now(cluster, kind, format!("{} job {id} {what}", word(&self.job.kind)))
    }

    fn outcome(self) -> Result<Value, Error> {
        self.job.error.map_or(Ok(self.result), Err)
    }

    /// Writes it, if the running job's record is still at this revision.
    fn transaction(&self, revision: u64, event: Option<Event>) -> Result<Transaction> {
        let (running, text) = (format!("{RUNNING}{}", self.job.id), serde_json::to_string(self)?);
        let mut transaction = Transaction::default();
        transaction.expect.push((running.clone(), revision));
        if self.job.state == JobState::Running {
            transaction.put.push((running, text));
        } else {
            transaction.delete.push(running);
            transaction.put.push((format!("{ENDED}{}", self.job.id), text));
        }
        event
            .iter()
            .try_for_each(|event| events::add(&mut transaction, event))?;
        Ok(transaction)
    }
}

impl OwnedJob {
    pub(super) fn create(home: &Layout, task: Task, idempotency_key: Option<&str>) -> Result<OwnedJob> {
        let (kind, cluster, step) = task.outline();
        let job = Job {
            id: new_id()?,
            kind,
            cluster: cluster.to_owned(),
            state: JobState::Running,
            step,
            progress: None,
            resumptions_count: 0,
            started_at: Time::now(),
            ended_at: None,
            error: None,
        };
        let record = Record {
            job,
            owner: Owner::this_process(home)?,
            idempotency_key: idempotency_key.map(str::to_owned),
            task: Some(task),
            result: Value::Null,
        };
        let (store, event) = (home.store()?, record.event("job-started", "has started"));
        records::commit(&store, &record.transaction(0, Some(event))?)?;
        OwnedJob::of(home, store, record)
    }

    fn of(home: &Layout, store: Connection, record: Record) -> Result<OwnedJob> {
        Ok(OwnedJob {
            home: home.clone(),
            store,
            task: record.task.clone().context("a running job has no task")?,
            record,
            is_running: true,
        })
    }

    pub(in crate::clusters) fn job(&self) -> &Job {
        &self.record.job
    }

    pub(super) fn task(&self) -> Task {
        self.task.clone()
    }

    /// Whether it has neither ended nor passed to another owner.
    pub(super) fn is_running(&self) -> bool {
        self.is_running
    }

    pub(super) fn advance(&mut self, step: JobStep) -> Result<Ending> {
        self.change(None, |record| record.job.step = step)
    }

    pub(super) fn roll_back(&mut self, error: Error) -> Result<Ending> {
        self.change(None, |record| {
            (record.job.step, record.job.error) = (JobStep::RollingBack, Some(error))
        })
    }

    pub(in crate::clusters) fn record_progress(&mut self, progress: JobProgress) -> Result<()> {
        self.change(None, |record| record.job.progress = Some(progress))
            .map(drop)
    }

    pub(super) fn end(&mut self, outcome: Result<Value, Error>) -> Result<Ending> {
        let event = match &outcome {
            Ok(_) => self.record.event("job-succeeded", "has succeeded"),
            Err(error) => self
                .record
                .event("job-failed", &format!("has failed: {}", error.message)),
        };
        self.change(Some(event), |record| {
            (record.task, record.job.ended_at) = (None, Some(Time::now()));
            match outcome {
                Ok(result) => (record.job.state, record.result) = (JobState::Succeeded, result),
                Err(error) => (record.job.state, record.job.error) = (JobState::Failed, Some(error)),
            }
        })
    }

    /// The record is read first, because the outcome of the last commit may be unknown.
    fn change(&mut self, event: Option<Event>, change: impl FnOnce(&mut Record)) -> Result<Ending> {
        let id = self.record.job.id.clone();
        let Some((stored, revision)) = records::get::<Record>(&self.store, &format!("{RUNNING}{id}"))? else {
            let outcome = outcome_of(&self.store, &id)?;
            self.is_running = false;
            return Ok(Some(outcome));
        };
        if stored.owner != self.record.owner {
            self.is_running = false;
            fail!(Busy, "another process has taken job {id} over"; "`borealis jobs` shows it");
        }
        let mut record = self.record.clone();
        change(&mut record);
        records::commit(&self.store, &record.transaction(revision, event)?)?;
        (self.is_running, self.record) = (record.job.state == JobState::Running, record);
        Ok((!self.is_running).then(|| self.record.clone().outcome()))
    }
}

/// Looks a job up, and claims it if its owner has died.
pub(super) fn find(home: &Layout, id: &str, is_lost: &dyn Fn(&str) -> bool) -> Result<Found> {
    let store = home.store()?;
    let Some((mut record, revision)) = records::get::<Record>(&store, &format!("{RUNNING}{id}"))? else {
        return outcome_of(&store, id).map(Found::Ended);
    };
    if !record.owner.is_gone(home, is_lost)? {
        return Ok(Found::Owned);
    }
    record.owner = Owner::this_process(home)?;
    record.job.resumptions_count += 1;
    let event = record.event(
        "job-resumed",
        &format!("is resumed at the step {}", word(&record.job.step)),
    );
    let transaction = record.transaction(revision, Some(event))?;
    // If the outcome is unknown, this process may be the owner, and then nobody else resumes the job. Its next change finds out.
    Ok(match records::try_commit(&store, &transaction) {
        Ok(None) => Found::Owned,
        Ok(Some(_)) => Found::Claimed(Box::new(OwnedJob::of(home, store, record)?)),
        Err(error) => {
            tracing::warn!(job = id, "job.claim: {error:#}");
            Found::Claimed(Box::new(OwnedJob::of(home, store, record)?))
        }
    })
}

fn outcome_of(store: &dyn Store, id: &str) -> Result<Result<Value, Error>> {
    let ended = records::get::<Record>(store, &format!("{ENDED}{id}"))?;
    let (record, _) = ended.context(error!(NotFound, "there is no job {id}"))?;
    Ok(record.outcome())
}

fn read(store: &dyn Store, prefix: &str) -> Result<Vec<Record>> {
    records::read(store, prefix)?.iter().map(records::parse).collect()
}

pub(super) fn running_ids(home: &Layout) -> Result<Vec<String>> {
    Ok(read(&home.store()?.recent(), RUNNING)?
        .into_iter()
        .map(|record| record.job.id)
        .collect())
}

/// All jobs, oldest first.
pub(crate) fn list(store: &dyn Store) -> Result<Vec<Job>> {
    let records = read(store, ALL)?;
    let mut jobs = Vec::from_iter(records.into_iter().map(|record| record.job));
    jobs.sort_by(|one, other| one.id.cmp(&other.id));
    Ok(jobs)
}

/// The job that was submitted with this idempotency key since that was recorded.
pub(crate) fn of_key(store: &dyn Store, key: &str, since: Time) -> Result<Option<String>> {
    let is_meant = |record: &Record| record.idempotency_key.as_deref() == Some(key) && since <= record.job.started_at;
    Ok(read(store, ALL)?.into_iter().find(is_meant).map(|record| record.job.id))
}

/// Deletes the jobs that ended more than [`RETENTION`] ago.
pub(crate) fn expire(store: &dyn Store, now: Time) -> Result<()> {
    let is_expired = |record: &Record| record.job.ended_at.is_some_and(|at| at.0 < now.0 - RETENTION);
    let expired = read(store, ENDED)?.into_iter().filter(is_expired);
    records::delete(
        store,
        &Vec::from_iter(expired.map(|record| format!("{ENDED}{}", record.job.id))),
    )
}
