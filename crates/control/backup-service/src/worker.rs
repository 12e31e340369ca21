//! The thread that writes the archive: it gives the archiver's tasks their turns, and tells what became of them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use anyhow::Result;
use archive::{ArchiveError, Archiver, Catalog, Limits, Progress, Task, writer_mark};
use control_api::error;
use jiff::Timestamp;
use object_store::{Store, Trouble};
use tokio::sync::watch;
use units::Lsn;

use super::config::Config;
use super::jobs::{Job, Stage};
use super::nodes::Nodes;
use super::protocol::Request;
use super::shared_disk::Retention;
use super::{explain, left_repository, metrics, report};
use cluster_records::layout::Layout;
use control_api::backups::{DeferredCleanup, Failure, Report};
use control_api::time::Time;

/// Log that begins an increment before its time.
pub const INCREMENT_LOG_BYTES: u64 = 64 << 20;
/// Before a task that waits for another one goes on.
const WAITING_PAUSE: Duration = Duration::from_millis(100);
/// Between two looks at the writer's state and the keys.
pub(super) const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// The same while the cluster is paused, and no log accumulates.
pub(super) const PAUSED_INTERVAL: Duration = Duration::from_secs(5);
/// Before an increment that failed goes on, and before a long upload does.
const INCREMENT_RETRY_PAUSE: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_secs(30);
/// Between two looks at a scan that a client waits for.
const SCAN_POLL: Duration = Duration::from_millis(5);
/// A routine integrity check runs once in this many upload intervals, and at least hourly.
const INTERVALS_PER_CHECK: u32 = 20;
const CHECK_PAUSE_MAX: Duration = Duration::from_secs(3600);
/// The pause after a routine check is at least this many times its duration.
const CHECK_PAUSE_FACTOR: u32 = 10;
/// How often it looks whether restores still need the old objects.
const SPARING_PAUSE: Duration = Duration::from_secs(2);
/// Scans that a lease or an error puts off grow rarer up to this: each asks the store, and either may stay for days.
const SCAN_PAUSE_MAX: Duration = Duration::from_secs(60);
const TASKS: [Task; 6] = [
    Task::Increment,
    Task::Verify,
    Task::Consolidate,
    Task::Reencrypt,
    Task::Sweep,
    Task::Check,
];

/// What the worker tells.
#[derive(Default)]
pub(super) struct Told {
    pub(super) report: Report,
    /// Where the last increment ends.
    end: Option<Lsn>,
    /// The store, once it has this process's mark.
    pub(super) marked: Option<Arc<dyn Store>>,
}

impl Told {
    /// How much of the log up to `durable` the store lacks.
    pub(super) fn lag_bytes(&self, durable: Option<Lsn>) -> Option<u64> {
        Some(durable?.raw().saturating_sub(self.end?.raw()))
    }
}

/// What the writer has reported last.
#[derive(Clone, Copy, Default)]
pub(super) struct WriterState {
    /// Up to where its log is durable.
    pub(super) durable: Option<Lsn>,
    pub(super) is_paused: bool,
}

/// The archiver, and when each of its tasks has its next turn.
pub(super) struct Worker {
    layout: Layout,
    archiver: Archiver,
    store: Arc<dyn Store>,
    nodes: Nodes,
    every: Duration,
    retention: Retention,
    due: BTreeMap<Task, Instant>,
    /// When the increment began that has not ended.
    increment_began: Option<Instant>,
    /// Since when a lease or an error postpones a task.
    postponed_since: BTreeMap<Task, Instant>,
    check_began: Option<Instant>,
    jobs: Vec<Job>,
    troubles: BTreeMap<Task, Failure>,
    /// Why the newest state cannot be restored.
    unrestorable: Option<Failure>,
    /// The revision of the catalog that was published last.
    published: u64,
    /// When the repository's mark has to be renewed, in microseconds since 1970.
    mark_due_us: u64,
    tell: watch::Sender<Told>,
}

impl Worker {
    /// Works until nobody can ask any more.
    pub(super) fn run(
        layout: &Layout,
        config: Config,
        queue: Receiver<Job>,
        tell: watch::Sender<Told>,
        writer: watch::Receiver<WriterState>,
    ) -> Result<()> {
        let (settings, nodes) = (&config.settings, Nodes::new(layout, &config.settings)?);
        if config.is_of_original {
            return refuse_all(&nodes, queue, &tell);
        }
        let mut worker = Worker {
            layout: layout.clone(),
            archiver: Archiver::new(
                settings.keep_seconds.saturating_mul(1_000_000),
                Limits::for_interval(settings.every_seconds * 1_000_000),
            ),
            store: (settings.location.open(&settings.access))
                .map_err(|error| explain(error.into()))?
                .into(),
            nodes,
            every: Duration::from_secs(settings.every_seconds),
            retention: Retention::new(layout, settings),
            due: [(Task::Increment, Instant::now())].into(),
            increment_began: None,
            postponed_since: BTreeMap::new(),
            check_began: None,
            jobs: Vec::new(),
            troubles: BTreeMap::new(),
            unrestorable: None,
            published: 0,
            mark_due_us: 0,
            tell,
        };
        tracing::info!(url = %settings.location, "backup.start");
        loop {
            let next = worker
                .due
                .values()
                .min()
                .map(|at| at.saturating_duration_since(Instant::now()));
            let longest = if writer.borrow().is_paused {
                PAUSED_INTERVAL
            } else {
                LOOK_INTERVAL
            };
            match queue.recv_timeout(next.unwrap_or(longest).min(longest)) {
                Ok(job) => worker.jobs.push(job),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return Ok(()),
            }
            let is_behind = Some(INCREMENT_LOG_BYTES) <= worker.tell.borrow().lag_bytes(writer.borrow().durable);
            worker.schedule(is_behind);
            for task in TASKS {
                if worker.due.get(&task).is_some_and(|at| *at <= Instant::now()) {
                    worker.take_turn(task);
                }
            }
        }
    }

    /// Starts the tasks that cannot wait for their regular time.
    fn schedule(&mut self, is_behind: bool) {
        let now = Instant::now();
        if self.increment_began.is_none() && (is_behind || self.job_in(Stage::Queued).is_some()) {
            self.due.insert(Task::Increment, now);
        }
        if self.nodes.take_key_change() {
            self.postponed_since.remove(&Task::Reencrypt);
            self.due.insert(Task::Reencrypt, now);
        }
        if self.archiver.wants_check() && !self.postponed_since.contains_key(&Task::Check) {
            self.due.insert(Task::Check, now);
        }
        if let (None, Some(index)) = (self.job_in(Stage::Checking), self.job_in(Stage::Uploaded))
            && let Some(scope) = self.jobs[index].scope()
        {
            self.jobs[index].enter(Stage::Checking);
            self.archiver.request_verification(scope);
            self.due.insert(Task::Verify, now);
        }
    }

    fn is_reencrypting(&self) -> bool {
        self.archiver
            .encryption_progress()
            .is_some_and(|progress| 0 < progress.pending_bytes)
    }

    fn job_in(&self, stage: Stage) -> Option<usize> {
        self.jobs.iter().position(|job| job.stage == stage)
    }

    fn take_turn(&mut self, task: Task) {
        match task {
            Task::Sweep if self.nodes.is_restored_from() => {
                self.note_sparing(Some(report::deferred_for_restore(&self.nodes.silent())));
                self.due.insert(task, Instant::now() + SPARING_PAUSE);
                return;
            }
            // Each checkpoint would make the check that a client waits for begin again.
            Task::Reencrypt if self.job_in(Stage::Checking).is_some() => {
                self.due.insert(task, Instant::now() + WAITING_PAUSE);
                return;
            }
            Task::Increment if self.increment_began.is_none() => {
                self.increment_began = Some(Instant::now());
                let repository_bytes = self.tell.borrow().report.bytes;
                self.archiver.set_keep_us(self.retention.next_us(repository_bytes));
                for job in self.jobs.iter_mut().filter(|job| job.stage == Stage::Queued) {
                    job.enter(Stage::Uploading);
                    self.archiver.want_manifest();
                }
            }
            Task::Check if self.check_began.is_none() => self.check_began = Some(Instant::now()),
            _ => {}
        }
        let revision = self.archiver.revision();
        let mut stepped = self.archiver.step(task, &*self.store, &mut self.nodes);
        if task == Task::Increment && stepped.is_ok() {
            stepped = self.renew_mark().and(stepped);
        }
        if task == Task::Increment {
            let is_full = matches!(&stepped, Err(ArchiveError::Store(error)) if error.trouble == Trouble::Full);
            self.nodes.note_store(is_full);
        }
        for scan in self.archiver.take_scans() {
            let store = self.store.clone();
            std::thread::spawn(move || scan.run(&*store));
        }
        // A task that only waits has not recovered yet.
        if stepped != Ok(Progress::Waits) {
            self.note(task, stepped.as_ref().err());
        }
        self.publish();
        match task {
            Task::Sweep => self.note_sparing(self.archiver.leased().map(report::deferred_for_lease)),
            Task::Reencrypt
                if self.is_reencrypting()
                    && (revision != self.archiver.revision() || stepped == Ok(Progress::Done)) =>
            {
                self.due.entry(Task::Sweep).or_insert_with(Instant::now);
            }
            // What the check has found to be lost is uploaded again at once.
            Task::Check | Task::Verify if revision != self.archiver.revision() => {
                self.due.insert(Task::Increment, Instant::now());
            }
            _ => {}
        }
        let pause = match stepped {
            Ok(Progress::GoesOn) => Some(Duration::ZERO),
            Ok(Progress::Waits) => Some(if task == Task::Verify { SCAN_POLL } else { WAITING_PAUSE }),
            // No increment need come when the lease ends.
            Ok(Progress::Done) if task == Task::Sweep && self.archiver.leased().is_some() => Some(self.postpone(task)),
            Ok(Progress::Done) if task == Task::Reencrypt && self.is_reencrypting() => Some(self.postpone(task)),
            Ok(Progress::Done) => self.finish(task),
            Err(error) => self.fail(task, &error),
        };
        match pause {
            Some(pause) => self.due.insert(task, Instant::now() + pause),
            None => self.due.remove(&task),
        };
    }

    /// It follows a successful step, so the repository is this cluster's.
    fn renew_mark(&mut self) -> Result<(), ArchiveError> {
        let now_us = Timestamp::now().as_microsecond().unsigned_abs();
        if self.mark_due_us <= now_us {
            self.mark_due_us = writer_mark::renew(&*self.store, now_us)?;
            self.tell.send_modify(|told| told.marked = Some(self.store.clone()));
        }
        Ok(())
    }

    /// Returns the pause before the task's next turn, if it needs one.
    fn finish(&mut self, task: Task) -> Option<Duration> {
        self.postponed_since.remove(&task);
        let elapsed = |began: &mut Option<Instant>| began.take().map_or(Duration::ZERO, |began| began.elapsed());
        match task {
            Task::Increment => {
                self.due.entry(Task::Consolidate).or_insert_with(Instant::now);
                self.due.entry(Task::Sweep).or_insert_with(Instant::now);
                if self.is_reencrypting() {
                    self.due.entry(Task::Reencrypt).or_insert_with(Instant::now);
                }
                left_repository::expire(&self.layout, &self.archiver);
                self.advance_uploaded_jobs();
                Some(self.every.saturating_sub(elapsed(&mut self.increment_began)))
            }
            Task::Check => {
                let regular = (self.every * INTERVALS_PER_CHECK).min(CHECK_PAUSE_MAX);
                Some(regular.max(elapsed(&mut self.check_began) * CHECK_PAUSE_FACTOR))
            }
            Task::Verify => {
                self.advance_checked_job();
                None
            }
            Task::Consolidate | Task::Sweep | Task::Reencrypt => None,
        }
    }

    /// Returns the pause before the task is retried, if it is.
    fn fail(&mut self, task: Task, error: &ArchiveError) -> Option<Duration> {
        let stages: &[Stage] = match task {
            Task::Increment => &[Stage::Queued, Stage::Uploading],
            Task::Verify => &[Stage::Checking],
            Task::Consolidate => return Some(RETRY_PAUSE),
            Task::Sweep | Task::Reencrypt => return Some(self.postpone(task)),
            Task::Check => {
                self.check_began = None;
                return Some(self.postpone(task));
            }
        };
        let overdue = self
            .jobs
            .extract_if(.., |job| stages.contains(&job.stage) && job.is_overdue());
        overdue.for_each(|job| job.fail(error.clone()));
        (task == Task::Increment || self.job_in(Stage::Checking).is_some()).then_some(INCREMENT_RETRY_PAUSE)
    }

    fn postpone(&mut self, task: Task) -> Duration {
        let waited = self.postponed_since.entry(task).or_insert_with(Instant::now).elapsed();
        (waited / 4).clamp(SPARING_PAUSE, SCAN_PAUSE_MAX)
    }

    /// The log has each reason once.
    fn note_sparing(&self, sparing: Option<DeferredCleanup>) {
        self.tell.send_modify(|Told { report, .. }| {
            if let Some(DeferredCleanup { why, .. }) = sparing.as_ref().filter(|_| sparing != report.sparing) {
                tracing::info!("backup.sweep: expired objects are kept: {why}");
            }
            report.sparing = sparing;
            report::update_encryption(report, self.archiver.encryption_progress());
        });
    }

    /// The number of the newest increment, if it can be restored.
    fn restorable_increment(&self) -> Option<u64> {
        let last = self.archiver.catalog()?.last()?;
        self.unrestorable.is_none().then_some(last.number)
    }

    fn advance_uploaded_jobs(&mut self) {
        let increment = self.restorable_increment();
        while let Some(index) = self.job_in(Stage::Uploading) {
            self.jobs[index].increment = increment;
            match self.jobs[index].scope() {
                Some(_) => self.jobs[index].enter(Stage::Uploaded),
                None => self.complete_job(index),
            }
        }
    }

    /// If the check has found the job's upload to be unusable, the job waits for the replacement.
    fn advance_checked_job(&mut self) {
        let Some(index) = self.job_in(Stage::Checking) else {
            return;
        };
        if self.jobs[index].increment <= self.restorable_increment() {
            self.complete_job(index);
        } else if self.jobs[index].may_upload_again() {
            self.jobs[index].enter(Stage::Queued);
        } else {
            let loss = self.archiver.catalog().map_or(ArchiveError::Empty, Catalog::first_loss);
            self.jobs.remove(index).fail(loss);
        }
    }

    fn complete_job(&mut self, index: usize) {
        let (job, store) = (self.jobs.remove(index), &*self.store);
        let done = match &job.request {
            Request::CreateSnapshot(name) => self.archiver.create_snapshot(name, store, &mut self.nodes).map(drop),
            Request::RemoveSnapshot(name) => self.archiver.remove_snapshot(name, store, &mut self.nodes),
            Request::Report | Request::Upload | Request::UploadAndCheck | Request::Recheck(_) => Ok(()),
        };
        self.publish();
        job.end(done.map_err(explain));
    }

    /// The log has each trouble once, however often a step meets it.
    fn note(&mut self, task: Task, error: Option<&ArchiveError>) {
        let name = match task {
            Task::Increment => "upload",
            Task::Consolidate => "consolidation or new base backup",
            Task::Sweep => "removal of old objects",
            Task::Check => "integrity check",
            Task::Reencrypt => "re-encryption",
            // The client that waits for it gets the error.
            Task::Verify => return,
        };
        match (error, self.troubles.remove(&task)) {
            (Some(error), before) => {
                metrics::FAILURES.increment();
                if before.as_ref().is_none_or(|before| before.hint != error.hint()) {
                    tracing::warn!(task = name, %error, "backup.fail");
                }
                let trouble = Failure {
                    task: name.to_owned(),
                    since: before.map_or(Time(Timestamp::now()), |before| before.since),
                    error: error.to_string(),
                    hint: error.hint().to_owned(),
                };
                self.troubles.insert(task, trouble);
            }
            (None, Some(_)) => tracing::info!(task = name, "backup.recover"),
            (None, None) => {}
        }
    }

    fn publish(&mut self) {
        let catalog = self.archiver.catalog();
        let number = catalog.map(|catalog| catalog.manifest.number);
        let is_new = self.published != self.archiver.revision();
        self.published = self.archiver.revision();
        self.tell.send_modify(|Told { report, end, .. }| {
            if is_new {
                let before = self.unrestorable.take();
                self.unrestorable = catalog.and_then(|catalog| report::trouble(catalog, before));
                catalog.inspect(|catalog| report::update_losses(report, catalog));
                let spans = catalog.iter().flat_map(|catalog| catalog.spans());
                report.spans = spans.map(report::span).collect();
                report.bytes = catalog.map_or(0, |catalog| catalog.bytes());
                report.snapshots = catalog.map_or(0, |catalog| catalog.manifest.snapshots.len());
                *end = catalog.and_then(|catalog| Some(catalog.last()?.through.position.lsn));
            }
            // Earlier increments may have later times, of a clock that was set back since: those are still to come.
            if let Some((last, increment)) = report.spans.last_mut().zip(catalog.and_then(Catalog::last))
                && self.unrestorable.is_none()
            {
                last.until = Time::of_micros(increment.until_us.max(self.archiver.quiet_us()));
            }
            report.is_read = Some(0) < number;
            report.base_bytes = self.archiver.base_bytes();
            report.omitted_files.clone_from(&self.nodes.omitted_files);
            report.checked_at = self.archiver.checked_us().map(Time::of_micros);
            report.troubles = self.troubles.values().chain(&self.unrestorable).cloned().collect();
            report::update_encryption(report, self.archiver.encryption_progress());
        });
    }
}

/// In a copy of a directory the store is never opened, and the writer keeps nothing for it.
fn refuse_all(nodes: &Nodes, queue: Receiver<Job>, tell: &watch::Sender<Told>) -> Result<()> {
    let error =
        "this directory is a copy, or was moved to another file system: the backup repository belongs to the original";
    let hint = "`borealis backup to URL` with another URL gives it its own repository, and `borealis backup off` stops the attempts";
    tracing::warn!("backup.refuse: {error}");
    tell.send_modify(|told| {
        told.report.troubles = vec![Failure {
            task: "upload".to_owned(),
            since: Time(Timestamp::now()),
            error: error.to_owned(),
            hint: hint.to_owned(),
        }];
    });
    while let Err(error) = nodes.release() {
        tracing::debug!("backup.release: {error:#}");
        std::thread::sleep(INCREMENT_RETRY_PAUSE);
    }
    queue
        .iter()
        .for_each(|job| job.end(Err(error!(InvalidState, "{error}"; "{hint}").into())));
    Ok(())
}
