//! What a writer's PostgreSQL and a reader's have in common: processes, their log, the page broker, the page cache.

use std::cell::RefCell;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use compute::broker::Broker;
use compute::metrics::POSTGRESQL_STARTS;
use compute::pages::PageSource;
use compute::status::InstanceStatus;
use compute::system::random_bytes;
use compute::task::Task;
use compute::topology::Topology;
use compute::{Ended, broken, lease};
use pg_wal::{Marks, Parameters, WAL_PAGE_BYTES};
use server_user::InheritedFile;
use server_user::acl::Permission;
use units::{Lsn, VolumeId};

use crate::async_commits::ServerCommits;
use crate::cache::Cache;
use crate::channel::Channel;
use crate::config::InstanceConfig;
use crate::global_files::GlobalFiles;
use crate::postgresql::Postmaster;
use crate::postgresql_log::PostgresqlLog;
use crate::replication::Walsender;
use crate::resizer::Resizer;
use crate::server_keys::ServerKeys;
use crate::settings::{self, StartFacts};
use crate::settings_files::SettingsFiles;
use crate::{settings_check, shared_memory};

/// How long killed processes may take to be gone.
pub(crate) const KILL_LIMIT: Duration = Duration::from_secs(10);

/// What PostgreSQL is started with, once its data directory is written.
pub(crate) struct Launch<'a> {
    pub(crate) config: Rc<InstanceConfig>,
    pub(crate) cache: Rc<RefCell<Cache>>,
    pub(crate) topology: Rc<Topology>,
    pub(crate) source: Rc<PageSource>,
    pub(crate) volume: VolumeId,
    /// As of the end of the data directory's log.
    pub(crate) marks: &'a Marks,
    pub(crate) wal_file_bytes: u64,
    pub(crate) user_preload_libraries: &'a str,
    /// These override the settings files.
    pub(crate) raised_limits: &'a [(&'static str, usize)],
    /// Those with which the data directory was written.
    pub(crate) keys: Option<ServerKeys>,
    /// Of a standby: its writer's.
    pub(crate) followed: Option<Parameters>,
    /// How many servers of a fixed size divide the memory of one page cache.
    pub(crate) cache_sharers_count: usize,
}

/// A PostgreSQL that was started.
pub(crate) struct Launched {
    pub(crate) config: Rc<InstanceConfig>,
    pub(crate) keys: Option<ServerKeys>,
    pub(crate) postmaster: Postmaster,
    pub(crate) log: PostgresqlLog,
    pub(crate) walsender: Walsender,
    pub(crate) channel: Rc<Channel>,
    pub(crate) cache: Rc<RefCell<Cache>>,
    pub(crate) broker: Arc<Broker>,
    pub(crate) resizer: Resizer,
    pub(crate) global_files: GlobalFiles,
    pub(crate) async_commits: Rc<ServerCommits>,
    _serving: Task,
}

impl Launch<'_> {
    pub(crate) fn start(self) -> Result<Launched, Ended> {
        let Launch {
            config,
            cache,
            wal_file_bytes,
            ..
        } = self;
        let global_files = GlobalFiles::create(&config.data_directory(), self.topology.clone())?;
        let record_end = move |lsn| without_page_header(lsn, wal_file_bytes);
        let (socket, topology) = (config.broker_socket(), self.topology.clone());
        let broker = Broker::start(&socket, &self.source, topology, &config.limits, record_end);
        let (broker, serving) = broker.map_err(|error| broken("start the page broker", &error))?;
        let walsender = Walsender {
            socket: config.postgresql_socket(config.port),
            name: format!("borealis_{:016x}", u64::from_le_bytes(random_bytes()?)),
            timeline: self.marks.state.timeline,
        };
        let async_commits = ServerCommits::new(walsender.clone(), &self.topology);
        let async_commits = async_commits.map_err(|error| broken("prepare asynchronous commits", &error))?;
        let commits_file = InheritedFile::new(async_commits.path());
        let cache_memory = InheritedFile::new(cache.borrow().path());
        let cache_disk = config.cache_disk.as_deref().map(share_disk_cache);
        let facts = StartFacts {
            volume: self.volume,
            start: self.marks.end,
            synchronous_name: &walsender.name,
            user_preload_libraries: self.user_preload_libraries,
            cache_memory: cache_memory.path(),
            cache_disk: cache_disk.as_ref().map_or("", InheritedFile::path),
            followed: self.followed,
        };
        let resizer = Resizer::new(&config, walsender.clone(), self.cache_sharers_count);
        let resizer = resizer.map_err(|error| broken("request the sizes of the caches", &error))?;
        let sizing = InheritedFile::new(resizer.path());
        let channel = Channel::new().map_err(|error| broken("create the commit channel", &error))?;
        let channel_files = channel.share();
        let mut command = settings::command(&config, &facts);
        command.envs(channel_files.iter().map(|(variable, file)| (variable, file.path())));
        command.envs(
            self.keys
                .iter()
                .map(|keys| (pg_local_files::VARIABLE, keys.local.encode())),
        );
        command.env(page_cache::sizing::VARIABLE, sizing.path());
        command.env(
            lease::VARIABLE,
            lease::path(&config.directory.join("run"), &config.name),
        );
        command.env(async_commit::shared::VARIABLE, commits_file.path());
        command.args(
            self.raised_limits
                .iter()
                .map(|(name, value)| format!("--{name}={value}")),
        );
        server_user::share_settings().map_err(|error| Ended::Refused(error.to_string()))?;
        let (postmaster, log) = Postmaster::start(command).map_err(|error| broken("start PostgreSQL", &error))?;
        POSTGRESQL_STARTS.increment();
        tracing::info!(pid = postmaster.pid(), "postgresql.start");
        Ok(Launched {
            config,
            keys: self.keys,
            postmaster,
            log: PostgresqlLog::forward(log),
            walsender,
            channel: Rc::new(channel),
            cache,
            broker,
            resizer,
            global_files,
            async_commits,
            _serving: serving,
        })
    }
}

impl Launched {
    /// Time passes: it tells its part of the status.
    pub(crate) fn tick(&mut self, status: &mut InstanceStatus) {
        status.pages_read_ahead = self.broker.pages_read_ahead();
        self.resizer.tick(&self.cache.borrow(), status);
        if let Err(error) = self.global_files.refresh() {
            tracing::warn!(?error, "global_files.write");
        }
    }

    /// Asks it to end in order.
    pub(crate) fn stop(&self) -> Result<(), Ended> {
        self.postmaster
            .stop_fast()
            .map_err(|error| broken("stop PostgreSQL", &error))
    }

    /// How it ended, if it has.
    pub(crate) fn ended(&mut self) -> Result<Option<String>, Ended> {
        let ended = self.postmaster.ended().map_err(|error| broken("PostgreSQL", &error))?;
        Ok(ended.map(|how| how.to_string()))
    }

    /// Kills what is left of it, to the last process.
    pub(crate) fn kill(&mut self) -> Result<(), Ended> {
        if let Err(error) = self.postmaster.kill_all(KILL_LIMIT) {
            let why = format!("PostgreSQL does not die, so nothing may take its place: {error}");
            return Err(Ended::Unusable(why));
        }
        self.async_commits.log_loss();
        if let Err(error) = shared_memory::remove_leftover(&self.config.data_directory()) {
            tracing::warn!(%error, "postgresql.end: a segment of shared memory stays behind");
        }
        Ok(())
    }

    /// What it complained of, if it never came to start.
    pub(crate) fn complaints(&mut self) -> Option<String> {
        let said = self.postmaster.gave_up().then(|| self.log.first_words())?;
        let directory = &self.config.directory;
        let files = SettingsFiles::read(directory);
        let complaints = settings_check::complaints(&said, directory, &self.config.data_directory(), &files);
        (!complaints.is_empty()).then_some(complaints)
    }
}

fn share_disk_cache(path: &Path) -> InheritedFile {
    if let Err(error) = server_user::allow(path, Permission::ReadWrite) {
        tracing::debug!(%error, "cache.disk: the file has ended with its agent");
    }
    InheritedFile::new(path.display().to_string())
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
