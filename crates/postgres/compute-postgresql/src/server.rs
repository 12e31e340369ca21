//! One run of PostgreSQL as the writer, and the stream of its log.
//!
//! An orderly end leaves the same as in stock PostgreSQL: sequences go on without a gap, unlogged tables and statistics are kept.
//! What the log lacks for that goes into it, behind PostgreSQL's last record; what is in no log stays in the data directory
//! (`inheritance`).

use std::cell::RefCell;
use std::fs::File;
use std::io::{self, Read};
use std::pin::Pin;
use std::rc::Rc;

use compute::catalog::SharedCatalog;
use compute::database::{Received, ReplayProgress, Server, StartReport};
use compute::metrics::LOG_RECEIVED_BYTES;
use compute::pages::PageSource;
use compute::status::{InstanceState, InstanceStatus};
use compute::task::Task;
use compute::topology::Topology;
use compute::{Ended, broken};
use pg_datadir::control_file::CONTROL_FILE;
use pg_datadir::{ControlFile, tablespaces};
use pg_local_files::LocalFile;
use pg_wal::{Marks, WAL_PAGE_BYTES, encode_page_image, record_start};
use server_user::impersonate;
use units::{Epoch, Lsn, Page, PageKey, Position, VolumeId};
use volume::FlushParts;
use wire_format::broker::{PADDING_LOGIN, READER_FILE, drain_login};
use wire_format::feed::{Drain, StartingPoint};
use wire_format::final_pages;

use crate::cache::Cache;
use crate::catalog::init_forks;
use crate::config::InstanceConfig;
use crate::first_start::Subscriptions;
use crate::flush::{FlushBuilder, FlushError};
use crate::inheritance::Unlogged;
use crate::last_page::LogFacts;
use crate::launched::{Launch, Launched};
use crate::replication::{Replication, knock};
use crate::server_keys::ServerKeys;
use crate::settings::LOGICAL_REPLICATION;
use crate::settings_that_worked::SettingsThatWorked;
use crate::slots::{Slots, Takeover};
use crate::wal_padding::WalPadding;
use crate::wal_reader::WalFiles;
use crate::{inheritance, starting_point};

/// A writer epoch that begins at `cut` needs the log above this: it makes the last page again.
pub fn log_needed_from(cut: Lsn) -> Lsn {
    Lsn::from_raw(cut.raw() - cut.raw() % WAL_PAGE_BYTES)
}

/// A data directory that PostgreSQL can start on.
pub(crate) struct Restored {
    pub(crate) volume: VolumeId,
    pub(crate) epoch: Epoch,
    /// As of the end of its shutdown checkpoint.
    pub(crate) marks: Marks,
    pub(crate) facts: LogFacts,
    pub(crate) settings: SettingsThatWorked,
    pub(crate) raised_limits: Vec<(&'static str, usize)>,
    pub(crate) subscriptions: Subscriptions,
    pub(crate) keys: Option<ServerKeys>,
}

/// A writer's PostgreSQL.
pub(crate) struct Running {
    launched: Launched,
    /// What users set, until PostgreSQL has shown that it starts with that.
    settings: Option<SettingsThatWorked>,
    raised_limits: Vec<(&'static str, usize)>,
    subscriptions: Subscriptions,
    slot_notices: Vec<String>,
    replication: Replication,
    bytes_received: u64,
    flushes: FlushBuilder,
    catalog: SharedCatalog,
    /// Makes the asynchronous commits durable, after which the server is asked to stop.
    before_stop: Option<Task>,
    padding: WalPadding,
}

impl Running {
    pub(crate) fn start(
        config: Rc<InstanceConfig>,
        topology: Rc<Topology>,
        cache: Rc<RefCell<Cache>>,
        restored: Restored,
        catalog: SharedCatalog,
        source: Rc<PageSource>,
    ) -> Result<Running, Ended> {
        inheritance::begin(&config, restored.volume, restored.epoch)
            .map_err(|error| broken("write the data directory", &error))?;
        let takeover = Takeover {
            config: &config,
            volume: restored.volume,
            marks: &restored.marks,
            facts: restored.facts,
            catalog: &catalog,
            source: source.clone(),
        };
        let mut slots = takeover.begin(pg_slots::LOGICAL_FOLDER)?;
        let launch = Launch {
            config,
            topology,
            cache,
            source,
            volume: restored.volume,
            marks: &restored.marks,
            wal_file_bytes: restored.facts.wal_file_bytes,
            user_preload_libraries: &restored.settings.libraries,
            raised_limits: &restored.raised_limits,
            followed: None,
            keys: restored.keys,
            cache_sharers_count: 1,
        };
        let launched = launch.start()?;
        Ok(Running {
            settings: Some(restored.settings),
            raised_limits: restored.raised_limits,
            subscriptions: restored.subscriptions,
            slot_notices: std::mem::take(&mut slots.notices),
            ..Running::of(launched, restored.marks, restored.facts, catalog, Some(slots))
        })
    }

    /// A PostgreSQL whose own log begins behind the shutdown checkpoint that `marks` are as of.
    pub(crate) fn of(
        launched: Launched,
        marks: Marks,
        facts: LogFacts,
        catalog: SharedCatalog,
        slots: Option<Slots>,
    ) -> Running {
        let flushes = FlushBuilder::new(marks, catalog.clone(), facts, launched.config.limits.flush_bytes_max);
        let files = WalFiles {
            data_directory: launched.config.data_directory(),
            timeline: launched.walsender.timeline,
            file_bytes: facts.wal_file_bytes,
            keys: launched.keys.as_ref().map(|keys| keys.local.clone()),
        };
        Running {
            flushes: flushes.noting_in(launched.cache.clone()).with_slots(slots),
            settings: None,
            raised_limits: Vec::new(),
            subscriptions: Subscriptions::Unchanged,
            slot_notices: Vec::new(),
            replication: Replication::new(launched.walsender.clone(), launched.channel.clone(), files, marks.end),
            bytes_received: 0,
            catalog,
            launched,
            before_stop: None,
            padding: WalPadding::default(),
        }
    }

    fn note_start(&mut self) -> Result<(), Ended> {
        self.launched.global_files.refresh()?;
        // Only now the endpoint brings a promoted reader its clients: their backends would take the processor from the walsender, for
        // which the first commit waits.
        match impersonate(|| std::fs::remove_file(self.launched.config.data_directory().join(READER_FILE))) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(broken(READER_FILE, &error)),
            _ => {}
        }
        let Some(settings) = self.settings.take() else {
            return Ok(());
        };
        self.launched.log.has_started();
        let directory = self.launched.config.directory.clone();
        // Syncs take their time, and commits shall not wait for them.
        tokio::task::spawn_blocking(move || {
            if let Err(error) = settings.keep(&directory) {
                tracing::warn!(%error, "settings.keep: those that worked before stay the ones to go back to");
            }
        });
        Ok(())
    }

    fn control_file(&self) -> Result<ControlFile, Ended> {
        let bytes = impersonate(|| std::fs::read(self.launched.config.data_directory().join(CONTROL_FILE)));
        let bytes = bytes.map_err(|error| broken(CONTROL_FILE, &error))?;
        ControlFile::parse(&bytes).map_err(|error| broken(CONTROL_FILE, &error))
    }

    fn read_final_pages(&self) -> io::Result<Vec<u8>> {
        let mut file = impersonate(|| File::open(self.launched.config.data_directory().join(final_pages::FILE)))?;
        let mut bytes = Vec::new();
        match &self.launched.keys {
            Some(keys) => (keys.local.open(LocalFile::disposable(final_pages::FILE), file)).read_to_end(&mut bytes)?,
            None => file.read_to_end(&mut bytes)?,
        };
        Ok(bytes)
    }

    /// Appends pages to the log, as if PostgreSQL had logged them.
    fn log_pages(&mut self, pages: &[(PageKey, Page)], control: &ControlFile) -> Result<(), Ended> {
        let (start, wal_file_bytes) = (self.flushes.end(), control.wal_file_bytes());
        let mut writer = LogFacts::of(control, self.launched.walsender.timeline).page_writer(start, &[]);
        let mut previous: Lsn = self.flushes.marks().last_record;
        for (key, page) in pages {
            let at = record_start(writer.end(), wal_file_bytes);
            let appended = writer.append(at, &encode_page_image(previous, *key, page.bytes()));
            appended.map_err(|error| broken("the end of the log", &error))?;
            previous = at;
        }
        let pushed = self.flushes.push(start, &writer.into_bytes());
        pushed.map_err(|error| broken("the end of the log", &error))
    }
}

impl Server for Running {
    fn pid(&self) -> u32 {
        self.launched.postmaster.pid()
    }

    async fn receive(&mut self) -> Result<Received, Ended> {
        let received = self.replication.next().await;
        let received = received.map_err(|error| broken("replication", &error))?;
        if received == Received::StreamStarted {
            self.note_start()?;
        }
        let wal = self.replication.read();
        if let Some((start, bytes)) = wal.map_err(|error| broken("read the WAL", &error))? {
            self.bytes_received += bytes.len() as u64;
            LOG_RECEIVED_BYTES.add(bytes.len() as u64);
            let pushed = self.flushes.push(start, bytes);
            pushed.map_err(|error| Ended::Unusable(error.to_string()))?;
        }
        Ok(received)
    }

    fn start_report(&mut self) -> Result<StartReport, Ended> {
        let mut report = self.subscriptions.report(&self.launched.config.data_directory())?;
        report
            .notices
            .extend(self.raised_limits.iter().map(|(name, value)| match *name {
                LOGICAL_REPLICATION => format!("{name} stays on until all logical replication slots are dropped"),
                _ => format!(
                    "{name} is raised to {value} for this start, because of the transactions in pg_prepared_xacts"
                ),
            }));
        report.notices.append(&mut self.slot_notices);
        Ok(report)
    }

    fn next_flush(&mut self, written_at_us: u64) -> Result<Option<FlushParts>, Ended> {
        let flush = self.flushes.next(written_at_us);
        flush.map_err(|error| match error {
            FlushError::Layout { .. } => Ended::RecordRefused(format!(
                "the WAL of PostgreSQL {} was refused, and the server was restarted without it: {error}\n\
                 hint:  upgrade Borealis, or return to the previous minor release of PostgreSQL",
                self.replication.server_version
            )),
            error => Ended::Unusable(error.to_string()),
        })
    }

    fn log_end(&self) -> Lsn {
        self.flushes.end()
    }

    fn starting_point(&self) -> Option<StartingPoint> {
        starting_point::encode(self.flushes.marks(), self.flushes.running())
    }

    async fn report(&mut self, durable: Lsn, readers: ReplayProgress) {
        self.launched.async_commits.note_durable(durable);
        self.replication.report(durable, readers).await;
    }

    fn drain(&self, step: Drain) -> Pin<Box<dyn Future<Output = ()>>> {
        Box::pin(knock(self.launched.walsender.clone(), drain_login(step)))
    }

    fn tick(&mut self, status: &mut InstanceStatus) {
        status.log_bytes_received = self.bytes_received;
        self.launched.tick(status);
        // A replication login may outlast the shutdown checkpoint, after which nothing must be logged.
        if status.state == InstanceState::Available
            && self
                .padding
                .is_due(status.size_bytes, log_needed_from(self.flushes.end()))
        {
            tokio::task::spawn_local(knock(self.launched.walsender.clone(), PADDING_LOGIN));
        }
        self.launched.async_commits.tick(self.flushes.end(), status);
    }

    fn stop(&mut self) -> Result<(), Ended> {
        // A shutdown would also send these commits, but only if it completes in time and keeps its walsender.
        let commits = &self.launched.async_commits;
        let pending = commits.suspend().and_then(|()| commits.pending());
        if let Some(end) = pending.map_err(|error| broken("suspend asynchronous commits", &error))? {
            self.before_stop = Some(Task::spawn(commits.clone().make_durable(end)));
            return Ok(());
        }
        self.replication.stop();
        self.launched.stop()
    }

    fn ended(&mut self) -> Result<Option<String>, Ended> {
        let ended = self.launched.ended()?;
        if ended.is_none() && self.before_stop.take_if(|task| task.is_finished()).is_some() {
            self.stop()?;
        }
        Ok(ended)
    }

    fn kill(&mut self) -> Result<(), Ended> {
        self.launched.kill()
    }

    fn complete_log(&mut self) -> Result<bool, Ended> {
        let control = self.control_file()?;
        // It must be the last checkpoint of the log, and the log's end: PostgreSQL may have ended without the instance.
        if !control.is_shut_down() || self.flushes.marks().last_record != control.checkpoint_start() {
            return Ok(false);
        }
        let pages = match self.read_final_pages() {
            Ok(file) => final_pages::decode(file.into()).map_err(|error| broken(final_pages::FILE, &error))?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            Err(error) => return Err(broken(final_pages::FILE, &error)),
        };
        if !pages.is_empty() {
            self.log_pages(&pages, &control)?;
        }
        Ok(true)
    }

    fn bequeath(&mut self, last: Position) -> Result<(), Ended> {
        let catalog = self.catalog.read();
        let control = self.control_file()?;
        let unlogged = init_forks(&catalog).map(|(relation, _)| tablespaces::file(control.major(), relation));
        let kept = Unlogged {
            lsn: control.unlogged_lsn(),
            key: self.launched.keys.as_ref().map(ServerKeys::unlogged),
        };
        inheritance::end(&self.launched.config, last, kept, &unlogged.collect())
            .map_err(|error| broken("the data directory", &error))
    }

    fn complaints(&mut self) -> Option<String> {
        self.launched.complaints()
    }
}
