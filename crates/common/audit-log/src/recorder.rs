//! A daemon's queue of entries, and the thread that writes them. The thread does not wake up while nothing is recorded.

use std::io::{self, ErrorKind};
use std::sync::{Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use crate::config::{LOCK_TIMEOUT, QUEUE_ENTRIES_MAX};
use crate::entry::{Entry, Outcome};
use crate::log::Log;
use crate::state::State;
use crate::throttle::Throttle;

/// The pause after a write, during which the next batch accumulates.
const BATCH_PAUSE: Duration = Duration::from_millis(20);
/// The entries of one write. This bounds how long the lock is held, and how far a file exceeds its size.
const BATCH_ENTRIES_MAX: usize = 256;
/// How long suppressed refusals are counted before they are reported.
const SUMMARY_DELAY: Duration = Duration::from_secs(10);

static RECORDER: OnceLock<Recorder> = OnceLock::new();

struct Recorder {
    log: Log,
    process: String,
    cluster: Option<String>,
    queue: Mutex<Queue>,
    changed: Condvar,
}

struct Queue {
    entries: Vec<Entry>,
    lost_count: u64,
    throttle: Throttle,
    /// When the suppressed refusals are reported, if there are any.
    summary_at: Option<Instant>,
    is_writing: bool,
}

/// Starts this process's writer. Entries get the daemon's name, and `cluster` unless they name another one.
pub fn start(log: Log, process: &str, cluster: Option<&str>) -> io::Result<()> {
    assert!(!is_started(), "a process has one audit log");
    let recorder = RECORDER.get_or_init(|| Recorder {
        log,
        process: process.to_owned(),
        cluster: cluster.map(str::to_owned),
        queue: Mutex::new(Queue {
            entries: Vec::new(),
            lost_count: 0,
            throttle: Throttle::new(Instant::now()),
            summary_at: None,
            is_writing: false,
        }),
        changed: Condvar::new(),
    });
    let thread = std::thread::Builder::new().name("audit-log".to_owned());
    thread.spawn(|| recorder.run()).map(drop)
}

/// Whether this process has called [`start`]. Without that, the functions of this module do nothing.
pub fn is_started() -> bool {
    RECORDER.get().is_some()
}

/// Queues an entry without waiting. If the queue is full, the entry is counted as lost.
pub fn record(entry: Entry) {
    if let Some(recorder) = RECORDER.get() {
        recorder.push(recorder.queue(), entry);
    }
}

/// Queues an entry, and waits while the queue is half full. The other half stays free for callers that cannot wait.
pub fn record_or_wait(entry: Entry) {
    if let Some(recorder) = RECORDER.get() {
        let is_busy = |queue: &mut Queue| QUEUE_ENTRIES_MAX / 2 <= queue.entries.len();
        let queue = recorder.changed.wait_while(recorder.queue(), is_busy);
        recorder.push(queue.unwrap_or_else(PoisonError::into_inner), entry);
    }
}

/// Counts entries that were lost on their way to this process.
pub fn report_lost(count: u64) {
    if let Some(recorder) = RECORDER.get().filter(|_| count != 0) {
        let mut queue = recorder.queue();
        queue.lost_count = queue.lost_count.saturating_add(count);
        recorder.changed.notify_all();
    }
}

/// Waits for a limited time until the queue is written. A daemon calls it before it exits.
pub fn flush() {
    let Some(recorder) = RECORDER.get() else { return };
    let mut queue = recorder.queue();
    queue.summary_at = queue.summary_at.map(|_| Instant::now());
    recorder.changed.notify_all();
    let is_busy = |queue: &mut Queue| queue.is_writing || queue.has_work();
    let waited = recorder.changed.wait_timeout_while(queue, LOCK_TIMEOUT, is_busy);
    if waited.is_ok_and(|(_, wait)| wait.timed_out()) {
        tracing::error!("audit.flush: the last entries of this process may be lost");
    }
}

impl Queue {
    fn has_work(&self) -> bool {
        !self.entries.is_empty() || self.lost_count != 0 || self.summary_at.is_some_and(|at| at <= Instant::now())
    }
}

impl Recorder {
    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn push(&self, mut queue: MutexGuard<'_, Queue>, entry: Entry) {
        if queue.entries.is_empty() {
            self.changed.notify_all();
        }
        if entry.outcome == Outcome::Refused && !queue.throttle.admit(&entry, Instant::now()) {
            queue.summary_at.get_or_insert_with(|| Instant::now() + SUMMARY_DELAY);
        } else if queue.entries.len() < QUEUE_ENTRIES_MAX {
            queue.entries.push(entry);
        } else {
            queue.lost_count = queue.lost_count.saturating_add(1);
        }
    }

    fn run(&self) {
        // These counts stay in memory until the state file has taken them.
        let (mut lost_count, mut suppressed_count) = (0u64, 0);
        let mut is_failing = false;
        loop {
            let mut queue = self.wait_for_work();
            let mut entries = std::mem::take(&mut queue.entries);
            lost_count = lost_count.saturating_add(std::mem::take(&mut queue.lost_count));
            if queue.summary_at.take_if(|at| *at <= Instant::now()).is_some() {
                let summaries = queue.throttle.summarize();
                suppressed_count += summaries.iter().filter_map(|summary| summary.count).sum::<u64>();
                entries.extend(summaries);
            }
            queue.is_writing = true;
            drop(queue);

            for batch in entries.chunks_mut(BATCH_ENTRIES_MAX) {
                let written = self.write(batch);
                if let Err(error) = &written {
                    lost_count = lost_count.saturating_add(batch.len() as u64);
                    if !is_failing {
                        tracing::error!(%error, "audit.write: entries are lost until the log can be written again");
                    }
                }
                is_failing = written.is_err();
            }
            let count = |state: &mut State| {
                state.lost_count = state.lost_count.saturating_add(lost_count);
                state.suppressed_count = state.suppressed_count.saturating_add(suppressed_count);
            };
            if (lost_count, suppressed_count) != (0, 0) && State::update(self.log.folder(), count).is_ok() {
                (lost_count, suppressed_count) = (0, 0);
            }
            self.queue().is_writing = false;
            self.changed.notify_all();
            std::thread::sleep(BATCH_PAUSE);
        }
    }

    fn wait_for_work(&self) -> MutexGuard<'_, Queue> {
        let mut queue = self.queue();
        while !queue.has_work() {
            let timeout = queue.summary_at.map_or(Duration::MAX, |at| at - Instant::now());
            (queue, _) = self
                .changed
                .wait_timeout(queue, timeout)
                .unwrap_or_else(PoisonError::into_inner);
        }
        queue
    }

    /// Waits for as long as a frozen process holds the lock.
    fn write(&self, batch: &mut [Entry]) -> io::Result<()> {
        for entry in &mut *batch {
            entry.process = Some(self.process.clone());
            entry.cluster = entry.cluster.take().or_else(|| self.cluster.clone());
        }
        loop {
            match self.log.append(batch) {
                Err(error) if error.kind() == ErrorKind::TimedOut => tracing::warn!(%error, "audit.write: retrying"),
                written => return written,
            }
        }
    }
}
