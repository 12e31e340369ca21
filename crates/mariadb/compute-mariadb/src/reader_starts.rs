//! What the writer does for a reader that wants to start: it chooses a position, and restarts if it has no binlog for readers.

use std::cell::{Cell, RefCell};
use std::io;
use std::rc::Rc;
use std::time::{Duration, Instant};

use compute::task::Task;
use compute_innodb::flush::Flushes;
use units::Lsn;
use wire_format::feed::StartingPoint;

use crate::binlog_settings::BinlogSettings;
use crate::config::Config;
use crate::flush::MariadbFlushes;
use crate::maintenance::{self, LiveSettings, Session};

/// How long a reader waits for a consistent position. One that starts elsewhere is renewed when the open statements end.
const CONSISTENCY_TIMEOUT: Duration = Duration::from_millis(500);

/// Belongs to one run of the writer's server.
pub(crate) struct ReaderStarts {
    config: Config,
    /// When a reader began to wait, and the end of the log at that time.
    waiting: Cell<Option<(Instant, Lsn)>>,
    preparing: RefCell<Option<Task>>,
    /// The server has to restart, and the next one needs the binlog.
    pub(crate) is_binlog_due: Rc<Cell<bool>>,
}

impl ReaderStarts {
    pub(crate) fn new(config: &Config, is_binlog_due: Rc<Cell<bool>>) -> ReaderStarts {
        ReaderStarts {
            config: config.clone(),
            waiting: Cell::new(None),
            preparing: RefCell::new(None),
            is_binlog_due,
        }
    }

    /// Called at every tick while a reader waits. A reader that finds no binlog at its position tries again.
    pub(crate) fn choose(&self, flushes: &MariadbFlushes) -> Option<StartingPoint> {
        if !flushes.is_publishing() {
            self.prepare_restart();
        }
        let (since, earliest) = self.waiting.take().unwrap_or((Instant::now(), flushes.builder().end()));
        if CONSISTENCY_TIMEOUT < since.elapsed() {
            return Some(flushes.last_point());
        }
        let point = flushes.last_consistent_point().filter(|point| earliest <= point.at);
        self.waiting.set(point.is_none().then_some((since, earliest)));
        point
    }

    fn prepare_restart(&self) {
        if self.is_binlog_due.get() || !self.preparing.borrow().as_ref().is_none_or(Task::is_finished) {
            return;
        }
        let (config, is_binlog_due) = (self.config.clone(), self.is_binlog_due.clone());
        self.preparing.replace(Some(Task::spawn(async move {
            let prepared = tokio::task::spawn_blocking(move || check_and_drain(config)).await;
            match prepared.map_err(io::Error::other).flatten() {
                Ok(()) => is_binlog_due.set(true),
                Err(error) => tracing::warn!(%error, "binlog.enable: no reader can start"),
            }
        })));
    }
}

/// A running server is not stopped for settings with which the next one would fail.
fn check_and_drain(config: Config) -> io::Result<()> {
    let folder = config.folder();
    let settings = LiveSettings::new(
        config.major,
        config.directory,
        folder.clone(),
        config.memory,
        config.settings,
    );
    BinlogSettings::of(&settings.read()?).map_err(io::Error::other)?;
    settings.check()?;
    tracing::info!("binlog.enable: MariaDB restarts for its first reader");
    maintenance::drain(&Session::of(&folder))
}
