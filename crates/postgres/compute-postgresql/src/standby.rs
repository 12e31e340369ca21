//! One run of PostgreSQL as a reader: a hot standby on a bootstrap data directory.

use std::cell::{Cell, RefCell};
use std::fmt::Display;
use std::fs::File;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::{Duration, Instant};

use compute::catalog::{Catalog, SharedCatalog};
use compute::database::{ReaderStart, ReplayProgress, Standby};
use compute::log::{Records, Stretch};
use compute::pages::PageSource;
use compute::status::{InstanceState, InstanceStatus};
use compute::system::now_us;
use compute::task::Task;
use compute::topology::Topology;
use compute::{Ended, broken};
use local_requests::listen;
use pg_datadir::control_file::CONTROL_FILE;
use pg_datadir::{BootstrapDirectory, ControlFile, shutdown_checkpoint};
use pg_wal::{
    DecodedRecord, Marks, Parameters, RecordHeader, StateChange, TransactionEnd, link_record, record_checksum,
};
use server_user::{InheritedFile, impersonate};
use units::{Epoch, Lsn, Position, VolumeId};
use volume::{FlushParts, RecoveredVolume};
use wire_format::CatalogEntry;
use wire_format::broker::{READER_FILE, WITH_CACHE};

use crate::cache::{self, Cache};
use crate::catalog::{apply_all, tablespaces};
use crate::chain::Chain;
use crate::config::InstanceConfig;
use crate::first_flush::{checkpoint_flush, marks_of};
use crate::last_page::LogFacts;
use crate::launched::{KILL_LIMIT, Launch, Launched};
use crate::server::Running;
use crate::settings::{FEED_PORT, LOGICAL_REPLICATION, is_logical};
use crate::slots::{Slots, Takeover};
use crate::standby_feed::StandbyFeed;
use crate::starting_point::PresumedAborted;
use crate::{data_directory, inheritance, postgresql, starting_point, state};

/// How long it may take to say goodbye to its clients. It has nothing else to do before it ends.
const STOP_LIMIT: Duration = Duration::from_millis(500);
/// Between two looks at a server that ends or is promoted.
const PAUSE: Duration = Duration::from_millis(1);
/// A promoted reader waits so long before it gives its own page cache back, which takes the processor from the first commits.
const CLIENTS_FIRST: Duration = Duration::from_millis(200);
/// The line of `postmaster.pid` that tells whether it takes clients (`LOCK_FILE_LINE_PM_STATUS`).
const STATUS_LINE: usize = 8;
/// Startup process, walreceiver, checkpointer and background writer.
const OWN_PROCESSES_COUNT: usize = 4;
/// For so long after its start a reader also has workers that log in to its databases.
const FIRST_LOGINS: Duration = Duration::from_secs(1);

/// Where the last record before the starting point begins.
#[derive(Clone, Copy)]
struct Seam {
    in_volume: Lsn,
    in_bootstrap: Lsn,
}

/// The writer epoch that a reader begins.
pub(crate) struct Promotion {
    volume: VolumeId,
    epoch: Epoch,
    /// Where the log before it ends.
    base: Position,
    /// As of the end of its first flush.
    marks: Marks,
}

/// A reader's PostgreSQL.
pub(crate) struct HotStandby {
    launched: RefCell<Launched>,
    /// Until it is promoted.
    writers_cache: Cell<Option<File>>,
    /// From its promotion on.
    slots: Cell<Option<Slots>>,
    parameters: Parameters,
    facts: LogFacts,
    began: Instant,
    /// It exists while the load sampler runs, which is one more process of the server's own.
    sampler_socket: PathBuf,
    has_opened: Cell<bool>,
    /// The signal would kill a postmaster that has only just begun.
    is_reload_due: Cell<bool>,
    chain: RefCell<Chain>,
    awaited: Cell<Lsn>,
    presumed_aborted: Cell<PresumedAborted>,
    /// Until the first record is given.
    seam: Cell<Option<Seam>>,
    feed: Rc<StandbyFeed>,
    _feeding: Task,
}

impl HotStandby {
    pub(crate) async fn start(
        config: Rc<InstanceConfig>,
        topology: Rc<Topology>,
        start: ReaderStart<'_>,
        user_preload_libraries: &str,
    ) -> Result<HotStandby, Ended> {
        let sampler_socket = config.socket_directory().join(load_sample::SOCKET);
        let unfit = |error: &dyn Display| broken("the state at the starting point", error);
        let state = starting_point::state_of(start.point, start.catalog).map_err(|error| unfit(&error))?;
        let marks = Marks::decode(&state.marks).map_err(|error| unfit(&error))?;
        let inputs = state::bootstrap_inputs(start.reader, start.catalog, marks, now_us() / 1_000_000).await;
        let inputs = inputs.map_err(|error| unfit(&error))?;
        let facts = LogFacts::of(&inputs.control, marks.state.timeline);
        let running = state.running.into_iter().map(Vec::from).collect();
        let mut bootstrap =
            BootstrapDirectory::of_standby(inputs, running, state.oldest_running).map_err(|error| unfit(&error))?;
        if let Some(path) = config.cache_memory.clone().filter(|_| config.hosts.0.exists()) {
            let epoch = start.epoch;
            tokio::task::spawn_blocking(move || {
                if let Err(error) = cache::release_outdated(&path, epoch) {
                    tracing::info!(%error, "cache.release: the last writer's memory stays as it is");
                }
            });
        }
        // It is gone with the agent that started this process.
        let writers_cache = config.cache_memory.as_deref().and_then(|path| cache::open(path).ok());
        let inherited = InheritedFile::new(writers_cache.as_ref().map(cache::path_of).unwrap_or_default());
        bootstrap
            .files
            .insert(0, (READER_FILE.to_owned(), inherited.path().into()));
        postgresql::clear_predecessor(&config.data_directory(), &config.socket_directory(), KILL_LIMIT)
            .map_err(|error| broken("end an earlier PostgreSQL", &error))?;
        bootstrap.files.extend(crate::upgrade::origin_file(start.catalog));
        let keys = data_directory::write_for_reader(&config, &bootstrap, tablespaces(start.catalog))
            .map_err(|error| broken("write the data directory", &error))?;

        let listener = impersonate(|| listen(&config.postgresql_socket(FEED_PORT)))
            .map_err(|error| broken("listen for the walreceiver", &error))?;
        let feed = Rc::new(StandbyFeed::new(facts, marks.end));
        let feeding = feed.clone();
        let readers = config
            .local_readers
            .names()
            .map_err(|error| broken("count the readers", &error))?;
        let cache = Cache::of_reader(start.volume, Position::new(start.epoch, marks.end));
        let launch = Launch {
            config,
            topology,
            cache: Rc::new(RefCell::new(cache)),
            source: start.source,
            volume: start.volume,
            marks: &marks,
            wal_file_bytes: facts.wal_file_bytes,
            user_preload_libraries,
            raised_limits: &[],
            keys,
            followed: Some(marks.parameters),
            cache_sharers_count: readers.len(),
        };
        Ok(HotStandby {
            sampler_socket,
            launched: RefCell::new(launch.start()?),
            writers_cache: Cell::new(writers_cache),
            slots: Cell::new(None),
            parameters: marks.parameters,
            facts,
            began: Instant::now(),
            has_opened: Cell::new(false),
            is_reload_due: Cell::new(false),
            chain: RefCell::new(Chain::behind(facts, bootstrap.last.start, marks.end)),
            awaited: Cell::new(Lsn::ZERO),
            presumed_aborted: Cell::new(PresumedAborted::at(start.point, &marks)),
            seam: Cell::new(Some(Seam {
                in_volume: marks.last_record,
                in_bootstrap: bootstrap.last.start,
            })),
            feed,
            _feeding: Task::spawn(async move { feeding.serve(listener).await }),
        })
    }

    /// Goes on with the last writer's page cache, unless that one only sleeps or ran on another host. Gives the reader's own.
    async fn adopt_cache(&self, promotion: &Promotion) -> Option<Cache> {
        let (config, writers) = (self.launched.borrow().config.clone(), self.writers_cache.take());
        let was_elsewhere =
            config.hosts.0.exists() && writers.as_ref().and_then(cache::epoch_of) != Some(promotion.base.epoch);
        // A reader's cache has no disk tier, which matters more in the long run than its present contents.
        if was_elsewhere && config.cache_disk_bytes == 0 {
            tracing::info!("cache.adopt: the reader keeps its own, because the last writer ran on another host");
            return None;
        }
        let adopted = Cache::adopt(writers?, promotion.volume, promotion.epoch, promotion.base).await;
        let adopted = adopted.inspect_err(|error| tracing::info!(%error, "cache.adopt: the reader keeps its own"));
        Some(self.launched.borrow().cache.replace(adopted.ok()?))
    }

    /// With lower settings than the writer's PostgreSQL would pause its replay for ever.
    fn require(&self, writers: &Parameters) -> Result<(), Ended> {
        // After a promotion, its WAL has to serve the writer's slots.
        if is_logical(writers) != is_logical(&self.parameters) {
            return Err(Ended::Broken(format!("the writer has changed {}", LOGICAL_REPLICATION)));
        }
        let mut both = writers.required().into_iter().zip(self.parameters.required());
        match both.find(|(writers, own)| own.1 < writers.1) {
            Some(((name, value), _)) => Err(Ended::Broken(format!("the writer has raised {name} to {value}"))),
            None => Ok(()),
        }
    }

    /// Makes the first record of all follow the bootstrap data directory's last one. One that is not sound stays as it is, for the chain to
    /// refuse.
    fn sew(&self, records: &mut Records) {
        if let Some(first) = records.values_mut().next()
            && let Some(seam) = self.seam.take()
            && let Some(header) = RecordHeader::decode(first)
            && (header.previous, header.checksum) == (seam.in_volume, record_checksum(first))
        {
            let mut record = first.to_vec();
            link_record(&mut record, seam.in_bootstrap);
            *first = record.into();
        }
    }
}

impl Standby for HotStandby {
    type Server = Running;
    type Promotion = Promotion;

    fn changes(&self, records: &Records, catalog: &mut Catalog) -> Result<Vec<CatalogEntry>, Ended> {
        let (mut changes, mut entries) = (Vec::new(), Vec::new());
        for (end, record) in records {
            let unreadable = |error: &dyn Display| broken(&format!("the record that ends at {end}"), error);
            let decoded = DecodedRecord::decode(record).map_err(|error| unreadable(&error))?;
            let presumed = self.presumed_aborted.get().after(decoded.header.transaction);
            let refuted =
                || Ended::Broken("it started without a writer, and a transaction of that time continues".to_owned());
            self.presumed_aborted.set(presumed.ok_or_else(refuted)?);
            changes.clear();
            pg_wal::state_changes(&decoded, &mut changes).map_err(|error| unreadable(&error))?;
            if let [StateChange::ParametersChanged(parameters)] = &changes[..] {
                self.require(parameters)?;
            }
            apply_all(catalog, &changes, *end, &mut entries);
            let ended = TransactionEnd::of(&decoded).map_err(|error| unreadable(&error))?;
            if ended.is_some_and(|ended| ended.awaits_replay) {
                self.awaited.set(*end);
            }
        }
        Ok(entries)
    }

    async fn replay(&self, mut stretch: Stretch) -> Result<(), Ended> {
        self.sew(&mut stretch.records);
        let laid = self.chain.borrow_mut().lay(&stretch.records, &stretch.page_flags);
        if let Some((_, log)) = laid.map_err(|error| broken("the log", &error))? {
            self.feed.give(log.into()).await;
        }
        Ok(())
    }

    fn tick(&self, status: &mut InstanceStatus) -> Result<Lsn, Ended> {
        if self.is_reload_due.get() {
            self.reload()?;
        }
        let launched = &mut *self.launched.borrow_mut();
        if let Some(how) = launched.ended()? {
            return Err(launched
                .complaints()
                .map_or(Ended::Broken(format!("PostgreSQL ended ({how})")), Ended::Refused));
        }
        launched.tick(status);
        status.postmaster_pid = Some(launched.postmaster.pid());
        if !self.has_opened.get() {
            // The file is missing until the postmaster has written it.
            let told = impersonate(|| std::fs::read_to_string(launched.config.data_directory().join("postmaster.pid")));
            if told.is_ok_and(|told| told.lines().nth(STATUS_LINE - 1).map(str::trim_end) == Some("ready")) {
                self.has_opened.set(true);
                launched.log.has_started();
                status.state = InstanceState::Available;
                tracing::info!("instance.available");
            }
        }
        Ok(self.feed.ask().replayed)
    }

    async fn progress(&self) -> ReplayProgress {
        self.feed.progress().await
    }

    fn awaited(&self) -> Lsn {
        self.awaited.get()
    }

    fn has_sessions(&self) -> bool {
        let count = self.launched.borrow().postmaster.children_count();
        let own_count = OWN_PROCESSES_COUNT + usize::from(self.sampler_socket.exists());
        FIRST_LOGINS < self.began.elapsed() && count.is_none_or(|count| own_count < count)
    }

    fn reload(&self) -> Result<(), Ended> {
        self.is_reload_due.set(!self.has_opened.get());
        match self.has_opened.get() {
            true => self
                .launched
                .borrow()
                .postmaster
                .reload()
                .map_err(|error| broken("signal PostgreSQL", &error)),
            false => Ok(()),
        }
    }

    fn first_flush(&self, opened: &RecoveredVolume) -> Result<(Promotion, FlushParts), Ended> {
        if opened.descriptor.first_start.is_some() {
            return Err(Ended::Backtracked);
        }
        let mut marks = marks_of(opened)?;
        let checkpoint = shutdown_checkpoint(
            self.facts.major,
            &marks,
            self.facts.wal_file_bytes,
            now_us() / 1_000_000,
        );
        let flush = checkpoint_flush(&checkpoint, &mut marks)?;
        let (volume, epoch) = (opened.descriptor.volume, opened.path.epoch());
        let config = &self.launched.borrow().config;
        inheritance::note_writer_epoch(config, volume, epoch)
            .and_then(|()| data_directory::write_writer_epoch(config, opened, &marks))
            .map_err(|error| broken("write the data directory", &error))?;
        let base = Position::new(opened.last.epoch, opened.branch);
        Ok((
            Promotion {
                volume,
                epoch,
                base,
                marks,
            },
            flush,
        ))
    }

    async fn promote(
        &self,
        promotion: &Promotion,
        catalog: SharedCatalog,
        source: Rc<PageSource>,
    ) -> Result<(), Ended> {
        let marks = &promotion.marks;
        let config = self.launched.borrow().config.clone();
        let data = config.data_directory();
        let takeover = Takeover {
            config: &config,
            volume: promotion.volume,
            marks,
            facts: self.facts,
            catalog: &catalog,
            source: source.clone(),
        };
        self.slots.set(Some(takeover.begin(pg_slots::STAGED_FOLDER)?));
        self.launched.borrow().broker.change_over_at(marks.end, &source);
        self.launched.borrow_mut().resizer.prepare_promotion();
        let own_cache = self.adopt_cache(promotion).await;
        let order = format!("{}{}", marks.end, if own_cache.is_some() { WITH_CACHE } else { "" });
        self.feed.flushed(marks.end).await;
        let promoting = async {
            impersonate(|| std::fs::write(data.join(READER_FILE), order))?;
            self.launched.borrow().postmaster.promote(&data)?;
            // The file has another checksum while PostgreSQL writes it.
            while !ControlFile::parse(&impersonate(|| std::fs::read(data.join(CONTROL_FILE)))?)
                .is_ok_and(|file| file.is_in_production())
            {
                tokio::time::sleep(PAUSE).await;
            }
            tokio::task::spawn_blocking(|| {
                std::thread::sleep(CLIENTS_FIRST);
                if let Some(Err(error)) = own_cache.map(Cache::discard) {
                    tracing::warn!(%error, "cache.discard: the reader's memory stays in use");
                }
            });
            std::io::Result::Ok(())
        };
        promoting.await.map_err(|error| broken("promote PostgreSQL", &error))
    }

    fn into_server(self, promotion: Promotion, catalog: SharedCatalog) -> Running {
        let mut launched = self.launched.into_inner();
        launched.resizer.finish_promotion();
        Running::of(launched, promotion.marks, self.facts, catalog, self.slots.take())
    }

    async fn end(self) -> Result<(), Ended> {
        let (mut launched, began) = (self.launched.into_inner(), Instant::now());
        let stopping = async {
            if launched.ended()?.is_none() {
                launched.stop()?;
            }
            while launched.ended()?.is_none() && began.elapsed() < STOP_LIMIT {
                tokio::time::sleep(PAUSE).await;
            }
            Ok(())
        };
        let stopped = stopping.await;
        launched.kill().and(stopped)
    }
}
