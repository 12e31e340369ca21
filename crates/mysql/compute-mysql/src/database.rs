//! MySQL on this host: its settings, and the data directory that each writer epoch begins with.

use std::cell::{Cell, RefCell};
use std::io::{self, Write};
use std::process::{Command, Stdio};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use compute::activity::Inspector;
use compute::catalog::{Catalog, SharedCatalog};
use compute::config::{Instance, Limits};
use compute::database::{Conversion, Converted, Database, FirstContents, ReaderStart, VolumeEnd};
use compute::pages::PageSource;
use compute::status::Role;
use compute::system::now_us;
use compute::topology::Topology;
use compute::{Ended, broken, files, lease};
use compute_innodb::binlog_names::last_binlog_number;
use compute_innodb::binlog_settings::BinlogSettings;
use compute_innodb::changed_pages::ChangedPages;
use compute_innodb::directory::Directory;
use compute_innodb::flush::{FlushBuilder, Flushes, decode_marks, first_flush};
use compute_innodb::local::{Local, TEMPORARY, make_file};
use compute_innodb::maintenance::activity::ServerInspector;
use compute_innodb::maintenance::{APPLIED_OPTIONS, Session};
use compute_innodb::options;
use compute_innodb::process::{CheckedProgram, ServerProcess, kill_left_in, path_argument};
use compute_innodb::reader::{self, Prepared, Reader, Renewals};
use compute_innodb::reader_starts::{BinlogDemand, CheckSettings};
use compute_innodb::resizer::Resizer;
use compute_innodb::writer::{Library, Sources, Writer};
use innodb_messages::early_release::INJECTED_BUGS_VARIABLE;
use innodb_messages::maintenance::INIT_FILE;
use innodb_messages::socket::MYSQL_SERVER;
use innodb_messages::{Change, DATA, Role as ServerRole, Setup};
use mysql_log::file::{self as log_file, FreshLog};
use server_user::impersonate;
use telemetry::metrics::Scrape;
use units::{EngineId, Lsn, VolumeId};
use volume::{FlushParts, RecoveredVolume};

use crate::accounts::password_renewal;
use crate::config::{self, Config, LIBRARY};
use crate::first_start::{ReplicationReset, UUID_FILE};
use crate::flush::MysqlFlushes;
use crate::maintenance::{activity, live_settings};
use crate::replica::{self, MysqlReplica};
use crate::rsa_keys;
use crate::server::Running;
use crate::settings::{OWNED, Settings};
use crate::{import, metadata, server_log};

/// How often the settings files are looked at while MySQL does not start with them.
const SETTINGS_POLL: Duration = Duration::from_millis(500);

/// What outlives each run of MySQL.
pub(crate) struct MySql {
    config: Config,
    limits: Limits,
    topology: Rc<Topology>,
    /// The settings that were checked last.
    checked: RefCell<Option<Result<Settings, String>>>,
    program: CheckedProgram,
    has_ever_started: Rc<Cell<bool>>,
    demand: BinlogDemand,
    renewals: Rc<RefCell<Renewals>>,
}

/// A data directory that MySQL can start on.
pub(crate) struct Restored {
    directory: Rc<RefCell<Directory>>,
    local: Local,
    /// Those of the writer epoch's first flush, and of the fresh log.
    ends: (Lsn, u64),
    /// The records in that log.
    metadata: Vec<u8>,
    settings: Settings,
    /// Present if the volume is a new fork.
    reset: Option<ReplicationReset>,
    volume: VolumeId,
    /// Present if the cluster may have readers.
    binlog: Option<BinlogSettings>,
}

impl MySql {
    pub(crate) fn new(config: Config, instance: &Instance) -> MySql {
        MySql {
            demand: BinlogDemand::of(instance),
            renewals: Rc::new(RefCell::new(Renewals::new(
                config.number(),
                instance.limits.hold_bytes_max,
            ))),
            config,
            limits: instance.limits.clone(),
            topology: instance.topology.clone(),
            checked: RefCell::default(),
            program: CheckedProgram::default(),
            has_ever_started: Rc::default(),
        }
    }

    /// Replaces the local data directory.
    fn lay_out(&self, directory: &Rc<RefCell<Directory>>, log: &FreshLog) -> io::Result<Local> {
        let folder = &self.config.folder();
        if !self.has_ever_started.get() {
            // It dies with the instance process before this one, and holds its port until then.
            kill_left_in(&folder.join(DATA), "an earlier MySQL")?;
        }
        let log_folder = folder.join(TEMPORARY).join(log_file::FOLDER);
        let local =
            impersonate(|| Local::begin(folder, directory.clone(), self.config.local_encryption.disposable_key()))?;
        impersonate(|| files::make(&log_folder))?;
        let mut file = make_file(&log_folder.join(FreshLog::NAME))?;
        file.write_all(&log.bytes)?;
        file.set_len(log.file_bytes).map(|()| local)
    }

    /// Listens for the library of the next server.
    fn serve_library(
        &self,
        flushes: MysqlFlushes,
        local: Local,
        source: Rc<PageSource>,
        changed: Option<Arc<ChangedPages>>,
    ) -> io::Result<Library<MysqlFlushes>> {
        let sources = Sources {
            topology: self.topology.clone(),
            source,
            local,
            changed,
            extension: (),
        };
        Library::listen(&self.config.folder(), flushes, self.limits.flush_bytes_max, sources)
    }

    /// Those that the last check has accepted.
    fn settings(&self) -> Settings {
        let settings = self.checked.borrow().clone().and_then(Result::ok);
        settings.expect("a start checks its settings first")
    }

    /// Writes the files that the command names.
    fn command(
        &self,
        settings: &Settings,
        binlog: Option<&BinlogSettings>,
        role: ServerRole,
        volume: VolumeId,
    ) -> io::Result<Command> {
        let (config, folder) = (&self.config, &self.config.folder());
        let temporary = folder.join(TEMPORARY);
        make_file(&temporary.join("settings.cnf"))?.write_all(&settings.file(&config.memory))?;
        make_file(&folder.join(APPLIED_OPTIONS))?.write_all(settings.options.as_bytes())?;
        let setup = Setup {
            first_lsn: 0,
            log_file_bytes: 0,
            compares: false,
            role,
            history: volume.to_string(),
            folder: folder.clone(),
        };
        server_user::share_settings()?;
        let mut command = server_user::command_with_preload(&config.server.mysqld, LIBRARY);
        command
            .arg(path_argument("defaults-file", &temporary.join("settings.cnf")))
            .arg(path_argument("datadir", &folder.join(DATA)))
            .arg(path_argument("pid-file", &temporary.join("mysqld.pid")))
            .arg(path_argument("socket", &folder.join(MYSQL_SERVER)))
            .arg(path_argument("innodb-temp-tablespaces-dir", &temporary))
            .arg(format!("--bind-address={}", config.listen_address))
            .arg(format!("--port={}", config.port))
            .args(options::arguments(OWNED))
            .args(rsa_keys::arguments(config, settings)?)
            .args(binlog.map_or_else(|| vec![settings.binlog_argument()], |binlog| binlog.arguments.clone()))
            // The upkeep turns it on once it has applied the stored retention period.
            .arg("--binlog-expire-logs-auto-purge=OFF")
            .stdin(Stdio::null())
            // Seen from here the library's path has no blank, at which the loader would split it.
            .current_dir(&config.directory)
            .env(Setup::VARIABLE, setup.encode())
            .env(
                lease::VARIABLE,
                lease::path(&config.directory.join("run"), &config.name),
            )
            .env("TMPDIR", &temporary)
            // An isolated server inherits none of Borealis's variables.
            .envs(std::env::vars_os().filter(|(name, _)| name == INJECTED_BUGS_VARIABLE));
        for (name, _) in supervision::ALLOCATOR {
            command.env_remove(name);
        }
        if config.offers_tls && !settings.has("ssl_cert") {
            command.args([
                path_argument("ssl-cert", &config.certificate_file),
                path_argument("ssl-key", &config.certificate_key_file),
            ]);
        }
        Ok(command)
    }

    /// What runs before the first client.
    fn init_statements(&self, reset: Option<&ReplicationReset>) -> io::Result<String> {
        let mut statements =
            "SET sql_log_bin = 0, sql_mode = '', autocommit = 1, transaction_read_only = 0;\n".to_owned();
        statements.extend(reset.and_then(ReplicationReset::statements));
        if self.config.renews_password && !self.has_ever_started.get() {
            statements += &password_renewal(std::fs::read_to_string(&self.config.password_file)?.trim());
        }
        Ok(statements)
    }
}

fn check_for_readers(config: Config) -> CheckSettings {
    Arc::new(move || {
        (config::settings(&config).and_then(|settings| settings.binlog_for_readers())).map_err(io::Error::other)?;
        live_settings::check(&config)
    })
}

impl Database for MySql {
    const NAME: &str = "MySQL";
    const STOPS_FOR_SWITCHOVER: bool = true;
    const PIPELINES_COMMITS: bool = false;
    const HAS_PHYSICAL_READERS: bool = false;
    type Restored = Restored;
    type Server = Running;
    type Standby = Reader<MysqlReplica>;

    fn engine(&self) -> EngineId {
        EngineId::MYSQL_8_4
    }

    fn check_settings(&self) -> Result<(), Ended> {
        let (directory, programs, settings) = (
            &self.config.directory,
            &self.config.server,
            config::settings(&self.config),
        );
        self.checked.replace(Some(settings.clone()));
        self.program.require(&programs.mysqld, || programs.check())?;
        settings.map_err(Ended::Refused)?;
        server_user::share_settings().map_err(|error| Ended::Refused(error.to_string()))?;
        compute_innodb::process::check_library(&directory.join(LIBRARY))
    }

    fn first_contents(&self) -> Result<FirstContents, Ended> {
        import::first_contents(&self.config).map_err(|error| broken("make the first database", &error))
    }

    async fn convert(&self, _: Conversion<'_>) -> io::Result<Converted> {
        Err(io::Error::other("Borealis supports no later series of MySQL"))
    }

    fn log_needed_from(durable: Lsn) -> Lsn {
        durable
    }

    fn identifier_counter(opened: &RecoveredVolume, catalog: &Catalog) -> Result<u32, Ended> {
        let directory = Directory::of_catalog(catalog)?;
        Ok(last_binlog_number(&directory, opened.descriptor.first_start))
    }

    async fn restore(&self, end: VolumeEnd<'_>) -> Result<(Restored, FlushParts), Ended> {
        let lsn = decode_marks(&end.opened.marks)?;
        let (directory, metadata) = (
            Rc::new(RefCell::new(Directory::of_catalog(end.catalog)?)),
            metadata::records(end.catalog),
        );
        let log = FreshLog::after(lsn, &metadata);
        let local = (self.lay_out(&directory, &log)).map_err(|error| broken("write the data directory", &error))?;
        let mut settings = self.settings();
        let binlog = self
            .demand
            .decide(&self.config, end.catalog, settings.binlog_for_readers());
        let binlog = binlog.map_err(|error| broken("look for readers", &error))?;
        settings.binlog_name = binlog
            .as_ref()
            .map(|binlog| binlog.name.clone())
            .or(settings.binlog_name);
        let plan =
            |first_start| ReplicationReset::plan(first_start, &directory.borrow(), &settings, now_us().unsigned_abs());
        let reset = end.opened.descriptor.first_start.map(plan);
        if let Some(reset) = &reset {
            settings = (reset.prepare(&self.config, settings)).map_err(|error| broken("reset replication", &error))?;
        }
        let flush = first_flush((end.opened.branch, log.end), now_us().unsigned_abs());
        Ok((
            Restored {
                directory,
                local,
                ends: (flush.end, log.end),
                metadata,
                settings,
                reset,
                volume: end.opened.descriptor.volume,
                binlog,
            },
            flush,
        ))
    }

    fn start(&self, restored: Restored, catalog: SharedCatalog, source: Rc<PageSource>) -> Result<Running, Ended> {
        let (folder, failed) = (&self.config.folder(), |error| broken("start MySQL", &error));
        let role = restored
            .binlog
            .as_ref()
            .map_or(ServerRole::Writer, |_| ServerRole::WriterWithReaders);
        let mut command =
            (self.command(&restored.settings, restored.binlog.as_ref(), role, restored.volume)).map_err(failed)?;
        let (init_file, statements) = (
            folder.join(INIT_FILE),
            self.init_statements(restored.reset.as_ref()).map_err(failed)?,
        );
        (make_file(&init_file).and_then(|mut file| file.write_all(statements.as_bytes()))).map_err(failed)?;
        command
            .arg(path_argument("init-file", &init_file))
            .envs(restored.local.key_variable());
        let old_keys = rsa_keys::files_in_old_volumes().map(str::as_bytes);
        let old_keys = Vec::from_iter(old_keys.filter(|path| restored.directory.borrow().find(path).is_some()));
        let builder = FlushBuilder::new((restored.directory, catalog), restored.ends);
        let mut flushes = MysqlFlushes::new(builder, &restored.metadata, restored.binlog.map(|binlog| binlog.name));
        if restored.reset.is_some() {
            let removed = flushes.push(Change::Removed { path: UUID_FILE });
            removed.map_err(|error| broken("renew the server's UUID", &error))?;
        }
        for path in old_keys {
            let removed = flushes.push(Change::Removed { path });
            removed.map_err(|error| broken("remove the keys from the volume", &error))?;
        }
        let library = self
            .serve_library(flushes, restored.local, source, None)
            .map_err(failed)?;
        let process = ServerProcess::start(command, folder, server_log::forward).map_err(failed)?;
        Ok(Running {
            writer: Writer::new(
                MySql::NAME,
                process,
                library,
                Duration::from_millis(self.limits.stop_ms_max),
            ),
            session: Session::of(folder),
            resizer: Resizer::start(&self.config),
            reader_starts: self
                .demand
                .reader_starts(Session::of(folder), check_for_readers(self.config.clone())),
            init_file,
            has_ever_started: self.has_ever_started.clone(),
            notices: restored.reset.iter().flat_map(ReplicationReset::notices).collect(),
        })
    }

    async fn start_standby(&self, start: ReaderStart<'_>) -> Result<Self::Standby, Ended> {
        let (began, folder, failed) = (Instant::now(), self.config.folder(), |error| {
            broken("start MySQL", &error)
        });
        self.check_settings()?;
        let settings = self.settings();
        let binlog = settings.binlog_for_readers().map_err(Ended::Refused)?;
        let (marks, directory) = reader::origin(&start)?;
        let log = FreshLog::after(decode_marks(marks)?, &metadata::records(start.catalog));
        let local = self.lay_out(&directory, &log).map_err(failed)?;
        let follower = reader::follower_at(&start, &local).await.map_err(failed)?;
        let pages = Arc::new(ChangedPages::within(&folder.join(TEMPORARY), &directory.borrow()).map_err(failed)?);
        let mut builder = FlushBuilder::new((directory, SharedCatalog::default()), (Lsn::ZERO, log.end));
        builder.keeps_contents = false;
        let key = local.key_variable();
        let library = self.serve_library(
            MysqlFlushes::new(builder, &[], None),
            local,
            start.source.clone(),
            Some(pages.clone()),
        );
        let mut command = self
            .command(&settings, Some(&binlog), ServerRole::Reader, start.volume)
            .map_err(failed)?;
        command.args(replica::arguments(&folder)).envs(key);
        let prepared = Prepared {
            began,
            command,
            library: library.map_err(failed)?,
            pages,
            follower,
            renewals: self.renewals.clone(),
        };
        Reader::start(&self.config, start, prepared)
    }

    fn inspector(&self, role: Role) -> Box<dyn Inspector> {
        Box::new(ServerInspector::new(
            Session::of(&self.config.folder()),
            role,
            activity::work,
        ))
    }

    /// No memory outlives the server.
    fn release_memory(&self) {}

    fn hint(&self) -> &'static str {
        "correct it, and MySQL starts automatically; `borealis logs writer` shows more"
    }

    async fn settings_changed(&self) {
        let checked = self.checked.take();
        while checked == Some(config::settings(&self.config)) {
            tokio::time::sleep(SETTINGS_POLL).await;
        }
    }

    /// MySQL tells its own numbers, by `SHOW STATUS`.
    fn measure(&self, _: &mut Scrape) {}
}
