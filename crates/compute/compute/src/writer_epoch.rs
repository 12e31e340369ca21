//! One writer epoch, from volume recovery to the end of its last server. It has several servers only if the cluster pauses.

mod paused;

use std::pin::pin;
use std::time::Duration;

use global_state::report::State;
use tokio::sync::watch;
use tokio::time::{Instant, Interval};
use units::{Lsn, Position};
use volume::Shipper;
use wire_format::feed::{Drain, StartingPoint};

use crate::activity::Hold;
use crate::database::{Database, Received, Server, VolumeEnd};
use crate::ended::Ended;
use crate::global::switchover::Draining;
use crate::group_commit::GroupCommit;
use crate::holding::Growth;
use crate::idle::{IDLE_TICK, Idleness};
use crate::pauses::Stage;
use crate::pausing::protocol::Connection;
use crate::pausing::{self, Holds};
use crate::process::{Held, Process};
use crate::shipping::TICK;
use crate::status::{InstanceState, Role};
use crate::system::now_us;

/// How long the volume may take for what completes the log after an orderly end,
const COMPLETION_LIMIT: Duration = Duration::from_secs(5);
/// and the last copies after the quorum.
const LAST_COPIES_LIMIT: Duration = Duration::from_millis(500);

struct WriterEpoch<'a, D: Database> {
    process: &'a Process<'a, D>,
    held: Held,
    idleness: Idleness,
    /// Once the server has started: where the changes end that it made for that.
    start_end: Option<Lsn>,
    /// Set while the server stops for a pause.
    pause_hold: Option<Hold>,
    /// These readers resume when their connections are dropped.
    paused_readers: Vec<(String, Connection)>,
}

impl<D: Database> Process<'_, D> {
    /// Runs one writer epoch to its end: a new one, or one that a promotion has begun. When it returns, every process of
    /// its server is gone.
    pub(crate) async fn run_writer_epoch(
        &self,
        promoted: Option<(Held, D::Server)>,
        mut stop: watch::Receiver<bool>,
    ) -> Ended {
        self.stage.set(Stage::Recovering);
        let begun = match promoted {
            Some(promoted) => Ok(promoted),
            None => tokio::select! {
                begun = self.begin() => begun,
                _ = stop.wait_for(|stop| *stop) => return Ended::Stopped,
            },
        };
        let (mut writer_epoch, mut server) = match begun {
            Ok((held, server)) => (self.writer_epoch_of(held), server),
            Err(ended) => return ended,
        };
        loop {
            server = match writer_epoch.run_until_resumed(server, &mut stop).await {
                Ok(next) => next,
                Err(ended) => return ended,
            };
        }
    }

    /// Everything up to the moment at which the server is started.
    async fn begin(&self) -> Result<(Held, D::Server), Ended> {
        self.choose_volume(|| self.database.check_settings()).await?;
        let volume = self.open_as_primary(|| self.database.check_settings()).await?;
        let restore = async |end: VolumeEnd<'_>| {
            self.status.borrow_mut().activity = "creating the data directory".to_owned();
            self.database.restore(end).await
        };
        let (held, restored) = self.hold(volume, restore).await?;
        let server = self
            .database
            .start(restored, held.catalog.clone(), held.source.clone())?;
        Ok((held, server))
    }

    fn writer_epoch_of(&self, held: Held) -> WriterEpoch<'_, D> {
        self.mesh.note_writer(held.feed.starting_points());
        let mut status = self.status.borrow_mut();
        status.role = Some(Role::Writer);
        status.epoch = Some(held.shipping.shipper.epoch().raw());
        WriterEpoch {
            process: self,
            held,
            idleness: Idleness::default(),
            start_end: None,
            pause_hold: None,
            paused_readers: Vec::new(),
        }
    }
}

impl<D: Database> WriterEpoch<'_, D> {
    /// Runs a server to its end. If that is a pause, this returns the next server, and otherwise the end of the epoch.
    async fn run_until_resumed(
        &mut self,
        server: D::Server,
        stop: &mut watch::Receiver<bool>,
    ) -> Result<D::Server, Ended> {
        self.run_until_paused(server, stop).await?;
        self.process.database.release_memory();
        self.stay_paused(stop).await?;
        tokio::select! {
            resumed = self.resume() => resumed,
            _ = stop.wait_for(|stop| *stop) => Err(Ended::Stopped),
        }
    }

    /// When this returns, every process of the server is gone.
    async fn run_until_paused(&mut self, mut server: D::Server, stop: &mut watch::Receiver<bool>) -> Result<(), Ended> {
        self.process.status.borrow_mut().postmaster_pid = Some(server.pid());
        self.process.status.borrow_mut().activity = format!("starting {}", D::NAME);
        let shipped = self.ship(&mut server, stop).await;
        self.process.status.borrow_mut().activity = format!("ending {}", D::NAME);
        // At once, never gracefully: a graceful stop would show commits that no quorum acknowledged. After a clean stop there
        // is nothing left to kill.
        server.kill()?;
        if self.process.mesh.is_switching_over() {
            self.process.mesh.crash_point("switchover-stopped");
        }
        let is_pausing = self.pause_hold.take().is_some() && shipped.is_ok() && !*stop.borrow();
        let is_in_order = self.end_in_order(&mut server).await.unwrap_or_else(|why| {
            tracing::warn!(?why, "instance.end: the next writer begins as after a crash");
            false
        });
        if is_in_order && !is_pausing {
            self.announce_end().await;
        }
        self.start_end = None;
        match shipped {
            Ok(()) if is_pausing && is_in_order => Ok(()),
            Ok(()) if is_pausing => Err(Ended::Broken(format!("{} did not stop in order for a pause", D::NAME))),
            Ok(()) if *stop.borrow() => Err(Ended::Stopped),
            Ok(()) => Err(Ended::Reassigned),
            Err(ended @ Ended::Broken(_)) => Err(server.complaints().map_or(ended, Ended::Refused)),
            Err(ended) => Err(ended),
        }
    }

    /// Ships the server's log until the server has stopped as it was told, or something ends the writer epoch.
    async fn ship(&mut self, server: &mut D::Server, stop: &mut watch::Receiver<bool>) -> Result<(), Ended> {
        let mut ticks = tokio::time::interval(TICK);
        let (mut deadline, mut draining) = (None, Draining::default());
        let process = self.process;
        let mut group_commit = GroupCommit::new(Duration::from_millis(process.instance.limits.commit_delay_ms_max));
        let mut until_idle = pin!(pausing::until_idle(
            process.instance,
            &process.pausing,
            process.database.inspector(Role::Writer)
        ));
        loop {
            let has_room = self.held.shipping.shipper.can_submit();
            tokio::select! {
                Some(event) = self.held.shipping.copies.events.recv() => {
                    self.held.shipping.events_from(event)?;
                    if D::PIPELINES_COMMITS && !has_room && self.held.shipping.shipper.can_submit() {
                        group_commit.after_flush(server, self.held.shipping.shipper.durable(), self.held.source.state())?;
                    }
                }
                received = group_commit.receive(server), if has_room => {
                    self.note_work(&mut ticks)?;
                    match received? {
                        Received::StreamStarted => self.note_start(server)?,
                        // The writer epoch notices a dead server at once, not with the next tick.
                        Received::StreamEnded if Self::has_ended(server, deadline.is_some())? => return Ok(()),
                        Received::StreamEnded | Received::Log => {}
                    }
                    self.submit_flushes(server)?;
                }
                () = self.held.shipping.groups.wanting.notified() => self.held.shipping.wake_wanted()?,
                steps = self.held.feed.heard() => for (step, done) in steps {
                    self.note_work(&mut ticks)?;
                    self.drain(server, step, done);
                },
                _ = ticks.tick() => {
                    self.tick(server)?;
                    if Self::has_ended(server, deadline.is_some())? || deadline.is_some_and(|deadline| self.must_kill(deadline)) {
                        return Ok(());
                    }
                    if deadline.is_none() && server.needs_restart() {
                        deadline = Some(self.stop_server(server)?);
                    }
                    draining.follow(&process.mesh, server, &process.instance.topology.async_commits);
                    self.idleness.note_tick(deadline.is_some() || self.has_work());
                    if self.idleness.is_idle() {
                        ticks.reset_after(IDLE_TICK);
                    }
                }
                () = draining.finished(&process.mesh), if deadline.is_none() => match D::STOPS_FOR_SWITCHOVER {
                    true => deadline = Some(self.stop_server(server)?),
                    false => return Err(Ended::Reassigned),
                },
                _ = stop.wait_for(|stop| *stop), if deadline.is_none() => {
                    tracing::info!("instance.stop");
                    deadline = Some(self.stop_server(server)?);
                }
                Holds { own, readers } = &mut until_idle, if deadline.is_none() && process.stage.get() == Stage::Available => {
                    (self.pause_hold, self.paused_readers) = (own, readers);
                    // If the epoch breaks from here on, this process begins the next one, because no reader has a server.
                    process.stage.set(Stage::Recovering);
                    self.note_work(&mut ticks)?;
                    deadline = Some(self.stop_server(server)?);
                }
            }
            self.acknowledge(server).await?;
        }
    }

    /// Releases the commits that are durable, as far as the global database permits.
    async fn acknowledge(&self, server: &mut D::Server) -> Result<(), Ended> {
        self.process.mesh.note_shipped(&self.held.shipping);
        let permitted = self.process.mesh.acknowledge(
            self.held.source.durable(),
            self.held.feed.progress(),
            self.start_end.is_none(),
        );
        let Some((durable, readers)) = permitted else {
            tracing::warn!("global.fence: this region's term has ended, so {} is killed", D::NAME);
            return Err(Ended::Reassigned);
        };
        server.report(durable, readers).await;
        Ok(())
    }

    /// Takes a step of a planned failover in the background.
    fn drain(&self, server: &D::Server, step: Drain, done: watch::Sender<()>) {
        self.process.pausing.demand(2 * step.limit());
        let draining = server.drain(step);
        tokio::task::spawn_local(async move {
            draining.await;
            done.send_replace(());
        });
    }

    /// Whether it is useless to wait any longer for a server that was asked to stop.
    fn must_kill(&self, deadline: Instant) -> bool {
        let why = match self.process.mesh.is_rpo_exceeded() {
            true => "cannot end in order while commits wait for the RPO",
            false if deadline < Instant::now() => "did not end in time",
            false => return false,
        };
        tracing::warn!("instance.stop: {} {why} and is killed", D::NAME);
        true
    }

    /// Asks the server to stop in order, and returns the time at which it is killed.
    fn stop_server(&self, server: &mut D::Server) -> Result<Instant, Ended> {
        self.process.status.borrow_mut().state = InstanceState::Stopped;
        server.stop()?;
        Ok(Instant::now() + Duration::from_millis(self.process.instance.limits.stop_ms_max))
    }

    /// Returns to regular ticks. The shipper first gets the time, from which it measures how long the next flush takes.
    fn note_work(&mut self, ticks: &mut Interval) -> Result<(), Ended> {
        if self.idleness.note_work() {
            ticks.reset();
            self.held.shipping.tick()?;
        }
        Ok(())
    }

    /// Whether the server is starting, log is in flight or a segment is being replaced.
    fn has_work(&self) -> bool {
        self.process.stage.get() != Stage::Available || self.held.has_work()
    }

    /// What came at once is a few flushes at most: the writer epoch looks at the window before it takes more.
    fn submit_flushes(&mut self, server: &mut D::Server) -> Result<(), Ended> {
        let written_at_us = now_us().unsigned_abs();
        while let Some(mut flush) = server.next_flush(written_at_us)? {
            self.held.gc_horizon.ride_along(&mut flush);
            self.held
                .feed
                .keep(self.held.shipping.shipper.sent_end(), &flush, written_at_us);
            self.held.shipping.submit(flush)?;
        }
        Ok(())
    }

    /// Whether the server has ended, as it was told to. If it ended by itself, so does the writer epoch.
    fn has_ended(server: &mut D::Server, is_stopping: bool) -> Result<bool, Ended> {
        match server.ended()? {
            Some(how) if !is_stopping => Err(Ended::Broken(format!("{} ended ({how})", D::NAME))),
            ended => Ok(ended.is_some()),
        }
    }

    fn tick(&mut self, server: &mut D::Server) -> Result<(), Ended> {
        self.held.raise_floor(self.process, Lsn::MAX);
        self.held.shipping.tick()?;
        self.maintain(|| server.starting_point())?;
        let status = &mut *self.process.status.borrow_mut();
        server.tick(status);
        status.in_flight_bytes = server.log_end().raw().saturating_sub(status.durable.raw());
        Ok(())
    }

    /// The part of a tick that repairs the volume and serves the feed, with or without a server.
    fn maintain(&mut self, starting_point: impl FnOnce() -> Option<StartingPoint>) -> Result<(), Ended> {
        if self.start_end.is_some_and(|end| end <= self.held.source.durable()) {
            self.held.holding.holder.note_started();
        }
        // A server that starts may log settings that a reader has to start with.
        let has_started = self.process.stage.get() == Stage::Available;
        let is_amended = self
            .held
            .maintain(self.process, Growth::WhenFull, || has_started.then(starting_point)?)?;
        if is_amended && self.process.status.borrow().state != InstanceState::Stopped {
            self.become_available_if_started();
        }
        Ok(())
    }

    fn note_start(&mut self, server: &mut D::Server) -> Result<(), Ended> {
        if self.start_end.is_none() {
            let report = server.start_report()?;
            report
                .notices
                .iter()
                .for_each(|notice| tracing::warn!(notice, "instance.start"));
            let status = &mut *self.process.status.borrow_mut();
            // The operator may not have seen the notices from before the pause yet.
            if !status.is_paused || !report.notices.is_empty() {
                status.notices = report.notices;
            }
            self.start_end = Some(report.end);
        }
        self.become_available_if_started();
        Ok(())
    }

    /// A fork is available only once its first start is recorded, so no later start undoes what an operator does in response.
    fn become_available_if_started(&mut self) {
        let has_started = self.start_end.is_some() && self.held.holding.holder.descriptor().first_start.is_none();
        if has_started && self.process.stage.replace(Stage::Available) != Stage::Available {
            self.process.pausing.note_available();
            self.process.mesh.note_state(State::Writing, None);
            self.paused_readers.clear();
            let status = &mut *self.process.status.borrow_mut();
            (status.activity, status.failure, status.failed_starts_count) = (String::new(), None, 0);
            if self
                .process
                .instance
                .group
                .as_ref()
                .is_none_or(|group| group.note_start())
            {
                status.state = InstanceState::Available;
            }
            tracing::info!("instance.available");
        }
    }

    /// Keeps what the server left, if it ended in order or never came to begin.
    /// Returns whether it did, in which case all its log is durable.
    async fn end_in_order(&mut self, server: &mut D::Server) -> Result<bool, Ended> {
        if !server.complete_log()? {
            return Ok(false);
        }
        let deadline = Instant::now() + COMPLETION_LIMIT;
        while let Some(flush) = server.next_flush(now_us().unsigned_abs())? {
            self.wait_for(deadline, Shipper::can_submit).await?;
            self.held.shipping.submit(flush)?;
        }
        let end = server.log_end();
        self.wait_for(deadline, |shipper| shipper.durable() == end).await?;
        server.bequeath(Position::new(self.held.shipping.shipper.epoch(), end))?;
        tracing::info!(%end, "instance.end: in order");
        Ok(self.held.shipping.shipper.sent_end() == end)
    }

    async fn announce_end(&mut self) {
        match self
            .held
            .shipping
            .until(LAST_COPIES_LIMIT, Shipper::has_told_the_end)
            .await
        {
            // The connections send it meanwhile.
            Ok(true) => tokio::time::sleep(2 * TICK).await,
            told => tracing::info!(
                ?told,
                "instance.end: storage nodes that end now keep log for each other"
            ),
        }
    }

    async fn wait_for(&mut self, deadline: Instant, is_reached: impl Fn(&Shipper) -> bool) -> Result<(), Ended> {
        let left = deadline.saturating_duration_since(Instant::now());
        match self.held.shipping.until(left, is_reached).await? {
            true => Ok(()),
            false => Err(Ended::Broken(
                "no write quorum took the end of the log in time".to_owned(),
            )),
        }
    }
}
