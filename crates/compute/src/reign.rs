//! One reign: from its epoch to its end.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use control_plane::Client;
use tokio::sync::watch;
use tokio::time::Instant;
use units::{Epoch, GroupId, Position};
use volume::fleet::{Identities, Pace};
use volume::holder::Holder;
use volume::{Opened, Shipper, ShipperLimits, VolumeDescriptor};

use crate::catalog::Catalog;
use crate::config::Instance;
use crate::copies::Copies;
use crate::database::{Database, Received, Server, VolumeEnd};
use crate::ended::{Ended, broken};
use crate::fleet::FleetWatch;
use crate::floor::Floor;
use crate::holding::Holding;
use crate::log::LogReader;
use crate::metadata::Metadata;
use crate::metrics::OPEN_SECONDS;
use crate::pages::PageSource;
use crate::pauses::Stage;
use crate::shipping::{Shipping, TICK};
use crate::state::StateReader;
use crate::status::{InstanceState, Role, SharedStatus};
use crate::system::{now_us, random_bytes};
use crate::{creation, epoch, open};

/// How long the end of the log may take to be read: another group's share of it is not worth more.
const LOG_LIMIT: Duration = Duration::from_secs(2);
/// How long the volume may take for what completes the log after an orderly end,
const COMPLETION_LIMIT: Duration = Duration::from_secs(5);
/// and the last copies after the quorum.
const LAST_COPIES_LIMIT: Duration = Duration::from_millis(500);

/// What goes on from reign to reign.
pub(crate) struct Process<D> {
    pub(crate) instance: Instance,
    pub(crate) database: D,
    pub(crate) control: Client,
    pub(crate) watch: Rc<FleetWatch>,
    pub(crate) status: SharedStatus,
    /// How far the last reign came.
    pub(crate) stage: Cell<Stage>,
}

struct Reign<'a, D: Database> {
    process: &'a Process<D>,
    server: D::Server,
    shipping: Shipping,
    holding: Holding,
    floor: Floor,
    catalog: Rc<RefCell<Catalog>>,
    source: Rc<PageSource>,
    /// The changes of the copies that the source knows of.
    copy_changes: u64,
}

impl<D: Database> Process<D> {
    /// Runs one reign to its end. When it returns, every process of its server is gone.
    pub(crate) async fn reign(&self, mut stop: watch::Receiver<bool>) -> Ended {
        self.stage.set(Stage::Opening);
        let begun = tokio::select! {
            begun = self.begin() => begun,
            _ = stop.wait_for(|stop| *stop) => return Ended::Stopped,
        };
        let mut reign = match begun {
            Ok(reign) => reign,
            Err(ended) => return ended,
        };
        let ended = reign.ship(&mut stop).await.err().unwrap_or(Ended::Stopped);
        self.status.borrow_mut().activity = format!("ending {}", D::NAME);
        // At once, never gracefully: a graceful stop would show commits that no quorum acknowledged. After a clean stop there
        // is nothing left to kill.
        if let Err(ended) = reign.server.kill() {
            return ended;
        }
        if let Err(why) = reign.end_in_order().await {
            tracing::warn!(?why, "instance.end: the next writer begins as after a crash");
        }
        match ended {
            Ended::Broken(_) => reign.server.complaints().map_or(ended, Ended::Refused),
            ended => ended,
        }
    }

    /// Takes an epoch and opens the volume, which it makes first if there is none.
    async fn open(&self) -> Result<(Opened, Copies, Holding), Ended> {
        let Process {
            instance,
            control,
            status,
            watch,
            ..
        } = self;
        let began = Instant::now();
        epoch::claim(instance, control, status).await?;
        self.database.check_settings()?;
        let mut taken = epoch::take(instance, control, status).await?;
        if taken.descriptor.is_none() {
            creation::create(instance, &self.database, control, status, &taken).await?;
            taken = epoch::take(instance, control, status).await?;
        }
        let epoch = Epoch::from_raw(taken.epoch);
        let text = taken
            .descriptor
            .ok_or_else(|| Ended::Broken("the volume's descriptor is gone".to_owned()))?;
        let descriptor = VolumeDescriptor::parse(&text).map_err(|error| Ended::Unusable(error.to_string()))?;
        if descriptor.engine != D::ENGINE {
            let why = format!(
                "the volume has the log of {}, and this instance runs {}",
                descriptor.engine,
                D::ENGINE
            );
            return Err(Ended::Unusable(why));
        }
        tracing::info!(volume = %descriptor.volume, %epoch, "volume.open");
        let mut copies = Copies::connect(&descriptor.members(), &instance.caller);
        let metadata = Metadata::new(control, epoch, taken.revision);
        let limit = Duration::from_millis(instance.limits.opening_ms_max);
        let opened = open::open(epoch, descriptor, &metadata, &mut copies, watch, limit, status).await?;
        self.stage.set(Stage::Opened);
        OPEN_SECONDS.observe_duration(began.elapsed());
        tracing::info!(%epoch, end = %opened.branch, took = ?began.elapsed(), "volume.opened");
        let identities = Identities::from_seed(random_bytes()?);
        let holder = Holder::new(epoch, opened.descriptor.clone(), Pace::default(), identities);
        Ok((opened, copies, Holding::new(holder, watch.clone(), metadata)))
    }

    /// Everything up to the moment at which the server is started.
    async fn begin(&self) -> Result<Reign<'_, D>, Ended> {
        let (opened, copies, holding) = self.open().await?;
        self.status.borrow_mut().activity = "making the data directory".to_owned();
        let (epoch, descriptor, limits) = (opened.path.epoch(), &opened.descriptor, &self.instance.limits);
        let limit = Duration::from_millis(limits.opening_ms_max);
        let reader = StateReader {
            copies: copies.of_lead_group(),
            epoch,
            at: opened.branch,
            limit,
        };
        let catalog = reader.catalog(descriptor.geometry(), descriptor.groups.len()).await;
        let catalog = catalog.map_err(|error| broken("the state at the end of the log", &error))?;
        let mut log = LogReader::new(descriptor, opened.path.clone(), &self.instance.caller, LOG_LIMIT);
        log.know(GroupId::LEAD, copies.of_lead_group());
        let end = VolumeEnd {
            opened: &opened,
            catalog: &catalog,
            reader: &reader,
            log,
        };
        let (restored, flush) = self.database.restore(end).await?;

        let floor = Floor::new(descriptor, catalog.durable_times.as_ref(), opened.branch);
        let shipper_limits = ShipperLimits {
            window_bytes_max: limits.window_bytes_max,
            small_flushes_max: limits.small_flushes_max,
            full_lag_max: Duration::from_millis(limits.full_lag_ms_max),
            retained_bytes_max: limits.retained_bytes_max,
        };
        let mut shipping = Shipping::new(Shipper::of(opened, shipper_limits), copies)?;
        let end = flush.end;
        shipping.submit(flush)?;
        if !shipping.until(limit, |shipper| end <= shipper.durable()).await? {
            return Err(Ended::Broken(
                "no write quorum took the first record of the reign".to_owned(),
            ));
        }

        let catalog = Rc::new(RefCell::new(catalog));
        let source = Rc::new(PageSource::new(
            epoch,
            shipping.copies.reads.clone(),
            (catalog.clone(), shipping.groups.clone()),
            shipping.durable(),
            Duration::from_millis(limits.page_read_ms_max),
            Duration::from_millis(limits.hedge_ms),
        ));
        let server = self.database.start(restored, catalog.clone(), source.clone())?;
        let mut status = self.status.borrow_mut();
        status.role = Some(Role::Writer);
        status.epoch = Some(epoch.raw());
        status.postmaster_pid = Some(server.pid());
        status.activity = format!("starting {}", D::NAME);
        Ok(Reign {
            process: self,
            server,
            shipping,
            holding,
            floor,
            catalog,
            source,
            copy_changes: 0,
        })
    }
}

impl<D: Database> Reign<'_, D> {
    /// Ships the server's log until the server has stopped as it was told, or something ends the reign.
    async fn ship(&mut self, stop: &mut watch::Receiver<bool>) -> Result<(), Ended> {
        let mut ticks = tokio::time::interval(TICK);
        let mut deadline: Option<Instant> = None;
        loop {
            let has_room = self.shipping.shipper.can_submit();
            tokio::select! {
                Some(event) = self.shipping.copies.events.recv() => {
                    self.shipping.event(event)?;
                    while let Ok(event) = self.shipping.copies.events.try_recv() {
                        self.shipping.event(event)?;
                    }
                }
                received = self.server.receive(), if has_room => {
                    match received? {
                        Received::StreamStarted => self.become_available(),
                        // The reign notices a dead server at once, not with the next tick.
                        Received::StreamEnded if self.has_ended(deadline.is_some())? => return Ok(()),
                        Received::StreamEnded | Received::Log => {}
                    }
                    self.submit_flushes()?;
                }
                _ = ticks.tick() => {
                    self.tick()?;
                    if self.has_ended(deadline.is_some())? {
                        return Ok(());
                    }
                    if deadline.is_some_and(|deadline| deadline < Instant::now()) {
                        tracing::warn!("instance.stop: {} did not end in time and is killed", D::NAME);
                        return Ok(());
                    }
                }
                _ = stop.wait_for(|stop| *stop), if deadline.is_none() => {
                    tracing::info!("instance.stop");
                    self.process.status.borrow_mut().state = InstanceState::Stopped;
                    self.server.stop()?;
                    deadline = Some(Instant::now() + Duration::from_millis(self.process.instance.limits.stop_ms_max));
                }
            }
            self.server.report(self.source.durable()).await;
        }
    }

    /// What came at once is a few flushes at most: the reign looks at the window before it takes more.
    fn submit_flushes(&mut self) -> Result<(), Ended> {
        let written_at_us = now_us().unsigned_abs();
        while let Some(mut flush) = self.server.next_flush(written_at_us)? {
            self.floor.ride_along(&mut flush);
            self.shipping.submit(flush)?;
        }
        Ok(())
    }

    /// Whether the server has ended, as it was told to. If it ended by itself, so does the reign.
    fn has_ended(&mut self, is_stopping: bool) -> Result<bool, Ended> {
        match self.server.ended()? {
            Some(how) if !is_stopping => Err(Ended::Broken(format!("{} ended ({how})", D::NAME))),
            ended => Ok(ended.is_some()),
        }
    }

    fn tick(&mut self) -> Result<(), Ended> {
        let durable = self.source.durable();
        let needed = self
            .source
            .lowest_read_point()
            .min(self.server.log_needed_from(durable));
        let floor = self.floor.tick(self.holding.holder.descriptor(), durable, needed);
        self.shipping.shipper.raise_floor(floor);
        self.shipping.tick()?;
        self.holding
            .tick(&mut self.catalog.borrow_mut().stripes, &mut self.shipping)?;
        self.shipping.wake_wanted()?;
        if self.copy_changes != self.shipping.copies.changes {
            self.copy_changes = self.shipping.copies.changes;
            self.source.set_copies(self.shipping.copies.reads.clone());
        }
        self.tell();
        Ok(())
    }

    /// Tells in the status where everything stands.
    fn tell(&mut self) {
        let status = &mut *self.process.status.borrow_mut();
        self.server.tick(status);
        self.holding.tell(status);
        let (shipper, catalog) = (&self.shipping.shipper, self.catalog.borrow());
        let page_bytes = D::ENGINE.page_bytes() as u64;
        (status.durable, status.floor) = (shipper.durable(), shipper.floor());
        status.durable_lsn = Some(status.durable.to_string());
        status.floor_lsn = Some(status.floor.to_string());
        status.in_flight_bytes = self.server.log_end().raw().saturating_sub(status.durable.raw());
        status.size_bytes = catalog.blocks() * page_bytes;
        status.groups = catalog.stripes.groups_count() as u64;
        status.free_bytes = catalog.stripes.free_blocks() * page_bytes;
        status.retention_seconds = self.floor.window_seconds();
        status.log_bytes_shipped = self.shipping.copies.bytes_sent.get();
        status.pages_read = self.source.pages_read.get();
        status.copies = shipper.standing();
        let silent = status.copies.iter().filter(|copy| !copy.live);
        status.quorum.missing = silent.map(|copy| copy.member.node.clone()).collect();
        (status.quorum.write, status.quorum.read) = (shipper.writable().into(), shipper.readable().into());
    }

    fn become_available(&mut self) {
        if self.process.stage.replace(Stage::Available) != Stage::Available {
            let status = &mut *self.process.status.borrow_mut();
            (status.state, status.activity, status.failure) = (InstanceState::Available, String::new(), None);
            tracing::info!("instance.available");
        }
    }

    /// Keeps what the server left, if it ended in order or never came to begin.
    async fn end_in_order(&mut self) -> Result<(), Ended> {
        if !self.server.complete_log()? {
            return Ok(());
        }
        let deadline = Instant::now() + COMPLETION_LIMIT;
        while let Some(flush) = self.server.next_flush(now_us().unsigned_abs())? {
            self.wait_for(deadline, Shipper::can_submit).await?;
            self.shipping.submit(flush)?;
        }
        let end = self.server.log_end();
        self.wait_for(deadline, |shipper| shipper.durable() == end).await?;
        self.server
            .bequeath(Position::new(self.shipping.shipper.epoch(), end))?;
        tracing::info!(%end, "instance.end: in order");
        match self.shipping.until(LAST_COPIES_LIMIT, Shipper::has_told_the_end).await {
            // The connections send it meanwhile.
            Ok(true) => tokio::time::sleep(2 * TICK).await,
            told => tracing::info!(
                ?told,
                "instance.end: storage nodes that end now keep log for each other"
            ),
        }
        Ok(())
    }

    async fn wait_for(&mut self, deadline: Instant, is_reached: impl Fn(&Shipper) -> bool) -> Result<(), Ended> {
        let left = deadline.saturating_duration_since(Instant::now());
        match self.shipping.until(left, is_reached).await? {
            true => Ok(()),
            false => Err(Ended::Broken(
                "no write quorum took the end of the log in time".to_owned(),
            )),
        }
    }
}
