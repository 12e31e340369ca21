//! The pause of one instance process, as its tasks share it, and the socket on which other processes change it.

use std::cell::Cell;
use std::io;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use local_requests::{listen, serve};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::protocol::{self, Connection, Request};
use super::schedule::{Phase, Schedule};
use crate::activity::Inspection;
use crate::metrics::{PAUSES, RESUME_SECONDS, RESUMES};
use crate::pause_marker::PauseMarker;
use crate::status::{InstanceState, SharedStatus};
use crate::task::Task;

/// Further connections wait until one of these has ended.
const CONNECTIONS_MAX: usize = 256;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// A new writer epoch does not pause for this long, so that the command that has caused it sees an available cluster.
const FIRST_AWAKE_TIME: Duration = Duration::from_secs(5);

pub(crate) struct Pausing {
    pub(super) status: SharedStatus,
    pub(super) schedule: watch::Sender<Schedule>,
    began: Instant,
    marker: PauseMarker,
    /// The writer's latest request to this reader.
    inspection: Cell<Option<(Inspection, Connection)>>,
    inspection_arrived: Notify,
}

impl Pausing {
    /// The task serves the socket.
    pub(crate) fn start(status_socket: &Path, status: SharedStatus) -> io::Result<(Rc<Pausing>, Task)> {
        let pausing = Rc::new(Pausing {
            status,
            schedule: watch::Sender::default(),
            began: Instant::now(),
            marker: PauseMarker::beside(status_socket),
            inspection: Cell::default(),
            inspection_arrived: Notify::new(),
        });
        pausing.marker.set(false);
        let (listener, shared) = (listen(&protocol::socket(status_socket))?, pausing.clone());
        let answer = move |stream| shared.clone().answer(Connection::new(stream));
        let serving = Task::spawn(serve(
            listener,
            CONNECTIONS_MAX,
            answer,
            |error| tracing::debug!(%error, "pause.answer"),
        ));
        Ok((pausing, serving))
    }

    /// Resumes a paused writer, or restarts its idle time.
    pub(crate) fn demand(&self, awake_for: Duration) {
        self.schedule
            .send_modify(|schedule| schedule.note_demand(self.now(), awake_for));
    }

    /// Returns when a paused writer has to resume. Cancel-safe.
    pub(crate) async fn demanded(&self) {
        self.reached(|phase| phase != Phase::Paused).await;
    }

    /// The next server is about to start. The instance counts as paused until that one is available.
    pub(crate) fn note_resuming(&self) {
        tracing::info!("instance.resume");
        RESUMES.increment();
        self.marker.set(false);
        let status = &mut *self.status.borrow_mut();
        (status.state, status.activity) = (InstanceState::Starting, "resuming".to_owned());
    }

    /// The writer's server is available.
    pub(crate) fn note_available(&self) {
        match self.end() {
            Some(took) => RESUME_SECONDS.observe_duration(took),
            None => self.demand(FIRST_AWAKE_TIME),
        }
    }

    /// Ends any pause, with or without a server. Returns the time since a resume was demanded.
    pub(crate) fn end(&self) -> Option<Duration> {
        let (status, mut took) = (&mut *self.status.borrow_mut(), None);
        if std::mem::take(&mut status.is_paused) {
            self.marker.set(false);
        }
        status.kept_awake_by.clear();
        self.schedule
            .send_modify(|schedule| took = schedule.note_awake(self.now()));
        took
    }

    /// The server is about to stop.
    pub(super) fn note_paused(&self) {
        tracing::info!("instance.pause");
        PAUSES.increment();
        self.marker.set(true);
        let status = &mut *self.status.borrow_mut();
        (status.is_paused, status.state) = (true, InstanceState::Stopped);
    }

    /// The server has stopped.
    pub(crate) fn note_stopped(&self) {
        let status = &mut *self.status.borrow_mut();
        (status.postmaster_pid, status.cache, status.in_flight_bytes) = (None, None, 0);
        status.activity = "paused until a client needs it".to_owned();
    }

    pub(super) fn now(&self) -> Duration {
        self.began.elapsed()
    }

    pub(super) async fn reached(&self, is_wanted: impl Fn(Phase) -> bool) {
        let mut changes = self.schedule.subscribe();
        let reached = changes.wait_for(|schedule| is_wanted(schedule.phase())).await;
        drop(reached.expect("the sender is borrowed"));
    }

    /// Cancel-safe.
    pub(super) async fn next_inspection(&self) -> (Inspection, Connection) {
        loop {
            match self.inspection.take() {
                Some(request) => return request,
                None => self.inspection_arrived.notified().await,
            }
        }
    }

    async fn answer(self: Rc<Pausing>, mut connection: Connection) -> io::Result<()> {
        match connection.receive(REQUEST_TIMEOUT).await? {
            Request::Resume { awake_for } => {
                self.demand(awake_for);
                let is_paused = self.schedule.borrow().phase() != Phase::Awake;
                connection.send(&is_paused).await?;
                tokio::select! {
                    // The time that the resume has taken is not deducted.
                    () = self.reached(|phase| phase == Phase::Awake) => self.demand(awake_for),
                    () = connection.closed() => {}
                }
            }
            Request::Inspect(inspection) => {
                self.inspection.set(Some((inspection, connection)));
                self.inspection_arrived.notify_one();
            }
            Request::Pause => return Err(io::Error::other("a pause needs a hold")),
        }
        Ok(())
    }
}
