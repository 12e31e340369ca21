//! One run of MariaDB.

use std::cell::{Cell, RefCell};
use std::pin::Pin;
use std::rc::Rc;

use compute::database::{Received, ReplayProgress, Server, StartReport};
use compute::status::InstanceStatus;
use compute::{Ended, broken};
use compute_innodb::directory::Directory;
use compute_innodb::flush::Flushes;
use compute_innodb::maintenance::Session;
use compute_innodb::reader_starts::ReaderStarts;
use compute_innodb::resizer::Resizer;
use compute_innodb::writer::Writer;
use units::{Lsn, Position};
use volume::FlushParts;
use wire_format::feed::{Drain, StartingPoint};

use crate::comparison::Comparison;
use crate::first_start::ReplicationReset;
use crate::flush::MariadbFlushes;
use crate::repair::Repairs;
use crate::upgrade::{PENDING_FILE, UpgradeRun};

/// A writer's MariaDB.
pub(crate) struct Running {
    pub(crate) writer: Writer<MariadbFlushes>,
    pub(crate) session: Session,
    pub(crate) resizer: Resizer,
    pub(crate) reader_starts: ReaderStarts,
    pub(crate) comparison: Option<Rc<RefCell<Comparison>>>,
    /// Set once it has run its first statements, and takes clients; the same for all runs of this process.
    pub(crate) has_ever_started: Rc<Cell<bool>>,
    pub(crate) repairs: Rc<RefCell<Repairs>>,
    pub(crate) reset: ReplicationReset,
    /// Present if this run takes no clients, and only upgrades the system tables.
    pub(crate) upgrade: Option<UpgradeRun>,
    pub(crate) directory: Rc<RefCell<Directory>>,
}

impl Running {
    fn finish_upgrade(&mut self, outcome: std::io::Result<()>) -> Result<Received, Ended> {
        match outcome {
            Ok(()) => {
                let removed = self.writer.library.changes.remove(PENDING_FILE);
                removed.map_err(|error| broken("finish the upgrade", &error))?;
                Ok(Received::Log)
            }
            // The next server begins again.
            Err(error) if self.writer.library.changes.has_ended() => Err(broken("upgrade MariaDB", &error)),
            Err(error) => Err(Ended::Refused(format!("the system tables were not upgraded: {error}"))),
        }
    }
}

impl Server for Running {
    fn pid(&self) -> u32 {
        self.writer.process.pid()
    }

    async fn receive(&mut self) -> Result<Received, Ended> {
        let upgraded = async {
            match &mut self.upgrade {
                Some(run) => run.outcome().await,
                None => std::future::pending().await,
            }
        };
        let received = tokio::select! {
            outcome = upgraded => return self.finish_upgrade(outcome),
            received = self.writer.receive() => received?,
        };
        match &mut self.upgrade {
            Some(run) if received == Received::StreamStarted => {
                run.begin();
                Ok(Received::Log)
            }
            _ => Ok(received),
        }
    }

    fn start_report(&mut self) -> Result<StartReport, Ended> {
        let mut notices = self.reset.notices(&self.directory.borrow())?;
        notices.extend(self.repairs.borrow_mut().note_start());
        self.has_ever_started.set(true);
        Ok(StartReport {
            end: self.log_end(),
            notices,
        })
    }

    fn next_flush(&mut self, written_at_us: u64) -> Result<Option<FlushParts>, Ended> {
        self.writer.next_flush(written_at_us)
    }

    fn log_end(&self) -> Lsn {
        self.writer.library.changes.end()
    }

    fn starting_point(&self) -> Option<StartingPoint> {
        let flushes = self.writer.library.changes.flushes();
        self.upgrade
            .is_none()
            .then(|| self.reader_starts.choose(&flushes.publisher, flushes.builder()))?
    }

    fn needs_restart(&self) -> bool {
        (self.upgrade.as_ref()).map_or(self.reader_starts.needs_restart(), UpgradeRun::is_done)
    }

    async fn report(&mut self, durable: Lsn, _: ReplayProgress) {
        self.writer.library.changes.report(durable);
    }

    fn drain(&self, step: Drain) -> Pin<Box<dyn Future<Output = ()>>> {
        compute_innodb::writer::drain(self.session.clone(), step)
    }

    fn tick(&mut self, status: &mut InstanceStatus) {
        self.resizer.report(status);
        let activity = self.upgrade.as_ref().map(|_| "upgrading the system tables");
        self.writer.tick(status, activity);
    }

    fn stop(&mut self) -> Result<(), Ended> {
        self.writer.stop()
    }

    fn ended(&mut self) -> Result<Option<String>, Ended> {
        self.writer.ended()
    }

    fn kill(&mut self) -> Result<(), Ended> {
        self.writer.kill()?;
        self.comparison
            .iter()
            .for_each(|comparison| comparison.borrow().report());
        Ok(())
    }

    fn complete_log(&mut self) -> Result<bool, Ended> {
        Ok(self.writer.complete_log())
    }

    /// The volume has everything.
    fn bequeath(&mut self, _: Position) -> Result<(), Ended> {
        Ok(())
    }

    fn complaints(&mut self) -> Option<String> {
        self.writer
            .complaints(|errors| self.repairs.borrow_mut().note_exit(errors))
    }
}
