//! PostgreSQL on this host: its settings, and the data directory that each reign makes for it.

use std::cell::RefCell;
use std::os::unix::fs::MetadataExt;
use std::rc::Rc;
use std::time::Duration;

use compute::catalog::Catalog;
use compute::database::{Database, FirstContents, VolumeEnd};
use compute::metrics::SPILL_BYTES;
use compute::pages::PageSource;
use compute::system::now_us;
use compute::{Ended, broken};
use skeleton::Skeleton;
use telemetry::metrics::Scrape;
use units::{EngineId, Position};
use volume::{FlushParts, Share};
use wal::{DecodedRecord, Marks};
use wire_format::Item;

use crate::cache::Cache;
use crate::catalog::tablespaces;
use crate::config::InstanceConfig;
use crate::server::{KILL_LIMIT, Restored, Running};
use crate::settings_check::{self, SettingsError};
use crate::settings_files::SettingsFiles;
use crate::settings_that_worked::SettingsThatWorked;
use crate::{data_directory, first_contents, import, inheritance, postgresql, state, user_settings};

/// How often the settings files are looked at while PostgreSQL does not start with them.
const SETTINGS_POLL: Duration = Duration::from_millis(200);

/// What outlives each run of PostgreSQL.
pub(crate) struct PostgreSql {
    config: Rc<InstanceConfig>,
    cache: Rc<RefCell<Cache>>,
    /// The files that were checked last,
    checked: RefCell<Option<SettingsFiles>>,
    /// and their settings, if PostgreSQL takes them.
    accepted: RefCell<Option<SettingsThatWorked>>,
}

impl PostgreSql {
    pub(crate) fn new(config: InstanceConfig) -> PostgreSql {
        PostgreSql {
            config: Rc::new(config),
            cache: Rc::default(),
            checked: RefCell::default(),
            accepted: RefCell::default(),
        }
    }
}

impl Database for PostgreSql {
    const ENGINE: EngineId = EngineId::POSTGRESQL_15;
    const NAME: &str = "PostgreSQL";
    type Restored = Restored;
    type Server = Running;

    fn check_settings(&self) -> Result<(), Ended> {
        self.checked.replace(Some(SettingsFiles::read(&self.config.directory)));
        self.accepted.replace(Some(user_settings(&self.config, None)?));
        Ok(())
    }

    fn first_contents(&self) -> Result<FirstContents, Ended> {
        let data = import::make_cluster(&self.config).map_err(|error| broken("make the first cluster", &error))?;
        first_contents::read(&data).map_err(|error| broken("import the first cluster", &error))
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
        let mut marks =
            Marks::decode(&opened.marks).map_err(|error| broken("the marks at the end of the log", &error))?;
        if marks.end != opened.branch {
            let why = format!(
                "the log ends at {}, but its marks are as of {}",
                opened.branch, marks.end
            );
            return Err(Ended::Unusable(why));
        }
        let inputs = state::skeleton_inputs(end.reader, end.catalog, &mut end.log, marks, now_us() / 1_000_000).await;
        let inputs = inputs.map_err(|error| broken("the state at the end of the log", &error))?;
        let wal_file_bytes = inputs.control.wal_file_bytes();
        let skeleton = Skeleton::build(inputs).map_err(|error| broken("the skeleton", &error))?;
        // Again: a writer before this one could change them until now.
        let settings = user_settings(config, self.accepted.take())?;
        let begun = Position::new(epoch, skeleton.checkpoint.end);
        data_directory::write(config, &skeleton, tablespaces(end.catalog), (volume, opened.last))
            .and_then(|()| inheritance::expect(config, volume, opened.last, begun))
            .map_err(|error| broken("write the data directory", &error))?;
        let flush = checkpoint_flush(&skeleton, &mut marks)?;
        let restored = Restored {
            volume,
            epoch,
            marks,
            wal_file_bytes,
            settings,
        };
        Ok((restored, flush))
    }

    fn start(
        &self,
        restored: Restored,
        catalog: Rc<RefCell<Catalog>>,
        source: Rc<PageSource>,
    ) -> Result<Running, Ended> {
        Running::start(self.config.clone(), self.cache.clone(), restored, catalog, source)
    }

    fn hint(&self) -> &'static str {
        let directory = &self.config.directory;
        match SettingsThatWorked::read(directory) {
            Ok(Some(worked)) if !worked.are(directory, &SettingsFiles::read(directory)) => {
                "correct it, and PostgreSQL starts by itself; `borealis settings` shows what has changed since it worked, `borealis \
                 settings restore` puts that back"
            }
            _ => "correct it, and PostgreSQL starts by itself; `borealis logs writer` shows more",
        }
    }

    async fn settings_changed(&self) {
        let checked = self.checked.take();
        while checked == Some(SettingsFiles::read(&self.config.directory)) {
            tokio::time::sleep(SETTINGS_POLL).await;
        }
    }

    fn measure(&self, scrape: &mut Scrape) {
        // Until the first PostgreSQL has made it, there is none. It has holes: its length says nothing.
        let spill = std::fs::metadata(self.config.spill_file());
        scrape.set(&SPILL_BYTES, &[], spill.map_or(0, |spill| 512 * spill.blocks()));
    }
}

/// The skeleton's shutdown checkpoint goes to the volume like any log record. `marks` go on over it.
fn checkpoint_flush(skeleton: &Skeleton, marks: &mut Marks) -> Result<FlushParts, Ended> {
    let unreadable = |error: &dyn std::fmt::Display| broken("the shutdown checkpoint", error);
    let record = &skeleton.checkpoint;
    let decoded = DecodedRecord::decode(&record.bytes).map_err(|error| unreadable(&error))?;
    let advanced = marks.advance(&decoded, record.start, record.end);
    advanced.map_err(|error| unreadable(&error))?;
    let mut encoded = Vec::new();
    marks.encode(&mut encoded);
    let (end, bytes) = (record.end, record.bytes.clone().into());
    Ok(FlushParts {
        end,
        boundary: end,
        lead: Share::of(vec![Item::Record { end, bytes }]),
        marks: encoded.into(),
        written_at_us: now_us().unsigned_abs(),
        ..FlushParts::default()
    })
}

/// The settings that users made, once PostgreSQL takes them. Those that it started with last are not asked about again, nor `known`
/// ones.
fn user_settings(config: &InstanceConfig, known: Option<SettingsThatWorked>) -> Result<SettingsThatWorked, Ended> {
    let directory = &config.directory;
    let failed = |error: &dyn std::fmt::Display| broken("PostgreSQL's settings", error);
    let files = user_settings::prepare(directory).map_err(|error| Ended::Refused(error.to_string()))?;
    let worked = SettingsThatWorked::read(directory).unwrap_or_else(|error| {
        tracing::warn!(%error, "settings.read: it is not known which ones worked");
        None
    });
    if let Some(same) = known.into_iter().chain(worked).find(|one| one.are(directory, &files)) {
        return Ok(same);
    }
    let scratch = config.instance_directory().join("settings");
    match settings_check::check(&config.postgresql_bin, directory, &files, &scratch) {
        Ok(libraries) => Ok(SettingsThatWorked::new(directory, &files, libraries)),
        Err(SettingsError::Refused(why)) => Err(Ended::Refused(why)),
        Err(error) => Err(failed(&error)),
    }
}
