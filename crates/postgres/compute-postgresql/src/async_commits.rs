//! The instance process's part in asynchronous commit and early lock release: it renews the server's permits, reports the commits, and waits for them.

use std::cell::{Cell, RefCell};
use std::fs::File;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use async_commit::config::RENEWAL_INTERVAL;
use async_commit::shared::{FLUSH_LOGIN, Report, Shared, write_permits};
use async_commit::{Deadlines, Permit, Progress};
use compute::async_commits::{AsyncCommitter, Barrier, LaterCommits};
use compute::status::{AsyncCommitStatus, EarlyCommitStatus, InstanceState, InstanceStatus};
use compute::task::Task;
use compute::topology::Topology;
use units::Lsn;

use crate::cache;
use crate::replication::{Walsender, knock};

/// How often a barrier compares the durable LSN with the one that it waits for.
const BARRIER_POLL: Duration = Duration::from_millis(5);

/// The asynchronous commits of one run of PostgreSQL. A reader gets no permit until it is promoted.
pub(crate) struct ServerCommits {
    file: File,
    walsender: Walsender,
    topology: Rc<Topology>,
    permit: RefCell<Permit>,
    next_renewal: Cell<Duration>,
    durable: Cell<Lsn>,
}

impl ServerCommits {
    pub(crate) fn new(walsender: Walsender, topology: &Rc<Topology>) -> io::Result<Rc<ServerCommits>> {
        let commits = Rc::new(ServerCommits {
            file: cache::sealed_memory("borealis-async-commits", size_of::<Shared>())?,
            walsender,
            topology: topology.clone(),
            permit: RefCell::default(),
            next_renewal: Cell::default(),
            durable: Cell::new(Lsn::ZERO),
        });
        topology.async_commits.register(&commits);
        Ok(commits)
    }

    /// Where PostgreSQL finds the shared file.
    pub(crate) fn path(&self) -> String {
        cache::path_of(&self.file)
    }

    pub(crate) fn note_durable(&self, durable: Lsn) {
        self.durable.set(durable);
    }

    /// Renews a writer's permit and updates its status, if that is due. Its flushes end at `shipped`.
    pub(crate) fn tick(&self, shipped: Lsn, status: &mut InstanceStatus) {
        let now = lease_deadline::now();
        if self.next_renewal.get() <= now || status.state == InstanceState::Starting {
            self.next_renewal.set(now + RENEWAL_INTERVAL);
            if let Err(error) = self.renew(now, shipped, status) {
                tracing::warn!(%error, "async_commit.renew");
            }
        }
    }

    fn renew(&self, now: Duration, shipped: Lsn, status: &mut InstanceStatus) -> io::Result<()> {
        let (report, durable) = (Report::read(&self.file)?, self.durable.get());
        let progress = Progress {
            committed: report.committed,
            shipped,
            durable,
        };
        let deadlines = Some(self.permit.borrow_mut().renew(now, progress));
        // A global database's RPO holds only for commits that wait, and must not delay reads.
        write_permits(
            &self.file,
            deadlines.filter(|_| !self.topology.has_rpo()).unwrap_or_default(),
        )?;
        status.async_commits = AsyncCommitStatus {
            window_ms: report.window_ms,
            commits: report.commits_count,
            waits: report.waits_count,
            pending_bytes: report.committed.raw().saturating_sub(durable.raw()),
        };
        status.early_commits = EarlyCommitStatus {
            commits: report.early_commits_count,
            waits: report.early_waits_count,
        };
        Ok(())
    }

    /// Makes all further commits synchronous.
    pub(crate) fn suspend(&self) -> io::Result<()> {
        self.permit.borrow_mut().suspend(lease_deadline::now());
        write_permits(&self.file, Deadlines::default())
    }

    /// The end of the last asynchronous commit, unless it is durable.
    pub(crate) fn pending(&self) -> io::Result<Option<Lsn>> {
        Ok(Some(Report::read(&self.file)?.committed).filter(|end| self.durable.get() < *end))
    }

    /// Has the server flush its asynchronous commits, and waits until the WAL is durable up to `end`.
    pub(crate) async fn make_durable(self: Rc<Self>, end: Lsn) {
        let _flushing = Task::spawn(knock(self.walsender.clone(), FLUSH_LOGIN));
        while self.durable.get() < end {
            tokio::time::sleep(BARRIER_POLL).await;
        }
    }

    /// Logs the range of WAL in which the end of the server may have cost acknowledged commits.
    pub(crate) fn log_loss(&self) {
        match self.pending() {
            Ok(None) => {}
            Ok(Some(through)) => {
                let after = self.durable.get();
                tracing::warn!(%after, %through, "async_commit.loss: acknowledged commits may be lost");
            }
            Err(error) => tracing::warn!(%error, "async_commit.read"),
        }
    }
}

impl AsyncCommitter for ServerCommits {
    fn barrier(self: Rc<Self>, later: LaterCommits) -> Barrier {
        Box::pin(async move {
            if later == LaterCommits::Synchronous {
                self.suspend()?;
            }
            if let Some(end) = self.pending()? {
                self.make_durable(end).await;
            }
            Ok(())
        })
    }
}
