//! One run of MySQL.

use std::cell::Cell;
use std::path::PathBuf;
use std::pin::Pin;
use std::rc::Rc;

use compute::database::{Received, ReplayProgress, Server, StartReport};
use compute::status::InstanceStatus;
use compute::{Ended, broken};
use compute_innodb::flush::Flushes;
use compute_innodb::maintenance::Session;
use compute_innodb::reader_starts::ReaderStarts;
use compute_innodb::resizer::Resizer;
use compute_innodb::writer::{self, Writer};
use units::{Lsn, Position};
use volume::FlushParts;
use wire_format::feed::{Drain, StartingPoint};

use crate::flush::MysqlFlushes;
use crate::maintenance::upkeep;

/// A writer's MySQL.
pub(crate) struct Running {
    pub(crate) writer: Writer<MysqlFlushes>,
    pub(crate) session: Session,
    pub(crate) resizer: Resizer,
    pub(crate) reader_starts: ReaderStarts,
    /// It has passwords.
    pub(crate) init_file: PathBuf,
    /// Set once it has run that file; the same for all runs of this process.
    pub(crate) has_ever_started: Rc<Cell<bool>>,
    /// What the operator is told then.
    pub(crate) notices: Vec<String>,
}

impl Server for Running {
    fn pid(&self) -> u32 {
        self.writer.process.pid()
    }

    async fn receive(&mut self) -> Result<Received, Ended> {
        self.writer.receive().await
    }

    fn start_report(&mut self) -> Result<StartReport, Ended> {
        let removed = server_user::impersonate(|| std::fs::remove_file(&self.init_file));
        removed.map_err(|error| broken("remove MySQL's first statements", &error))?;
        self.has_ever_started.set(true);
        upkeep::STARTED.notify_one();
        Ok(StartReport {
            end: self.log_end(),
            notices: self.notices.clone(),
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
        self.reader_starts.choose(&flushes.publisher, flushes.builder())
    }

    fn needs_restart(&self) -> bool {
        self.reader_starts.needs_restart()
    }

    async fn report(&mut self, durable: Lsn, _: ReplayProgress) {
        self.writer.library.changes.report(durable);
    }

    fn drain(&self, step: Drain) -> Pin<Box<dyn Future<Output = ()>>> {
        writer::drain(self.session.clone(), step)
    }

    fn tick(&mut self, status: &mut InstanceStatus) {
        self.resizer.report(status);
        self.writer.tick(status, None);
    }

    fn stop(&mut self) -> Result<(), Ended> {
        self.writer.stop()
    }

    fn ended(&mut self) -> Result<Option<String>, Ended> {
        self.writer.ended()
    }

    fn kill(&mut self) -> Result<(), Ended> {
        self.writer.kill()
    }

    fn complete_log(&mut self) -> Result<bool, Ended> {
        Ok(self.writer.complete_log())
    }

    /// The volume has everything.
    fn bequeath(&mut self, _: Position) -> Result<(), Ended> {
        Ok(())
    }

    fn complaints(&mut self) -> Option<String> {
        self.writer.complaints(|_| false)
    }
}
