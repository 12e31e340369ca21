//! What the writer does for a reader that wants to start: it chooses a position, and restarts if it has no binlog for readers.

use std::cell::{Cell, RefCell};
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use compute::catalog::Catalog;
use compute::config::{Instance, Readers, Site};
use compute::task::Task;
use units::Lsn;
use wire_format::feed::StartingPoint;

use crate::binlog_settings::BinlogSettings;
use crate::config::Config;
use crate::flush::FlushBuilder;
use crate::maintenance::{self, Session};
use crate::publisher::{Publisher, has_binlog_for_readers};

/// How long a reader waits for a consistent position. One that starts elsewhere is renewed when the open statements end.
const CONSISTENCY_TIMEOUT: Duration = Duration::from_millis(500);

/// Fails if the next server would not start with a binlog for readers. It blocks.
pub type CheckSettings = Arc<dyn Fn() -> io::Result<()> + Send + Sync>;

/// Knows whether the next writer needs a binlog for readers. It outlives the servers.
pub struct BinlogDemand {
    readers: Readers,
    site: Option<Arc<dyn Site>>,
    /// A reader has asked the last server for a binlog.
    is_due: Rc<Cell<bool>>,
}

/// Belongs to one run of the writer's server.
pub struct ReaderStarts {
    session: Session,
    check_settings: CheckSettings,
    /// When a reader began to wait, and the end of the log at that time.
    waiting: Cell<Option<(Instant, Lsn)>>,
    preparing: RefCell<Option<Task>>,
    is_binlog_due: Rc<Cell<bool>>,
}

impl BinlogDemand {
    /// For the writers of this instance.
    pub fn of(instance: &Instance) -> BinlogDemand {
        BinlogDemand {
            readers: instance.readers.clone(),
            site: instance.site.clone(),
            is_due: Rc::default(),
        }
    }

    /// The binlog for the next writer's readers, if it may get any. Those of other regions are not known here, so a global database
    /// keeps the binlog once one has asked for it.
    pub fn decide<S>(
        &self,
        config: &Config<S>,
        catalog: &Catalog,
        binlog: Result<BinlogSettings, String>,
    ) -> io::Result<Option<BinlogSettings>> {
        let is_needed = self.is_due.take()
            || !self.readers.names()?.is_empty()
            || (config.autoscales)()?
            || (has_binlog_for_readers(catalog) && self.site.as_ref().is_some_and(|site| site.is_member()));
        let warn = |why: &String| tracing::warn!(why, "binlog.enable: no reader can start");
        Ok(is_needed.then(|| binlog.inspect_err(warn).ok()).flatten())
    }

    /// For a server that starts now.
    pub fn reader_starts(&self, session: Session, check_settings: CheckSettings) -> ReaderStarts {
        ReaderStarts {
            session,
            check_settings,
            waiting: Cell::new(None),
            preparing: RefCell::new(None),
            is_binlog_due: self.is_due.clone(),
        }
    }
}

impl ReaderStarts {
    /// Whether the server has to restart, because the next one needs the binlog.
    pub fn needs_restart(&self) -> bool {
        self.is_binlog_due.get()
    }

    /// Called at every tick while a reader waits. A reader that finds no binlog at its position tries again.
    pub fn choose(&self, publisher: &Publisher, builder: &FlushBuilder) -> Option<StartingPoint> {
        if !publisher.is_publishing() {
            self.prepare_restart();
        }
        let (since, earliest) = self.waiting.take().unwrap_or((Instant::now(), builder.end()));
        if CONSISTENCY_TIMEOUT < since.elapsed() {
            return Some(Publisher::last_point(builder));
        }
        let point = publisher.last_consistent_point().filter(|point| earliest <= point.at);
        self.waiting.set(point.is_none().then_some((since, earliest)));
        point
    }

    fn prepare_restart(&self) {
        if self.is_binlog_due.get() || !self.preparing.borrow().as_ref().is_none_or(Task::is_finished) {
            return;
        }
        let (session, check_settings, is_binlog_due) = (
            self.session.clone(),
            self.check_settings.clone(),
            self.is_binlog_due.clone(),
        );
        self.preparing.replace(Some(Task::spawn(async move {
            let prepared = tokio::task::spawn_blocking(move || check_and_drain(&session, &check_settings)).await;
            match prepared.map_err(io::Error::other).flatten() {
                Ok(()) => is_binlog_due.set(true),
                Err(error) => tracing::warn!(%error, "binlog.enable: no reader can start"),
            }
        })));
    }
}

/// A running server is not stopped for settings with which the next one would fail.
fn check_and_drain(session: &Session, check_settings: &CheckSettings) -> io::Result<()> {
    check_settings()?;
    tracing::info!("binlog.enable: the server restarts for its first reader");
    maintenance::drain(session)
}
