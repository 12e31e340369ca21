//! One run of PostgreSQL: its processes, the stream of its log, and the broker for its pages.
//!
//! An orderly end leaves the same as in stock PostgreSQL: sequences go on without a gap, unlogged tables and statistics are kept.
//! What the log lacks for that goes into it, behind PostgreSQL's last record; what is in no log stays in the data directory
//! (`inheritance`).

use std::cell::RefCell;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use compute::broker::Broker;
use compute::catalog::Catalog;
use compute::database::{Received, Server};
use compute::metrics::{LOG_RECEIVED_BYTES, POSTGRESQL_STARTS};
use compute::pages::PageSource;
use compute::status::InstanceStatus;
use compute::system::random_bytes;
use compute::{Ended, broken};
use replication_protocol::Event;
use skeleton::control_file::CONTROL_FILE;
use skeleton::{ControlFile, tablespaces};
use tokio::time::Instant;
use units::{Epoch, Lsn, Page, PageKey, Position, VolumeId};
use volume::FlushParts;
use wal::{Marks, PageWriter, WAL_PAGE_BYTES, encode_page_image, record_start};
use wire_format::final_pages;

use crate::cache::Cache;
use crate::catalog::init_forks;
use crate::config::InstanceConfig;
use crate::flush::FlushBuilder;
use crate::memory::Room;
use crate::postgresql::Postmaster;
use crate::postgresql_log::PostgresqlLog;
use crate::replication::{Replication, Walsender, knock};
use crate::settings::{self, StartFacts};
use crate::settings_files::SettingsFiles;
use crate::settings_that_worked::SettingsThatWorked;
use crate::{inheritance, settings_check, shared_memory};

/// How long killed processes may take to be gone.
pub(crate) const KILL_LIMIT: Duration = Duration::from_secs(10);
/// How often the page cache is looked after.
const CACHE_PAUSE: Duration = Duration::from_secs(1);

/// A data directory that PostgreSQL can start on.
pub(crate) struct Restored {
    pub(crate) volume: VolumeId,
    pub(crate) epoch: Epoch,
    /// As of the end of its shutdown checkpoint.
    pub(crate) marks: Marks,
    pub(crate) wal_file_bytes: u64,
    pub(crate) settings: SettingsThatWorked,
}

/// A PostgreSQL that was started.
pub(crate) struct Running {
    config: Rc<InstanceConfig>,
    postmaster: Postmaster,
    log: PostgresqlLog,
    /// What users set, until PostgreSQL has shown that it starts with that.
    settings: Option<SettingsThatWorked>,
    replication: Replication,
    bytes_received: u64,
    flushes: FlushBuilder,
    catalog: Rc<RefCell<Catalog>>,
    broker: Rc<Broker>,
    _serving: Serving,
    cache: Rc<RefCell<Cache>>,
    /// When the cache was last looked after.
    cache_seen: Instant,
}

/// The page broker's task: it ends with its reign, also with one that never came to start PostgreSQL.
struct Serving(tokio::task::JoinHandle<()>);

impl Drop for Serving {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Running {
    pub(crate) fn start(
        config: Rc<InstanceConfig>,
        cache: Rc<RefCell<Cache>>,
        restored: Restored,
        catalog: Rc<RefCell<Catalog>>,
        source: Rc<PageSource>,
    ) -> Result<Running, Ended> {
        let (marks, wal_file_bytes, limits) = (restored.marks, restored.wal_file_bytes, &config.limits);
        inheritance::begin(&config, restored.volume, restored.epoch)
            .map_err(|error| broken("write the data directory", &error))?;
        let record_end = move |lsn| without_page_header(lsn, wal_file_bytes);
        let broker = Broker::new(
            source,
            catalog.clone(),
            limits.readahead_pages_max,
            limits.backends_max,
            record_end,
        );
        let serving = Serving(tokio::task::spawn_local({
            let (broker, socket) = (broker.clone(), config.broker_socket());
            async move {
                if let Err(error) = broker.serve(&socket).await {
                    tracing::error!(%error, "broker.serve");
                }
            }
        }));
        let walsender = Walsender {
            socket: config.socket_directory().join(format!(".s.PGSQL.{}", config.port)),
            name: format!("borealis_{:016x}", u64::from_le_bytes(random_bytes()?)),
            timeline: marks.state.timeline,
        };
        let facts = StartFacts {
            start: marks.end,
            synchronous_name: &walsender.name,
            user_preload_libraries: &restored.settings.libraries,
            cache_memory: cache.borrow().path(),
        };
        let command = settings::command(&config, &facts);
        let (postmaster, log) = Postmaster::start(command).map_err(|error| broken("start PostgreSQL", &error))?;
        POSTGRESQL_STARTS.increment();
        tracing::info!(pid = postmaster.pid(), "postgresql.start");
        Ok(Running {
            flushes: FlushBuilder::new(marks, catalog.clone(), wal_file_bytes, limits.flush_bytes_max)
                .noting_in(cache.clone()),
            config,
            postmaster,
            log: PostgresqlLog::forward(log),
            settings: Some(restored.settings),
            replication: Replication::new(walsender, marks.end),
            bytes_received: 0,
            catalog,
            broker,
            _serving: serving,
            cache,
            cache_seen: Instant::now(),
        })
    }

    fn note_start(&mut self) {
        let Some(settings) = self.settings.take() else { return };
        self.log.has_started();
        let directory = self.config.directory.clone();
        // Syncs take their time, and commits shall not wait for them.
        tokio::task::spawn_blocking(move || {
            if let Err(error) = settings.keep(&directory) {
                tracing::warn!(%error, "settings.keep: those that worked before stay the ones to go back to");
            }
        });
    }

    fn control_file(&self) -> Result<ControlFile, Ended> {
        let bytes = std::fs::read(self.config.data_directory().join(CONTROL_FILE));
        let bytes = bytes.map_err(|error| broken(CONTROL_FILE, &error))?;
        ControlFile::parse(&bytes).map_err(|error| broken(CONTROL_FILE, &error))
    }

    /// Appends pages to the log, as if PostgreSQL had logged them.
    fn log_pages(&mut self, pages: &[(PageKey, Page)], control: &ControlFile) -> Result<(), Ended> {
        let (start, wal_file_bytes) = (self.flushes.end(), control.wal_file_bytes());
        let system = control.system_identifier();
        let mut writer = PageWriter::new(
            start,
            self.replication.walsender().timeline,
            system,
            wal_file_bytes,
            &[],
        );
        let mut previous: Lsn = self.flushes.marks().last_record;
        for (key, page) in pages {
            let at = record_start(writer.end(), wal_file_bytes);
            let appended = writer.append(at, &encode_page_image(previous, *key, page.bytes()));
            appended.map_err(|error| broken("the end of the log", &error))?;
            previous = at;
        }
        let pushed = self.flushes.push(start, Bytes::from(writer.into_bytes()));
        pushed.map_err(|error| broken("the end of the log", &error))
    }
}

impl Server for Running {
    fn pid(&self) -> u32 {
        self.postmaster.pid()
    }

    async fn receive(&mut self) -> Result<Received, Ended> {
        let event = self.replication.next().await;
        let mut next = Some(event.map_err(|error| broken("replication", &error))?);
        // Log that came right before the stream's end is still shipped.
        let received = match next {
            Some(Event::StreamStarted) => Received::StreamStarted,
            Some(Event::StreamEnded) => Received::StreamEnded,
            _ => Received::Log,
        };
        while let Some(event) = next {
            match event {
                Event::StreamStarted => self.note_start(),
                Event::Wal { start, bytes } => {
                    self.bytes_received += bytes.len() as u64;
                    LOG_RECEIVED_BYTES.add(bytes.len() as u64);
                    let pushed = self.flushes.push(start, bytes);
                    pushed.map_err(|error| Ended::Unusable(error.to_string()))?;
                }
                Event::Notice(notice) => tracing::info!(%notice, "replication.notice"),
                _ => {}
            }
            next = self.replication.ready();
        }
        Ok(received)
    }

    fn next_flush(&mut self, written_at_us: u64) -> Result<Option<FlushParts>, Ended> {
        let flush = self.flushes.next(written_at_us);
        flush.map_err(|error| Ended::Unusable(error.to_string()))
    }

    fn log_end(&self) -> Lsn {
        self.flushes.end()
    }

    async fn report(&mut self, durable: Lsn) {
        self.replication.report(durable).await;
    }

    /// The next reign makes the log's last page again, wherever this one stops.
    fn log_needed_from(&self, durable: Lsn) -> Lsn {
        Lsn::from_raw(durable.raw() - durable.raw() % WAL_PAGE_BYTES)
    }

    fn tick(&mut self, status: &mut InstanceStatus) {
        status.log_bytes_received = self.bytes_received;
        status.pages_read_ahead = self.broker.pages_read_ahead.get();
        if self.cache_seen.elapsed() < CACHE_PAUSE {
            return;
        }
        self.cache_seen = Instant::now();
        let mut cache = self.cache.borrow_mut();
        status.cache = cache.status();
        // The page cache follows the memory that the host has.
        if let Some((room, status)) = Room::of_host().zip(status.cache.as_ref())
            && cache.follow(room, status.size_bytes)
        {
            tokio::task::spawn_local(knock(self.replication.walsender().clone()));
        }
    }

    fn stop(&mut self) -> Result<(), Ended> {
        self.replication.stop();
        self.postmaster
            .stop_fast()
            .map_err(|error| broken("stop PostgreSQL", &error))
    }

    fn ended(&mut self) -> Result<Option<String>, Ended> {
        let ended = self.postmaster.ended().map_err(|error| broken("PostgreSQL", &error))?;
        Ok(ended.map(|how| how.to_string()))
    }

    fn kill(&mut self) -> Result<(), Ended> {
        if let Err(error) = self.postmaster.kill_all(KILL_LIMIT) {
            let why = format!("PostgreSQL does not die, so nothing may take its place: {error}");
            return Err(Ended::Unusable(why));
        }
        if let Err(error) = shared_memory::remove_leftover(&self.config.data_directory()) {
            tracing::warn!(%error, "postgresql.end: a segment of shared memory stays behind");
        }
        Ok(())
    }

    fn complete_log(&mut self) -> Result<bool, Ended> {
        let control = self.control_file()?;
        // It must be the last checkpoint of the log, and the log's end: PostgreSQL may have ended without the instance.
        if !control.is_shut_down() || self.flushes.marks().last_record != control.checkpoint_start() {
            return Ok(false);
        }
        let pages = match std::fs::read(self.config.data_directory().join(final_pages::FILE)) {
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
        let catalog = self.catalog.borrow();
        let unlogged = init_forks(&catalog).map(|(relation, _)| tablespaces::file(relation));
        let unlogged_lsn = self.control_file()?.unlogged_lsn();
        inheritance::end(&self.config, last, unlogged_lsn, &unlogged.collect())
            .map_err(|error| broken("the data directory", &error))
    }

    fn complaints(&mut self) -> Option<String> {
        let said = self.postmaster.gave_up().then(|| self.log.first_words())?;
        let directory = &self.config.directory;
        let files = SettingsFiles::read(directory);
        let complaints = settings_check::complaints(&said, directory, &self.config.data_directory(), &files);
        (!complaints.is_empty()).then_some(complaints)
    }
}

/// PostgreSQL's insert position may stand just behind the header of a WAL page, where no record ever ends: the record
/// before it ends at the page's beginning.
fn without_page_header(lsn: Lsn, wal_file_bytes: u64) -> Lsn {
    const SHORT_HEADER: u64 = 24;
    const LONG_HEADER: u64 = 40;
    let at = lsn.raw();
    let behind_long_header = at % wal_file_bytes == LONG_HEADER;
    let behind_short_header = at % WAL_PAGE_BYTES == SHORT_HEADER && SHORT_HEADER < at % wal_file_bytes;
    match (behind_long_header, behind_short_header) {
        (true, _) => Lsn::from_raw(at - LONG_HEADER),
        (_, true) => Lsn::from_raw(at - SHORT_HEADER),
        _ => lsn,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_lsn_behind_a_page_header_is_the_page_boundary() {
        const FILE: u64 = 16 << 20;
        let check = |at: u64, expected: u64| {
            assert_eq!(
                without_page_header(Lsn::from_raw(at), FILE),
                Lsn::from_raw(expected),
                "at {at}"
            );
        };
        check(8192 + 24, 8192);
        check(8192 + 32, 8192 + 32);
        check(FILE + 40, FILE);
        check(8192 + 40, 8192 + 40); // a record may well end there: only the first page of a file has the long header
    }
}
