//! Keeps the buffer pool of a running server at the size for its capacity, and reports its state.

use std::cell::{Cell, RefCell};
use std::io;
use std::path::Path;
use std::rc::Rc;
use std::time::{Duration, Instant};

use compute::capacity::{Assignment, CAPACITY_BYTES_MIN, POLL_INTERVAL};
use compute::memory::Room;
use compute::status::{EarlyCommitStatus, InstanceStatus, MemoryStatus};
use compute::task::Task;
use innodb_messages::memory::{Report, SOCKET, Words};
use tokio::io::AsyncReadExt;
use tokio::net::UnixStream;

use crate::config::Config;
use crate::maintenance::buffer_pool::{BufferPool, Resized, bytes};

/// How often the state of a serverless instance is read, and that of any other.
const SERVERLESS_INTERVAL: Duration = Duration::from_millis(200);
const FIXED_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a failed resize, unless the capacity changes.
const RETRY_PAUSE: Duration = Duration::from_secs(10);

/// The buffer pool of one run of a server.
pub struct Resizer {
    state: Rc<State>,
    capacity_bytes_max: u64,
    _following: Task,
}

struct State {
    pool: BufferPool,
    assignment: RefCell<Assignment>,
    report: Cell<Option<Report>>,
}

impl Resizer {
    /// For a server that starts now.
    pub fn start<S>(config: &Config<S>) -> Resizer {
        let state = Rc::new(State {
            pool: BufferPool {
                folder: config.folder(),
                memory: config.memory.clone(),
            },
            assignment: RefCell::new(Assignment::new(config.memory.capacity.clone())),
            report: Cell::new(None),
        });
        Resizer {
            state: state.clone(),
            capacity_bytes_max: Room::spare_bytes().max(CAPACITY_BYTES_MIN),
            _following: Task::spawn(async move { state.follow().await }),
        }
    }

    /// Reports the memory, the backends and the early commits.
    pub fn report(&self, status: &mut InstanceStatus) {
        let report = self.state.report.get();
        status.backends = report.map_or(0, |report| report.sessions.into());
        status.early_commits = report.map_or_else(EarlyCommitStatus::default, |report| EarlyCommitStatus {
            commits: report.early_commits_count,
            waits: report.early_waits_count,
        });
        status.memory = report.map(|report| MemoryStatus {
            capacity_bytes: self.state.assignment.borrow().applied(),
            capacity_bytes_max: self.capacity_bytes_max,
            cacheable_bytes: bytes(report.total_pages),
            cached_bytes: bytes(report.total_pages.saturating_sub(report.free_pages)),
        });
    }
}

impl State {
    async fn follow(&self) {
        let (mut known, mut last) = (None, None);
        let (mut next_report, mut next_resize) = (Instant::now(), Instant::now());
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let (capacity, now) = (self.assignment.borrow_mut().read(), Instant::now());
            if capacity != known {
                (known, next_report, next_resize) = (capacity, now, now);
            }
            if now < next_report {
                continue;
            }
            let Some(report) = self.refresh().await else { continue };
            // An instance of a fixed size is resized once, when it stops being serverless. After that, `SET GLOBAL` has its effect.
            let is_managed = capacity.or(self.assignment.borrow().applied()).is_some();
            next_report = now
                + if is_managed {
                    SERVERLESS_INTERVAL
                } else {
                    FIXED_INTERVAL
                };
            if !is_managed || now < next_resize {
                continue;
            }
            match self.resize(capacity, report, last).await {
                Ok(resized) => {
                    if last.replace(resized) != Some(resized) {
                        self.refresh().await;
                    }
                    self.assignment.borrow_mut().note_applied();
                }
                Err(error) => {
                    tracing::warn!(%error, "memory.resize: the buffer pool keeps its size for now");
                    next_resize = Instant::now() + RETRY_PAUSE;
                }
            }
        }
    }

    /// The reports continue while InnoDB shrinks the pool.
    async fn resize(&self, capacity: Option<u64>, report: Report, last: Option<Resized>) -> io::Result<Resized> {
        let pool = self.pool.clone();
        let mut resizing = tokio::task::spawn_blocking(move || pool.resize(capacity, report, last));
        loop {
            if let Ok(resized) = tokio::time::timeout(SERVERLESS_INTERVAL, &mut resizing).await {
                return resized?;
            }
            self.refresh().await;
        }
    }

    /// Reads a new report. A server that is starting or stopping gives none.
    async fn refresh(&self) -> Option<Report> {
        let report = read_report(&self.pool.folder).await;
        self.report.set(Some(
            report
                .inspect_err(|error| tracing::debug!(%error, "memory.read"))
                .ok()?,
        ));
        self.report.get()
    }
}

async fn read_report(folder: &Path) -> io::Result<Report> {
    let mut stream = UnixStream::connect(folder.join(SOCKET)).await?;
    server_user::verify_peer(&stream)?;
    let mut words = Words::default();
    stream.read_exact(words.as_flattened_mut()).await?;
    Ok(Report::decode(words))
}
