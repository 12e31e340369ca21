//! The thread that writes the archive: it gives the archiver's tasks their turns, and tells what became of them.

use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use archive::{ArchiveError, Archiver, Catalog, Leased, Progress, Task};
use jiff::Timestamp;
use object_store::Store;
use tokio::sync::{oneshot, watch};
use units::Lsn;

use super::config::Config;
use super::nodes::Nodes;
use super::{explain, metrics};
use crate::layout::Layout;
use crate::surface::backup::{Question, Report, Sparing, Time, Trouble};

/// Log that begins a round before its time.
pub const ROUND_LOG_BYTES: u64 = 64 << 20;
/// Between two looks at whether something is due.
const IDLE_PAUSE: Duration = Duration::from_millis(100);
/// Before a round that failed goes on, and before a long upload does.
const ROUND_RETRY_PAUSE: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_secs(30);
/// For how long rounds may fail before a person who waits for one hears of it: a writer may be starting.
const JOB_PATIENCE: Duration = Duration::from_secs(5);
/// How often it looks whether restores still need the old objects.
const SPARING_PAUSE: Duration = Duration::from_secs(2);
/// Sweeps that a lease or an error puts off grow rarer up to this: each asks the store, and either may stay for days.
const SWEEP_PAUSE_MAX: Duration = Duration::from_secs(60);
const TASKS: [Task; 3] = [Task::Round, Task::Beside, Task::Sweep];

/// A question that takes work.
pub(super) struct Job {
    question: Question,
    asked_at: Instant,
    /// A round has begun since.
    is_served: bool,
    done: oneshot::Sender<Result<()>>,
}

impl Job {
    /// With where its outcome arrives.
    pub(super) fn new(question: Question) -> (Job, oneshot::Receiver<Result<()>>) {
        let (done, outcome) = oneshot::channel();
        let job = Job {
            question,
            asked_at: Instant::now(),
            is_served: false,
            done,
        };
        (job, outcome)
    }

    fn end(self, outcome: Result<()>) {
        if self.done.send(outcome).is_err() {
            tracing::debug!(question = ?self.question, "backup.answer: nobody waits any more");
        }
    }
}

/// What the worker tells.
#[derive(Default)]
pub(super) struct Told {
    pub(super) report: Report,
    /// Where the last round ends.
    end: Option<Lsn>,
}

impl Told {
    /// How much of the log up to `durable` the store lacks.
    pub(super) fn lag_bytes(&self, durable: Option<Lsn>) -> Option<u64> {
        Some(durable?.raw().saturating_sub(self.end?.raw()))
    }
}

/// The archiver, and when each of its tasks has its next turn.
pub(super) struct Worker {
    archiver: Archiver,
    store: Box<dyn Store>,
    nodes: Nodes,
    every: Duration,
    due: BTreeMap<Task, Instant>,
    /// When the round began that has not ended.
    round_began: Option<Instant>,
    /// Since when a lease or an error puts the sweep off.
    put_off_since: Option<Instant>,
    jobs: Vec<Job>,
    troubles: BTreeMap<Task, Trouble>,
    /// The number of the list that was told of last.
    told_list: Option<u64>,
    tell: watch::Sender<Told>,
}

impl Worker {
    /// Works until nobody can ask any more.
    pub(super) fn run(
        layout: &Layout,
        config: Config,
        queue: Receiver<Job>,
        tell: watch::Sender<Told>,
        durable: watch::Receiver<Option<Lsn>>,
    ) -> Result<()> {
        let (settings, nodes) = (&config.settings, Nodes::new(layout, &config.settings)?);
        if config.is_of_original {
            return refuse_all(&nodes, queue, &tell);
        }
        let mut worker = Worker {
            archiver: Archiver::new(settings.keep_seconds.saturating_mul(1_000_000)),
            store: (settings.location.open(&settings.access)).map_err(|error| explain(error.into()))?,
            nodes,
            every: Duration::from_secs(settings.every_seconds),
            due: [(Task::Round, Instant::now())].into(),
            round_began: None,
            put_off_since: None,
            jobs: Vec::new(),
            troubles: BTreeMap::new(),
            told_list: None,
            tell,
        };
        tracing::info!(url = %settings.location, "backup.start");
        loop {
            let next = worker
                .due
                .values()
                .min()
                .map(|at| at.saturating_duration_since(Instant::now()));
            match queue.recv_timeout(next.unwrap_or(IDLE_PAUSE).min(IDLE_PAUSE)) {
                Ok(job) => worker.jobs.push(job),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return Ok(()),
            }
            let is_behind = Some(ROUND_LOG_BYTES) <= worker.tell.borrow().lag_bytes(*durable.borrow());
            if worker.round_began.is_none() && (is_behind || !worker.jobs.is_empty()) {
                worker.due.insert(Task::Round, Instant::now());
            }
            for task in TASKS {
                if worker.due.get(&task).is_some_and(|at| *at <= Instant::now()) {
                    worker.take_turn(task);
                }
            }
        }
    }

    fn take_turn(&mut self, task: Task) {
        if task == Task::Sweep && self.nodes.is_restored_from() {
            self.note_sparing(Some(for_own_restore(&self.nodes.silent())));
            self.due.insert(task, Instant::now() + SPARING_PAUSE);
            return;
        }
        if task == Task::Round && self.round_began.is_none() {
            self.round_began = Some(Instant::now());
            for job in &mut self.jobs {
                job.is_served = true;
                self.archiver.want_list();
            }
        }
        let stepped = self.archiver.step(task, &*self.store, &mut self.nodes);
        self.note(task, stepped.as_ref().err());
        if task == Task::Sweep {
            self.note_sparing(self.archiver.leased().map(for_lease));
            let is_put_off = stepped.is_err() || self.archiver.leased().is_some();
            self.put_off_since = self.put_off_since.filter(|_| is_put_off);
        }
        let now = Instant::now();
        match (stepped, task) {
            (Ok(Progress::GoesOn), _) => drop(self.due.insert(task, now)),
            (Ok(Progress::Done), Task::Round) => {
                self.due
                    .insert(task, self.round_began.take().unwrap_or(now) + self.every);
                self.due.entry(Task::Beside).or_insert(now);
                self.due.entry(Task::Sweep).or_insert(now);
                self.end_served_jobs();
            }
            // No round need come when the lease goes.
            (Ok(Progress::Done), Task::Sweep) if self.archiver.leased().is_some() => self.put_sweep_off(now),
            (Ok(Progress::Done), _) => drop(self.due.remove(&task)),
            (Err(error), Task::Round) => {
                self.due.insert(task, now + ROUND_RETRY_PAUSE);
                let hopeless = self.jobs.extract_if(.., |job| JOB_PATIENCE <= job.asked_at.elapsed());
                hopeless.for_each(|job| job.end(Err(explain(error.clone()))));
            }
            (Err(_), Task::Sweep) => self.put_sweep_off(now),
            (Err(_), Task::Beside) => drop(self.due.insert(task, now + RETRY_PAUSE)),
        }
    }

    fn put_sweep_off(&mut self, now: Instant) {
        let waited = now - *self.put_off_since.get_or_insert(now);
        let pause = (waited / 4).clamp(SPARING_PAUSE, SWEEP_PAUSE_MAX);
        self.due.insert(Task::Sweep, now + pause);
    }

    /// The log has each reason once.
    fn note_sparing(&self, sparing: Option<Sparing>) {
        self.tell.send_modify(|Told { report, .. }| {
            if let Some(Sparing { why, .. }) = sparing.as_ref().filter(|_| sparing != report.sparing) {
                tracing::info!("backup.sweep: old objects stay: {why}");
            }
            report.sparing = sparing;
        });
    }

    fn end_served_jobs(&mut self) {
        for job in self.jobs.extract_if(.., |job| job.is_served).collect::<Vec<_>>() {
            let Worker {
                archiver, store, nodes, ..
            } = self;
            let done = match &job.question {
                Question::CreateSnapshot(name) => archiver.create_snapshot(name, &**store, nodes).map(drop),
                Question::RemoveSnapshot(name) => archiver.remove_snapshot(name, &**store, nodes),
                Question::Round | Question::Report => Ok(()),
            };
            self.publish();
            job.end(done.map_err(explain));
        }
    }

    /// The log has each trouble once, however often a step meets it.
    fn note(&mut self, task: Task, error: Option<&ArchiveError>) {
        let name = match task {
            Task::Round => "upload",
            Task::Beside => "long upload or new whole copy",
            Task::Sweep => "removal of old objects",
        };
        match (error, self.troubles.remove(&task)) {
            (Some(error), before) => {
                metrics::FAILURES.increment();
                if before.as_ref().is_none_or(|before| before.hint != error.hint()) {
                    tracing::warn!(task = name, %error, "backup.fail");
                }
                let trouble = Trouble {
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
        self.publish();
    }

    fn publish(&mut self) {
        let catalog = self.archiver.catalog();
        let number = catalog.map(|catalog| catalog.list.number);
        let is_new = std::mem::replace(&mut self.told_list, number) != number;
        self.tell.send_modify(|Told { report, end }| {
            if is_new {
                let spans = catalog.iter().flat_map(|catalog| catalog.spans());
                report.spans = spans.map(Into::into).collect();
                report.bytes = catalog.map_or(0, |catalog| catalog.bytes());
                report.snapshots = catalog.map_or(0, |catalog| catalog.list.snapshots.len());
                *end = catalog.and_then(|catalog| Some(catalog.last()?.through.position.lsn));
            }
            // Earlier rounds may have later times, of a clock that was set back since: those are still to come.
            if let Some((last, round)) = report.spans.last_mut().zip(catalog.and_then(Catalog::last)) {
                last.until = Time::of_micros(round.until_us.max(self.archiver.quiet_us()));
            }
            report.is_read = Some(0) < number;
            report.base_bytes = self.archiver.base_bytes();
            report.troubles = self.troubles.values().cloned().collect();
        });
    }
}

/// A restore in this directory is over only when every storage node has said so, the `silent` ones too.
fn for_own_restore(silent: &[String]) -> Sparing {
    let (why, hint) = match silent.join(", ") {
        names if names.is_empty() => (
            "a restore in this directory still reads from the store".to_owned(),
            "`borealis status --cluster NAME` shows how far it is, `borealis cluster list` whether one is unfinished",
        ),
        names => (
            format!("a restore in this directory may still need them, and there is no answer from {names}"),
            "`borealis start NODE` starts it; if it is lost, `borealis storage replace NODE`, then `storage remove NODE`",
        ),
    };
    let hint = hint.to_owned();
    Sparing { why, hint }
}

fn for_lease(Leased { name, until_us }: &Leased) -> Sparing {
    let until = Time::of_micros(*until_us).0.strftime("%F %R UTC");
    Sparing {
        why: format!("a restore has a lease on them, until {until} unless it is renewed"),
        hint: format!(
            "it gives the lease up when it has everything; if its directory is gone, delete {name} in the store"
        ),
    }
}

/// In a copy of a directory the store is never opened, and the writer keeps nothing for it.
fn refuse_all(nodes: &Nodes, queue: Receiver<Job>, tell: &watch::Sender<Told>) -> Result<()> {
    let error = "this directory is a copy, or was moved to another file system: the archive is its original's";
    let hint = "`borealis backup to URL` with another URL gives it one of its own, `borealis backup off` ends this";
    tracing::warn!("backup.refuse: {error}");
    tell.send_modify(|told| {
        told.report.troubles = vec![Trouble {
            task: "upload".to_owned(),
            since: Time(Timestamp::now()),
            error: error.to_owned(),
            hint: hint.to_owned(),
        }];
    });
    while let Err(error) = nodes.release() {
        tracing::debug!("backup.release: {error:#}");
        std::thread::sleep(ROUND_RETRY_PAUSE);
    }
    queue
        .iter()
        .for_each(|job| job.end(Err(anyhow!("{error}\nhint:  {hint}"))));
    Ok(())
}
