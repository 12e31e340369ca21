//! The writer's instance process, and how it comes to hold the volume. That is the same for a new server and a promoted one.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use metadata_store::Client;
use tokio::time::Instant;
use units::Epoch;
use volume::fleet::{Identities, Pace};
use volume::holder::Holder;
use volume::{FlushParts, RecoveredVolume, Shipper, VolumeDescriptor};

use crate::catalog::{Catalog, SharedCatalog};
use crate::config::Instance;
use crate::copies::Copies;
use crate::database::{Database, VolumeEnd};
use crate::ended::{Ended, broken};
use crate::feed::Feed;
use crate::fleet::FleetWatch;
use crate::gc_horizon::{GcHorizon, log_start};
use crate::holding::Holding;
use crate::lease::Lease;
use crate::log::LogReader;
use crate::mesh::Mesh;
use crate::metadata::Metadata;
use crate::metrics::OPEN_SECONDS;
use crate::pages::{PageSource, ReadSettings, ReadState};
use crate::pauses::Stage;
use crate::pausing::Pausing;
use crate::shipping::Shipping;
use crate::slots::SlotHold;
use crate::state::StateReader;
use crate::status::SharedStatus;
use crate::system::random_bytes;
use crate::task::Task;
use crate::{creation, epoch, recovery};

/// How long the end of the log may take to be read: another group's share of it is not worth more.
const LOG_LIMIT: Duration = Duration::from_secs(2);

/// What goes on from reign to reign.
pub(crate) struct Process<'a, D> {
    pub(crate) instance: &'a Instance,
    pub(crate) database: &'a D,
    pub(crate) control: Client,
    pub(crate) watch: Rc<FleetWatch>,
    pub(crate) mesh: Rc<Mesh>,
    _meshing: [Task; 3],
    pub(crate) status: SharedStatus,
    pub(crate) pausing: Rc<Pausing>,
    /// How far the last reign came.
    pub(crate) stage: Cell<Stage>,
    /// The last order for a backtrack that this process has carried out or refused: the control process's report may be older.
    pub(crate) settled_backtrack: Cell<u64>,
}

/// A recovered volume, to which the epoch has sent nothing yet.
pub(crate) type OpenVolume = (RecoveredVolume, Copies, Holding);

/// An open volume that takes log. The first flush of a writer is durable in it.
pub(crate) struct Held {
    pub(crate) shipping: Shipping,
    pub(crate) holding: Holding,
    pub(crate) gc_horizon: GcHorizon,
    pub(crate) slot_hold: SlotHold,
    pub(crate) feed: Feed,
    pub(crate) catalog: SharedCatalog,
    pub(crate) source: Rc<PageSource>,
    /// The changes of the copies that the source knows of.
    pub(crate) copy_changes: u64,
    pub(crate) next_survey: Instant,
    /// Since when no commit could complete.
    pub(crate) stalled_since: Option<Instant>,
}

impl<'a, D: Database> Process<'a, D> {
    /// Begins to watch the storage nodes.
    pub(crate) fn new(
        instance: &'a Instance,
        database: &'a D,
        status: SharedStatus,
        pausing: Rc<Pausing>,
    ) -> Process<'a, D> {
        let control = instance.control.clone();
        let watch = FleetWatch::start(&control, &instance.caller);
        let (mesh, meshing) = Mesh::start(instance, status.clone(), &watch);
        Process {
            watch,
            mesh,
            _meshing: meshing,
            instance,
            database,
            control,
            status,
            pausing,
            stage: Cell::new(Stage::Recovering),
            settled_backtrack: Cell::new(0),
        }
    }

    /// Takes an epoch and opens the volume, which it makes first if there is none.
    pub(crate) async fn open(&self) -> Result<OpenVolume, Ended> {
        let Process {
            instance,
            status,
            watch,
            ..
        } = self;
        let control = &watch.control.borrow().clone();
        let began = Instant::now();
        let mut taken = epoch::take(instance, control, status).await?;
        if taken.descriptor.is_none() {
            epoch::patiently(status, async || self.mesh.refresh().await).await?;
            if self.mesh.record().is_some_and(|record| !record.is_primary()) {
                return Err(Ended::Broken(
                    "a secondary region gets its volume by seeding".to_owned(),
                ));
            }
            if !instance.makes_volume {
                return Err(Ended::Unusable(
                    "the cluster has no volume: its making broke off".to_owned(),
                ));
            }
            creation::create(instance, self.database, control, status, &taken).await?;
            taken = epoch::take(instance, control, status).await?;
        }
        let epoch = Epoch::from_raw(taken.epoch);
        let text = taken
            .descriptor
            .ok_or_else(|| Ended::Broken("the volume's descriptor is gone".to_owned()))?;
        let descriptor = VolumeDescriptor::parse(&text).map_err(|error| Ended::Unusable(error.to_string()))?;
        if descriptor.engine != self.database.engine() {
            return Err(Ended::OtherEngine);
        }
        tracing::info!(volume = %descriptor.volume, %epoch, "volume.open");
        watch.watch(descriptor.volume);
        let mut copies = Copies::connect(&descriptor.members(), &instance.caller);
        let metadata = Metadata::new(control, epoch, taken.revision);
        let limit = Duration::from_millis(instance.limits.opening_ms_max);
        let lease = Lease::request(instance, epoch, &descriptor, self.watch.dormancy())?;
        let opened = recovery::recover(epoch, descriptor, &metadata, &mut copies, watch, limit, status).await?;
        status.borrow_mut().activity = "acquiring the read lease".to_owned();
        lease.acquire(&opened.descriptor, limit).await?;
        status.borrow_mut().activity = "reading the state at the end of the log".to_owned();
        self.stage.set(Stage::Recovered);
        OPEN_SECONDS.observe_duration(began.elapsed());
        tracing::info!(%epoch, end = %opened.branch, took = ?began.elapsed(), "volume.opened");
        if let Some(group) = &instance.group {
            group.confirm(opened.descriptor.volume, epoch, status).await?;
        }
        let identities = Identities::from_seed(random_bytes()?);
        let holder = Holder::new(epoch, opened.descriptor.clone(), Pace::default(), identities);
        Ok((opened, copies, Holding::new(holder, watch.clone(), metadata, lease)))
    }

    /// A reader of group 0 as of the end of the log.
    pub(crate) fn reader_at_end(&self, opened: &RecoveredVolume, copies: &Copies) -> StateReader {
        StateReader {
            copies: copies.of_lead_group(),
            epoch: opened.path.epoch(),
            at: opened.branch,
            limit: Duration::from_millis(self.instance.limits.opening_ms_max),
        }
    }

    /// A reader of group 0 and the catalog, both as of the end of the log.
    pub(crate) async fn read_end(
        &self,
        opened: &RecoveredVolume,
        copies: &Copies,
    ) -> Result<(StateReader, Catalog), Ended> {
        let reader = self.reader_at_end(opened, copies);
        let descriptor = &opened.descriptor;
        let catalog = reader.catalog(descriptor.geometry(), descriptor.groups.len()).await;
        let catalog = catalog.map_err(|error| broken("the state at the end of the log", &error))?;
        Ok((reader, catalog))
    }

    /// Reads the catalog at the end of the log, and has `restore` prepare a server there.
    pub(crate) async fn restore_at<R>(
        &self,
        opened: &RecoveredVolume,
        copies: &Copies,
        restore: impl AsyncFnOnce(VolumeEnd<'_>) -> Result<(R, FlushParts), Ended>,
    ) -> Result<(Catalog, R, FlushParts), Ended> {
        let (reader, catalog) = self.read_end(opened, copies).await?;
        let log = LogReader::over(
            &opened.descriptor,
            opened.path.clone(),
            copies.read_links.clone(),
            LOG_LIMIT,
        );
        let end = VolumeEnd {
            opened,
            catalog: &catalog,
            reader: &reader,
            log,
        };
        let (restored, flush) = restore(end).await?;
        Ok((catalog, restored, flush))
    }

    /// Makes the flush durable with which a server begins.
    pub(crate) async fn ship_first(&self, shipping: &mut Shipping, flush: FlushParts) -> Result<(), Ended> {
        let (end, limit) = (flush.end, Duration::from_millis(self.instance.limits.opening_ms_max));
        shipping.submit(flush)?;
        match shipping.until(limit, |shipper| end <= shipper.durable()).await? {
            true => Ok(()),
            false => Err(Ended::Broken(
                "no write quorum took the first record of the server".to_owned(),
            )),
        }
    }

    /// Ships a writer's first flush, which `restore` makes.
    pub(crate) async fn hold<R>(
        &self,
        volume: OpenVolume,
        restore: impl AsyncFnOnce(VolumeEnd<'_>) -> Result<(R, FlushParts), Ended>,
    ) -> Result<(Held, R), Ended> {
        let (catalog, restored, flush) = self.restore_at(&volume.0, &volume.1, restore).await?;
        Ok((self.hold_with(volume, catalog, Some(flush)).await?, restored))
    }

    /// Begins to ship log and to feed readers. `catalog` is as of the end of the log.
    pub(crate) async fn hold_with(
        &self,
        (opened, copies, holding): OpenVolume,
        catalog: Catalog,
        first: Option<FlushParts>,
    ) -> Result<Held, Ended> {
        let (epoch, limits) = (opened.path.epoch(), &self.instance.limits);
        let gc_horizon = GcHorizon::new(&opened.descriptor, catalog.durable_times.as_ref(), opened.branch);
        let mut shipper = Shipper::of(opened, limits.of_shipper());
        shipper.hold_journals(self.mesh.hold(limits.hold_bytes_max));
        shipper.raise_floor(log_start(&catalog));
        let mut shipping = Shipping::new(shipper, copies)?;
        if let Some(flush) = first {
            self.ship_first(&mut shipping, flush).await?;
        }

        let (catalog, settings) = (
            SharedCatalog::new(catalog),
            ReadSettings::new(&self.instance.caller, limits),
        );
        let state = ReadState::new(
            epoch,
            (catalog.clone(), shipping.groups.clone()),
            shipping.durable(),
            settings,
        );
        let source = PageSource::new(state, shipping.copies.reads.clone());
        let (descriptor, path) = (holding.holder.descriptor().clone(), shipping.shipper.path().clone());
        source.history.replace(Some((descriptor, path)));
        let feed = Feed::start(
            self.instance,
            holding.holder.descriptor(),
            shipping.groups.clone(),
            shipping.durable(),
        );
        let feed = feed.map_err(|error| broken("listen for readers", &error))?;
        Ok(Held {
            shipping,
            holding,
            gc_horizon,
            slot_hold: SlotHold::default(),
            feed,
            catalog,
            source,
            copy_changes: 0,
            next_survey: Instant::now(),
            stalled_since: None,
        })
    }
}
