//! MariaDB on this host: its settings, and the data directory that each writer epoch begins with.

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
use compute::{Ended, broken, lease};
use compute_innodb::binlog_names::last_binlog_number;
use compute_innodb::binlog_settings::BinlogSettings;
use compute_innodb::changed_pages::ChangedPages;
use compute_innodb::directory::Directory;
use compute_innodb::flush::{decode_marks, first_flush};
use compute_innodb::local::{Local, TEMPORARY, make_file};
use compute_innodb::maintenance::activity::ServerInspector;
use compute_innodb::maintenance::{APPLIED_OPTIONS, Session};
use compute_innodb::process::{CheckedProgram, ServerProcess, kill_left_in, path_argument};
use compute_innodb::reader::{self, Prepared, Reader, Renewals};
use compute_innodb::reader_starts::{BinlogDemand, CheckSettings};
use compute_innodb::resizer::Resizer;
use compute_innodb::writer::{Library, Sources, Writer};
use innodb_log::LogFile;
use innodb_messages::early_release::INJECTED_BUGS_VARIABLE;
use innodb_messages::maintenance::{FIRST_REQUEST, INIT_FILE};
use innodb_messages::{DATA, Role as ServerRole, Setup};
use server_user::impersonate;
use telemetry::metrics::Scrape;
use units::{EngineId, Lsn, VolumeId};
use volume::{FlushParts, RecoveredVolume};

use crate::comparison::Comparison;
use crate::config::{Config, LIBRARY};
use crate::first_start::{ReplicationReset, init_statements};
use crate::flush::MariadbFlushes;
use crate::fresh_log::FreshLog;
use crate::maintenance::{LiveSettings, account, activity};
use crate::questions::MariadbQuestions;
use crate::repair::Repairs;
use crate::replica::{self, MariadbReplica};
use crate::server::Running;
use crate::settings::{self, Settings, owned_arguments};
use crate::upgrade::{self, UpgradeRun};
use crate::{binlog_settings, galera, import, server_log};

/// How often the settings files are looked at while MariaDB does not start with them.
const SETTINGS_POLL: Duration = Duration::from_millis(200);

/// What outlives each run of MariaDB.
pub(crate) struct MariaDb {
    config: Config,
    limits: Limits,
    topology: Rc<Topology>,
    /// The text of the settings that were checked last,
    checked: RefCell<Option<Result<Vec<u8>, String>>>,
    /// and what it says.
    settings: RefCell<Option<Settings>>,
    program: CheckedProgram,
    has_ever_started: Rc<Cell<bool>>,
    repairs: Rc<RefCell<Repairs>>,
    demand: BinlogDemand,
    renewals: Rc<RefCell<Renewals>>,
}

/// A data directory that MariaDB can start on.
pub(crate) struct Restored {
    directory: Rc<RefCell<Directory>>,
    local: (Local, FreshLog),
    log: LogFile,
    /// Of the writer epoch's first flush.
    end: Lsn,
    volume: VolumeId,
    settings: Settings,
    reset: ReplicationReset,
    binlog: Option<BinlogSettings>,
}

impl MariaDb {
    pub(crate) fn new(config: Config, instance: &Instance) -> MariaDb {
        MariaDb {
            renewals: Rc::new(RefCell::new(Renewals::new(
                config.number(),
                instance.limits.hold_bytes_max,
            ))),
            demand: BinlogDemand::of(instance),
            config,
            limits: instance.limits.clone(),
            topology: instance.topology.clone(),
            checked: RefCell::default(),
            settings: RefCell::default(),
            program: CheckedProgram::default(),
            has_ever_started: Rc::default(),
            repairs: Rc::default(),
        }
    }

    /// Replaces the local data directory.
    fn lay_out(&self, directory: &Rc<RefCell<Directory>>, log: LogFile) -> Result<(Local, FreshLog), Ended> {
        let folder = self.config.folder();
        if !self.has_ever_started.get() {
            // It dies with the instance process before this one, and holds its port until then.
            kill_left_in(&folder.join(DATA), "an earlier MariaDB")
                .map_err(|error| broken("end an earlier MariaDB", &error))?;
        }
        let local = impersonate(|| {
            Local::begin(
                &folder,
                directory.clone(),
                self.config.local_encryption.disposable_key(),
            )
        });
        let local = local.and_then(|local| Ok((local, FreshLog::create(&folder, directory.clone(), log)?)));
        local.map_err(|error| broken("write the data directory", &error))
    }

    /// Listens for the library of the next server.
    fn serve_library(
        &self,
        flushes: MariadbFlushes,
        (local, log): (Local, FreshLog),
        source: Rc<PageSource>,
        comparison: Option<Rc<RefCell<Comparison>>>,
        changed: Option<Arc<ChangedPages>>,
    ) -> io::Result<Library<MariadbFlushes>> {
        let sources = Sources {
            topology: self.topology.clone(),
            source,
            local,
            changed,
            extension: MariadbQuestions { log, comparison },
        };
        Library::listen(&self.config.folder(), flushes, self.limits.flush_bytes_max, sources)
    }

    /// Writes the files that the command names.
    fn command(
        &self,
        log: LogFile,
        settings: &Settings,
        reset: &ReplicationReset,
        role: ServerRole,
        volume: VolumeId,
    ) -> io::Result<Command> {
        let (config, folder) = (&self.config, self.config.folder());
        let temporary = folder.join(TEMPORARY);
        make_file(&temporary.join("settings.cnf"))?
            .write_all(&settings.file(config.server.major, config.memory.default_bytes()))?;
        make_file(&folder.join(APPLIED_OPTIONS))?.write_all(settings.options.as_bytes())?;
        match std::fs::read_to_string(&config.password_file) {
            // A reader gets the writer's accounts and routines.
            _ if role == ServerRole::Reader => make_file(&folder.join(FIRST_REQUEST))?.write_all(b"DO 0")?,
            Ok(password) => make_file(&folder.join(FIRST_REQUEST))?
                .write_all(account::creation_request(password.trim()).as_bytes())?,
            Err(error) => tracing::warn!(%error, "password.read: `borealis password reset` makes a new one"),
        }
        let galera = config
            .server
            .galera
            .as_ref()
            .filter(|_| self.repairs.borrow().due().is_none());
        let galera = galera.map(|start| start.borrow().clone().expect("a writer enters its group first"));
        let setup = Setup {
            first_lsn: log.first_lsn(),
            log_file_bytes: log.file_bytes(),
            compares: settings.compares && role != ServerRole::Reader,
            role: galera.as_ref().map_or(role, |_| ServerRole::OneOfSeveralWriters),
            history: galera
                .as_ref()
                .map_or(volume.to_string(), |start| start.history.clone()),
            folder: folder.clone(),
        };
        server_user::share_settings()?;
        let programs = config.server.major.programs();
        let mut command = server_user::command_with_preload(programs.server(), LIBRARY);
        command
            .arg(path_argument("defaults-file", &temporary.join("settings.cnf")))
            .arg(path_argument("datadir", &folder.join(DATA)))
            .arg(path_argument("pid-file", &temporary.join("mariadbd.pid")))
            .arg(path_argument("socket", &folder.join(mariadb_messages::SERVER_SOCKET)))
            .arg(format!("--bind-address={}", config.listen_address))
            .arg(format!("--port={}", config.port))
            .arg(format!("--innodb-log-file-size={}", log.file_bytes()))
            .args(owned_arguments())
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
        if settings.needs_certificate(config.offers_tls) {
            command.arg(path_argument("ssl-cert", &config.certificate_file));
            command.arg(path_argument("ssl-key", &config.certificate_key_file));
        }
        galera
            .iter()
            .try_for_each(|start| start.apply(&mut command, config.server.major, &temporary, settings))?;
        if let Some(repair) = self.repairs.borrow().due() {
            repair.apply(&mut command, &programs, &temporary)?;
        } else if role != ServerRole::Reader
            && let Some(statements) = init_statements(config, settings, reset, !self.has_ever_started.get())?
        {
            let file = folder.join(INIT_FILE);
            make_file(&file)?.write_all(&statements)?;
            command.arg(path_argument("init-file", &file));
        }
        Ok(command)
    }
}

fn check_for_readers(config: Config) -> CheckSettings {
    Arc::new(move || {
        let settings = LiveSettings::new(
            config.server.major,
            config.directory.clone(),
            config.folder(),
            config.memory.clone(),
            config.settings.clone(),
        );
        binlog_settings::of(&settings.read()?).map_err(io::Error::other)?;
        settings.check()
    })
}

fn log_at(marks: &[u8], settings: &Settings) -> Result<LogFile, Ended> {
    let log = LogFile::new(decode_marks(marks)?, settings.log_file_bytes);
    log.ok_or_else(|| Ended::Unusable("InnoDB's log cannot continue where the volume says".to_owned()))
}

impl Database for MariaDb {
    const NAME: &str = "MariaDB";
    const STOPS_FOR_SWITCHOVER: bool = true;
    const PIPELINES_COMMITS: bool = false;
    const HAS_PHYSICAL_READERS: bool = false;
    type Restored = Restored;
    type Server = Running;
    type Standby = Reader<MariadbReplica>;

    fn engine(&self) -> EngineId {
        self.config.server.major.engine_id()
    }

    fn check_settings(&self) -> Result<(), Ended> {
        let directory = &self.config.directory;
        let text = settings::instance_text(directory, &self.config.settings);
        self.checked.replace(Some(text.clone()));
        let programs = self.config.server.major.programs();
        self.program.require(&programs.server(), || programs.check())?;
        let settings = text.and_then(|text| Settings::read(directory, text));
        let settings = settings.map_err(Ended::Refused)?;
        if self.config.server.galera.is_some() {
            galera::check_installed()
                .and(galera::check_settings(&settings))
                .map_err(|why| Ended::Refused(why.replace("\nhint: ", ";")))?;
        }
        self.settings.replace(Some(settings));
        server_user::share_settings().map_err(|error| Ended::Refused(error.to_string()))?;
        compute_innodb::process::check_library(&directory.join(LIBRARY))
    }

    fn first_contents(&self) -> Result<FirstContents, Ended> {
        import::first_contents(&self.config).map_err(|error| broken("make the first database", &error))
    }

    async fn convert(&self, conversion: Conversion<'_>) -> io::Result<Converted> {
        let directory =
            Directory::of_catalog(&conversion.reader.catalog).map_err(|why| io::Error::other(why.to_string()))?;
        Ok(upgrade::convert(conversion, directory))
    }

    fn log_needed_from(durable: Lsn) -> Lsn {
        durable
    }

    fn identifier_counter(opened: &RecoveredVolume, catalog: &Catalog) -> Result<u32, Ended> {
        Ok(last_binlog_number(
            &Directory::of_catalog(catalog)?,
            opened.descriptor.first_start,
        ))
    }

    async fn restore(&self, end: VolumeEnd<'_>) -> Result<(Restored, FlushParts), Ended> {
        let (folder, opened) = (self.config.folder(), end.opened);
        let mut settings = self.settings.take().expect("a writer epoch checks its settings first");
        let log = log_at(&opened.marks, &settings)?;
        let binlog = self
            .demand
            .decide(&self.config, end.catalog, binlog_settings::of(&settings))
            .map_err(|error| broken("look for readers", &error))?;
        settings.binlog_name = binlog
            .as_ref()
            .map(|binlog| binlog.name.clone())
            .or(settings.binlog_name);
        let directory = Directory::of_catalog(end.catalog)?;
        let plan = |first_start| ReplicationReset::plan(first_start, &directory, &settings, now_us().unsigned_abs());
        let reset = opened.descriptor.first_start.map(plan).unwrap_or_default();
        let directory = Rc::new(RefCell::new(directory));
        let local = self.lay_out(&directory, log)?;
        let settings = reset.prepare(&self.config, &folder.join(DATA), settings);
        let settings = settings.map_err(|error| broken("reset replication", &error))?;
        let flush = first_flush((opened.branch, log.first_lsn()), now_us().unsigned_abs());
        let restored = Restored {
            directory,
            local,
            log,
            end: flush.end,
            volume: opened.descriptor.volume,
            reset,
            settings,
            binlog,
        };
        Ok((restored, flush))
    }

    fn start(&self, restored: Restored, catalog: SharedCatalog, source: Rc<PageSource>) -> Result<Running, Ended> {
        let (folder, failed) = (self.config.folder(), |error| broken("start MariaDB", &error));
        let comparison = restored.settings.compares.then(Rc::default);
        let ends = (restored.end, restored.log.first_lsn());
        let mut flushes = MariadbFlushes::new((restored.directory.clone(), catalog), ends, comparison.clone());
        flushes.remove_unborn();
        let is_repair = self.repairs.borrow().due().is_some();
        let is_upgrade = !is_repair && upgrade::is_pending(&restored.directory.borrow());
        flushes.begin_run(
            restored.binlog.as_ref().map(|binlog| binlog.name.clone()),
            is_repair || is_upgrade,
        );
        let key = restored.local.0.key_variable();
        let library = self
            .serve_library(flushes, restored.local, source, comparison.clone(), None)
            .map_err(failed)?;
        let role = match restored.binlog {
            _ if is_upgrade => ServerRole::Upgrader,
            Some(_) => ServerRole::WriterWithReaders,
            None => ServerRole::Writer,
        };
        let mut command = self
            .command(restored.log, &restored.settings, &restored.reset, role, restored.volume)
            .map_err(failed)?;
        command
            .args(restored.binlog.iter().flat_map(|binlog| &binlog.arguments))
            .envs(key);
        let upgrade = is_upgrade.then(|| UpgradeRun::prepare(&mut command, self.config.server.major, &folder));
        let upgrade = upgrade.transpose().map_err(failed)?;
        let process = ServerProcess::start(command, &folder, server_log::forward).map_err(failed)?;
        Ok(Running {
            upgrade,
            writer: Writer::new(
                MariaDb::NAME,
                process,
                library,
                Duration::from_millis(self.limits.stop_ms_max),
            ),
            session: Session::of(&folder),
            reader_starts: self
                .demand
                .reader_starts(Session::of(&folder), check_for_readers(self.config.clone())),
            resizer: Resizer::start(&self.config),
            comparison,
            has_ever_started: self.has_ever_started.clone(),
            repairs: self.repairs.clone(),
            reset: restored.reset,
            directory: restored.directory,
        })
    }

    async fn start_standby(&self, start: ReaderStart<'_>) -> Result<Self::Standby, Ended> {
        let (began, failed) = (Instant::now(), |error| broken("start MariaDB", &error));
        self.check_settings()?;
        let settings = self.settings.take().expect("the settings were checked");
        let binlog = binlog_settings::of(&settings).map_err(Ended::Refused)?;
        let (marks, directory) = reader::origin(&start)?;
        let log = log_at(marks, &settings)?;
        if upgrade::is_pending(&directory.borrow()) {
            return Err(Ended::Broken(
                "the writer has not upgraded the system tables yet".to_owned(),
            ));
        }
        let local = self.lay_out(&directory, log)?;
        let follower = reader::follower_at(&start, &local.0).await.map_err(failed)?;
        let pages =
            Arc::new(ChangedPages::within(&self.config.folder().join(TEMPORARY), &directory.borrow()).map_err(failed)?);
        let flushes = MariadbFlushes::without_contents(directory, log.first_lsn());
        let key = local.0.key_variable();
        let library = self
            .serve_library(flushes, local, start.source.clone(), None, Some(pages.clone()))
            .map_err(failed)?;
        let mut command = self
            .command(
                log,
                &settings,
                &ReplicationReset::default(),
                ServerRole::Reader,
                start.volume,
            )
            .map_err(failed)?;
        command
            .args(binlog.arguments)
            .envs(key)
            .args(replica::arguments(&self.config.folder()));
        let prepared = Prepared {
            began,
            command,
            library,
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
        "correct it, and MariaDB starts automatically; `borealis logs writer` shows more"
    }

    async fn settings_changed(&self) {
        let checked = self.checked.take();
        while checked == Some(settings::instance_text(&self.config.directory, &self.config.settings)) {
            tokio::time::sleep(SETTINGS_POLL).await;
        }
    }

    /// MariaDB tells its own numbers, by `SHOW STATUS`.
    fn measure(&self, _: &mut Scrape) {}
}
