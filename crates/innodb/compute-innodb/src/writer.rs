//! One run of a server as the writer: its process, and the connections of its library.

use std::io;
use std::path::Path;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use compute::database::Received;
use compute::pages::PageSource;
use compute::status::InstanceStatus;
use compute::task::Task;
use compute::topology::Topology;
use compute::{Ended, broken};
use innodb_messages::socket;
use local_requests::listen;
use server_user::impersonate;
use volume::FlushParts;
use wire_format::feed::Drain;

use crate::changed_pages::ChangedPages;
use crate::changes::Changes;
use crate::flush::Flushes;
use crate::local::{Local, TEMPORARY};
use crate::maintenance::{self, Session};
use crate::process::{ServerProcess, State};
use crate::questions::{self, Answerer, Extension};
use crate::reserve::Reserve;

/// Where the answers to a library come from. See [`Answerer`].
#[allow(missing_docs, reason = "the fields are those of an answerer")]
pub struct Sources<E> {
    pub topology: Rc<Topology>,
    pub source: Rc<PageSource>,
    pub local: Local,
    pub changed: Option<Arc<ChangedPages>>,
    pub extension: E,
}

/// The connections of a server's library.
pub struct Library<F> {
    /// The connection for changes.
    pub changes: Changes<F>,
    /// Answers questions until it is dropped.
    pub questions: Task,
    reserve: Rc<Reserve>,
}

impl<F: Flushes> Library<F> {
    /// Listens in an instance's folder for the library of the next server.
    pub fn listen(
        folder: &Path,
        flushes: F,
        flush_bytes_max: usize,
        sources: Sources<impl Extension>,
    ) -> io::Result<Library<F>> {
        let listener = impersonate(|| listen(&folder.join(socket::CHANGES)))?;
        let changes = Changes::new(listener, flushes, flush_bytes_max);
        let reserve = Rc::new(Reserve::within(&folder.join(TEMPORARY))?);
        let answerer = Answerer {
            topology: sources.topology,
            source: sources.source,
            local: sources.local,
            changed: sources.changed,
            reserve: reserve.clone(),
            changes_count: changes.count(),
            extension: sources.extension,
        };
        let questions = questions::serve(impersonate(|| listen(&folder.join(socket::QUESTIONS)))?, answerer)?;
        Ok(Library {
            changes,
            questions,
            reserve,
        })
    }
}

/// Its methods do for both servers what those of [`compute::database::Server`] with the same names require.
pub struct Writer<F> {
    /// What messages call the server.
    name: &'static str,
    /// Its process.
    pub process: ServerProcess,
    /// Its library.
    pub library: Library<F>,
    /// What it has told last, and when.
    state: Option<(State, Instant)>,
    /// How long it may take to end after `SHUTDOWN`.
    stop_limit: Duration,
}

impl<F: Flushes> Writer<F> {
    /// For a process that has just been started.
    pub fn new(name: &'static str, process: ServerProcess, library: Library<F>, stop_limit: Duration) -> Writer<F> {
        Writer {
            name,
            process,
            library,
            state: None,
            stop_limit,
        }
    }

    fn failure(&self, action: &str, error: &io::Error) -> Ended {
        broken(&format!("{action} {}", self.name), error)
    }

    fn note_state(&mut self, state: io::Result<State>) -> Result<State, Ended> {
        let state = state.map_err(|error| self.failure("read the state of", &error))?;
        self.state = Some((state, Instant::now()));
        Ok(state)
    }

    fn exit_code(&mut self) -> Option<i32> {
        self.process.ended().ok()??.code()
    }

    /// Waits for the server. Cancel-safe.
    pub async fn receive(&mut self) -> Result<Received, Ended> {
        let states = self.process.states();
        let state = tokio::select! {
            goes_on = self.library.changes.hear() => return Ok(if goes_on { Received::Log } else { Received::StreamEnded }),
            state = states.next() => state,
        };
        match self.note_state(state)? {
            State::Ready if !self.library.changes.has_begun() => {
                Err(Ended::Refused(format!("{} runs without the library", self.name)))
            }
            State::Ready => Ok(Received::StreamStarted),
            State::Stopping => Ok(Received::Log),
        }
    }

    /// The next flush of what was received.
    pub fn next_flush(&mut self, written_at_us: u64) -> Result<Option<FlushParts>, Ended> {
        let flush = self.library.changes.next_flush(written_at_us);
        flush.map_err(|error| broken(&format!("nothing more of this {} is kept", self.name), &error))
    }

    /// `activity` is what a server that takes no clients is doing.
    pub fn tick(&mut self, status: &mut InstanceStatus, activity: Option<&str>) {
        status.log_bytes_received = self.library.changes.bytes_received;
        if let Some(activity) = self
            .library
            .reserve
            .complaint(self.name)
            .or(activity.map(str::to_owned))
        {
            status.activity = activity;
        } else if matches!(self.state, Some((State::Ready, _))) {
            status.activity.clear();
            self.library.reserve.fill();
        }
    }

    /// Asks it to end in order.
    pub fn stop(&mut self) -> Result<(), Ended> {
        self.process.stop().map_err(|error| self.failure("stop", &error))
    }

    /// How it ended, if it has.
    pub fn ended(&mut self) -> Result<Option<String>, Ended> {
        let states = self.process.states();
        // Nothing is received from the server while a flush waits for the quorum.
        if matches!(self.state, Some((State::Ready, _)))
            && let Poll::Ready(state) = pin!(states.next()).poll(&mut Context::from_waker(Waker::noop()))
        {
            self.note_state(state)?;
        }
        if matches!(self.state, Some((State::Stopping, since)) if self.stop_limit < since.elapsed()) {
            return Ok(Some(format!(
                "it was shut down, and killed after {:?}",
                self.stop_limit
            )));
        }
        let ended = self.process.ended().map_err(|error| self.failure("look at", &error))?;
        Ok(ended.map(|how| how.to_string()))
    }

    /// Returns when it is gone.
    pub fn kill(&mut self) -> Result<(), Ended> {
        self.process
            .kill()
            .map(drop)
            .map_err(|error| self.failure("kill", &error))
    }

    /// Also after a kill: MyISAM tells clients of rows that it has written and not synced, and a disk would have them.
    pub fn complete_log(&mut self) -> bool {
        self.library.changes.hear_rest() || self.exit_code() == Some(0)
    }

    /// Why it has ended before its start was complete. `is_repairable` sees the errors of each such exit.
    pub fn complaints(&mut self, is_repairable: impl FnOnce(&[String]) -> bool) -> Option<String> {
        let code = self.exit_code().filter(|_| self.state.is_none())?;
        let errors = self.process.errors();
        let gave_up = !is_repairable(&errors) && code != 0 && !errors.is_empty();
        gave_up.then(|| format!("{} does not start: {}", self.name, errors.join("\n")))
    }
}

/// Does what [`compute::database::Server::drain`] requires. New transactions cannot be held, so the shutdown that follows rolls them back.
pub fn drain(session: Session, step: Drain) -> Pin<Box<dyn Future<Output = ()>>> {
    Box::pin(async move {
        if step == Drain::Finish {
            let drained = tokio::task::spawn_blocking(move || maintenance::drain(&session)).await;
            if let Err(error) = drained.map_err(io::Error::other).flatten() {
                tracing::warn!(%error, "writer.drain: its transactions are rolled back");
            }
        }
    })
}
