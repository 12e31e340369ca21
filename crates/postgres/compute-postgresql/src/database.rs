//! PostgreSQL on this host: its settings, and the data directory that each writer epoch makes for it.

use std::cell::RefCell;
use std::os::unix::fs::MetadataExt;
use std::rc::Rc;
use std::time::Duration;

use compute::activity::Inspector;
use compute::catalog::{Catalog, SharedCatalog};
use compute::database::{Conversion, Converted, Database, FirstContents, ReaderStart, VolumeEnd};
use compute::metrics::SPILL_BYTES;
use compute::pages::PageSource;
use compute::slots::SlotStatus;
use compute::status::Role;
use compute::system::now_us;
use compute::topology::Topology;
use compute::{Ended, broken};
use pg_datadir::{BootstrapDirectory, blob};
use telemetry::metrics::Scrape;
use units::{EngineId, Lsn, Position, VolumeId};
use volume::{FlushParts, RecoveredVolume};

use crate::cache::Cache;
use crate::catalog::tablespaces;
use crate::config::{InstanceConfig, Managed};
use crate::derived_settings::{raised_limits, switch_for_slots};
use crate::first_flush::{checkpoint_flush, marks_of};
use crate::first_start::Subscriptions;
use crate::last_page::LogFacts;
use crate::launched::KILL_LIMIT;
use crate::maintenance::activity::ServerInspector;
use crate::server::{Restored, Running};
use crate::settings_check::{self, Depth, SettingsError};
use crate::settings_files::SettingsFiles;
use crate::settings_that_worked::SettingsThatWorked;
use crate::standby::HotStandby;
use crate::{data_directory, first_contents, import, inheritance, log_end, postgresql, slots, state, user_settings};

/// How often the settings files are looked at while PostgreSQL does not start with them.
const SETTINGS_POLL: Duration = Duration::from_millis(200);

/// What outlives each run of PostgreSQL.
pub(crate) struct PostgreSql {
    config: Rc<InstanceConfig>,
    topology: Rc<Topology>,
    cache: Rc<RefCell<Cache>>,
    /// The files that were checked last,
    checked: RefCell<Option<(SettingsFiles, Managed)>>,
    /// and their settings, if PostgreSQL takes them.
    accepted: RefCell<Option<SettingsThatWorked>>,
}

impl PostgreSql {
    pub(crate) fn new(config: InstanceConfig, topology: Rc<Topology>) -> PostgreSql {
        PostgreSql {
            config: Rc::new(config),
            topology,
            cache: Rc::default(),
            checked: RefCell::default(),
            accepted: RefCell::default(),
        }
    }

    fn settings(&self) -> (SettingsFiles, Managed) {
        (
            SettingsFiles::read(&self.config.directory),
            self.config.latest_managed(),
        )
    }
}

impl Database for PostgreSql {
    const NAME: &str = "PostgreSQL";
    const STOPS_FOR_SWITCHOVER: bool = false;
    const PIPELINES_COMMITS: bool = true;
    const HAS_PHYSICAL_READERS: bool = true;
    type Restored = Restored;
    type Server = Running;
    type Standby = HotStandby;

    fn engine(&self) -> EngineId {
        self.config.major.engine_id()
    }

    fn check_settings(&self) -> Result<(), Ended> {
        self.checked.replace(Some(self.settings()));
        self.accepted
            .replace(Some(user_settings(&self.config, self.accepted.take())?));
        Ok(())
    }

    fn first_contents(&self) -> Result<FirstContents, Ended> {
        let data = import::make_cluster(&self.config).map_err(|error| broken("make the first cluster", &error))?;
        first_contents::read(&data).map_err(|error| broken("import the first cluster", &error))
    }

    async fn convert(&self, conversion: Conversion<'_>) -> std::io::Result<Converted> {
        crate::upgrade::convert(&self.config, conversion).await
    }

    fn log_needed_from(durable: Lsn) -> Lsn {
        crate::server::log_needed_from(durable)
    }

    fn slots(catalog: &Catalog, volume: VolumeId) -> Vec<SlotStatus> {
        slots::status(catalog, volume)
    }

    fn identifier_counter(opened: &RecoveredVolume, _: &Catalog) -> Result<u32, Ended> {
        Ok(marks_of(opened)?.state.next_oid)
    }

    async fn restore(&self, mut end: VolumeEnd<'_>) -> Result<(Restored, FlushParts), Ended> {
        let (config, opened) = (&*self.config, end.opened);
        let (volume, epoch) = (opened.descriptor.volume, opened.path.epoch());
        import::clear_scratch(config).map_err(|error| broken("remove what the volume was made from", &error))?;
        postgresql::clear_predecessor(&config.data_directory(), &config.socket_directory(), KILL_LIMIT)
            .map_err(|error| broken("end an earlier PostgreSQL", &error))?;
        let (memory, base) = (
            config.cache_memory.as_deref(),
            Position::new(opened.last.epoch, opened.branch),
        );
        self.cache.borrow_mut().begin(memory, volume, epoch, base);
        let mut marks = marks_of(opened)?;
        let inputs = state::bootstrap_inputs(end.reader, end.catalog, marks, now_us() / 1_000_000).await;
        let mut inputs = inputs.map_err(|error| broken("the state at the end of the log", &error))?;
        let imported = end.catalog.blobs().get(blob::IMPORTED_LOG_END);
        inputs.last_page = log_end::last_page(&mut end.log, &marks, &inputs.control, imported).await;
        let facts = LogFacts::of(&inputs.control, marks.state.timeline);
        let prepared_bytes = Vec::from_iter(inputs.prepared.iter().map(|(_, state)| state.len()));
        let mut bootstrap =
            BootstrapDirectory::build(inputs).map_err(|error| broken("the bootstrap data directory", &error))?;
        bootstrap.files.extend(crate::upgrade::origin_file(end.catalog));
        // Again: a writer before this one could change them until now.
        let settings = user_settings(config, self.accepted.take())?;
        let begun = Position::new(epoch, bootstrap.last.end);
        let keys = data_directory::write(config, &bootstrap, tablespaces(end.catalog), (volume, opened.last))
            .map_err(|error| broken("write the data directory", &error))?;
        inheritance::expect(config, volume, opened.last, begun)
            .and_then(|()| data_directory::write_writer_epoch(config, opened, &marks))
            .map_err(|error| broken("write the data directory", &error))?;
        let flush = checkpoint_flush(&bootstrap.last, &mut marks)?;
        let data = config.data_directory();
        let mut restored = Restored {
            raised_limits: raised_limits(config.programs(), &config.directory, &data, &prepared_bytes)
                .map_err(|error| broken("the limits for prepared transactions", &error))?,
            subscriptions: Subscriptions::prepare(opened.descriptor.first_start, end.catalog, &data)?,
            volume,
            epoch,
            marks,
            facts,
            settings,
            keys,
        };
        if slots::exist(end.catalog) {
            let switch = switch_for_slots(config.programs(), &config.directory, &data);
            restored.raised_limits.extend(switch);
        }
        Ok((restored, flush))
    }

    fn start(&self, restored: Restored, catalog: SharedCatalog, source: Rc<PageSource>) -> Result<Running, Ended> {
        Running::start(
            self.config.clone(),
            self.topology.clone(),
            self.cache.clone(),
            restored,
            catalog,
            source,
        )
    }

    async fn start_standby(&self, start: ReaderStart<'_>) -> Result<HotStandby, Ended> {
        data_directory::hand_over(&self.config).map_err(|error| broken("hand the data directories over", &error))?;
        // What earlier builds left in data directories is the writer's to take over.
        let files = user_settings::read(&self.config.directory).map_err(|error| Ended::Refused(error.to_string()))?;
        let settings = checked(&self.config, files, None)?;
        HotStandby::start(self.config.clone(), self.topology.clone(), start, &settings.libraries).await
    }

    fn inspector(&self, role: Role) -> Box<dyn Inspector> {
        let config = InstanceConfig::clone(&self.config);
        Box::new(ServerInspector { config, role })
    }

    fn release_memory(&self) {
        if let Err(error) = self.cache.borrow_mut().release_memory() {
            tracing::warn!(%error, "cache.release: the page cache keeps its memory during the pause");
        }
    }

    fn hint(&self) -> &'static str {
        let directory = &self.config.directory;
        match SettingsThatWorked::read(directory) {
            Ok(Some(worked)) if !worked.are(directory, &SettingsFiles::read(directory)) => {
                "correct it, and PostgreSQL starts automatically; `borealis settings` shows what has changed since it worked, `borealis \
                 settings restore` puts that back"
            }
            _ => "correct it, and PostgreSQL starts automatically; `borealis logs writer` shows more",
        }
    }

    async fn settings_changed(&self) {
        let checked = self.checked.take();
        while checked == Some(self.settings()) {
            tokio::time::sleep(SETTINGS_POLL).await;
        }
    }

    fn measure(&self, scrape: &mut Scrape) {
        // Until the first PostgreSQL has made it, there is none. It has holes: its length says nothing.
        let spill = std::fs::metadata(self.config.spill_file());
        scrape.set(&SPILL_BYTES, &[], spill.map_or(0, |spill| 512 * spill.blocks()));
    }
}

/// The settings that users made, once PostgreSQL takes them.
fn user_settings(config: &InstanceConfig, known: Option<SettingsThatWorked>) -> Result<SettingsThatWorked, Ended> {
    data_directory::hand_over(config).map_err(|error| broken("hand the data directories over", &error))?;
    let files = user_settings::prepare(&config.directory).map_err(|error| Ended::Refused(error.to_string()))?;
    checked(config, files, known)
}

/// Asks PostgreSQL whether it takes these settings, unless it started with them last or they are `known`.
fn checked(
    config: &InstanceConfig,
    files: SettingsFiles,
    known: Option<SettingsThatWorked>,
) -> Result<SettingsThatWorked, Ended> {
    let directory = &config.directory;
    server_user::share_settings().map_err(|error| Ended::Refused(error.to_string()))?;
    let failed = |error: &dyn std::fmt::Display| broken("PostgreSQL's settings", error);
    let worked = SettingsThatWorked::read(directory).unwrap_or_else(|error| {
        tracing::warn!(%error, "settings.read: it is not known which ones worked");
        None
    });
    if let Some(same) = known.into_iter().chain(worked).find(|one| one.are(directory, &files)) {
        return Ok(same);
    }
    let scratch = config.instance_directory().join("settings");
    match settings_check::check(config.programs(), directory, &files, &scratch, Depth::Libraries) {
        Ok(libraries) => Ok(SettingsThatWorked::new(directory, &files, libraries)),
        Err(SettingsError::Refused(why)) => Err(Ended::Refused(why)),
        Err(error) => Err(failed(&error)),
    }
}
