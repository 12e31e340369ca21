//! One run of MariaDB.

use std::cell::{Cell, RefCell};
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use compute::database::{Received, ReplayProgress, Server, StartReport};
use compute::status::InstanceStatus;
use compute::task::Task;
use compute::{Ended, broken};
use units::{Lsn, Position};
use volume::FlushParts;
use wire_format::feed::{Drain, StartingPoint};

use crate::changes::Changes;
use crate::comparison::Comparison;
use crate::directory::Directory;
use crate::first_start::ReplicationReset;
use crate::maintenance::{self, Session};
use crate::process::{Mariadbd, State};
use crate::reader_starts::ReaderStarts;
use crate::repair::Repairs;
use crate::reserve::Reserve;
use crate::resizer::Resizer;
use crate::upgrade::{PENDING_FILE, UpgradeRun};

/// A writer's MariaDB.
pub(crate) struct Running {
    pub(crate) mariadbd: Mariadbd,
    pub(crate) session: Session,
    pub(crate) changes: Changes,
    pub(crate) _questions: Task,
    pub(crate) resizer: Resizer,
    pub(crate) reader_starts: ReaderStarts,
    pub(crate) reserve: Rc<Reserve>,
    pub(crate) comparison: Option<Rc<RefCell<Comparison>>>,
    /// Set once it has run its first statements, and takes clients; the same for all runs of this process.
    pub(crate) has_ever_started: Rc<Cell<bool>>,
    pub(crate) repairs: Rc<RefCell<Repairs>>,
    pub(crate) reset: ReplicationReset,
    /// Present if this run takes no clients, and only upgrades the system tables.
    pub(crate) upgrade: Option<UpgradeRun>,
    pub(crate) directory: Rc<RefCell<Directory>>,
    /// What it has told last, and when.
    pub(crate) state: Option<(State, Instant)>,
    /// How long it may take to end after `SHUTDOWN`.
    pub(crate) stop_limit: Duration,
}

impl Running {
    fn exit_code(&mut self) -> Option<i32> {
        self.mariadbd.ended().ok()??.code()
    }

    fn finish_upgrade(&mut self, outcome: std::io::Result<()>) -> Result<Received, Ended> {
        match outcome {
            Ok(()) => {
                let removed = self.changes.remove(PENDING_FILE);
                removed.map_err(|error| broken("finish the upgrade", &error))?;
                Ok(Received::Log)
            }
            // The next server begins again.
            Err(error) if self.changes.has_ended() => Err(broken("upgrade MariaDB", &error)),
            Err(error) => Err(Ended::Refused(format!("the system tables were not upgraded: {error}"))),
        }
    }
}

impl Server for Running {
    fn pid(&self) -> u32 {
        self.mariadbd.pid()
    }

    async fn receive(&mut self) -> Result<Received, Ended> {
        let states = self.mariadbd.states();
        let upgraded = async {
            match &mut self.upgrade {
                Some(run) => run.outcome().await,
                None => std::future::pending().await,
            }
        };
        let state = tokio::select! {
            outcome = upgraded => return self.finish_upgrade(outcome),
            goes_on = self.changes.hear() => return Ok(if goes_on { Received::Log } else { Received::StreamEnded }),
            state = states.next() => state.map_err(|error| broken("MariaDB's state", &error))?,
        };
        self.state = Some((state, Instant::now()));
        match state {
            State::Ready if !self.changes.has_begun() => {
                Err(Ended::Refused("MariaDB runs without the library".to_owned()))
            }
            State::Ready => Ok(self.upgrade.as_mut().map_or(Received::StreamStarted, |run| {
                run.begin();
                Received::Log
            })),
            State::Stopping => Ok(Received::Log),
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
        let flush = self.changes.next_flush(written_at_us);
        flush.map_err(|error| broken("nothing more of this MariaDB is kept", &error))
    }

    fn log_end(&self) -> Lsn {
        self.changes.end()
    }

    fn starting_point(&self) -> Option<StartingPoint> {
        self.upgrade
            .is_none()
            .then(|| self.reader_starts.choose(self.changes.flushes()))?
    }

    fn needs_restart(&self) -> bool {
        (self.upgrade.as_ref()).map_or(self.reader_starts.is_binlog_due.get(), UpgradeRun::is_done)
    }

    async fn report(&mut self, durable: Lsn, _: ReplayProgress) {
        self.changes.report(durable);
    }

    /// New transactions cannot be held, so the shutdown that follows rolls them back.
    fn drain(&self, step: Drain) -> Pin<Box<dyn Future<Output = ()>>> {
        let session = self.session.clone();
        Box::pin(async move {
            if step == Drain::Finish {
                let drained = tokio::task::spawn_blocking(move || maintenance::drain(&session)).await;
                if let Err(error) = drained.map_err(std::io::Error::other).flatten() {
                    tracing::warn!(%error, "writer.drain: its transactions are rolled back");
                }
            }
        })
    }

    fn tick(&mut self, status: &mut InstanceStatus) {
        status.log_bytes_received = self.changes.bytes_received;
        self.resizer.report(status);
        if let Some(complaint) = self.reserve.complaint() {
            status.activity = complaint;
        } else if self.upgrade.is_some() {
            "upgrading the system tables".clone_into(&mut status.activity);
        } else if matches!(self.state, Some((State::Ready, _))) {
            status.activity.clear();
            self.reserve.fill();
        }
    }

    fn stop(&mut self) -> Result<(), Ended> {
        self.mariadbd.stop().map_err(|error| broken("stop MariaDB", &error))
    }

    fn ended(&mut self) -> Result<Option<String>, Ended> {
        let states = self.mariadbd.states();
        // Nothing is received from the server while a flush waits for the quorum.
        if matches!(self.state, Some((State::Ready, _)))
            && let Poll::Ready(state) = pin!(states.next()).poll(&mut Context::from_waker(Waker::noop()))
        {
            self.state = Some((
                state.map_err(|error| broken("MariaDB's state", &error))?,
                Instant::now(),
            ));
        }
        if matches!(self.state, Some((State::Stopping, since)) if self.stop_limit < since.elapsed()) {
            return Ok(Some(format!(
                "it was shut down, and killed after {:?}",
                self.stop_limit
            )));
        }
        let ended = self
            .mariadbd
            .ended()
            .map_err(|error| broken("look at MariaDB", &error))?;
        Ok(ended.map(|how| how.to_string()))
    }

    fn kill(&mut self) -> Result<(), Ended> {
        self.mariadbd.kill().map_err(|error| broken("kill MariaDB", &error))?;
        self.comparison
            .iter()
            .for_each(|comparison| comparison.borrow().report());
        Ok(())
    }

    /// Also after a kill: MyISAM tells clients of rows that it has written and not synced, and a disk would have them.
    fn complete_log(&mut self) -> Result<bool, Ended> {
        Ok(self.changes.hear_rest() || self.exit_code() == Some(0))
    }

    /// The volume has everything.
    fn bequeath(&mut self, _: Position) -> Result<(), Ended> {
        Ok(())
    }

    fn complaints(&mut self) -> Option<String> {
        let code = self.exit_code().filter(|_| self.state.is_none())?;
        let errors = self.mariadbd.errors();
        let gave_up = !self.repairs.borrow_mut().note_exit(&errors) && code != 0 && !errors.is_empty();
        gave_up.then(|| format!("MariaDB does not start: {}", errors.join("\n")))
    }
}
