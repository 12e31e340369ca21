//! MySQL on this host: its settings, and the data directory that each writer epoch begins with.

use std::cell::{Cell, RefCell};
use std::io::{self, Write};
use std::process::{Command, Stdio};
use std::rc::Rc;
use std::time::Duration;

use compute::activity::{Activity, Hold, Inspection, Inspector};
use compute::catalog::{Catalog, SharedCatalog};
use compute::config::{Instance, Limits};
use compute::database::{Conversion, Converted, Database, FirstContents, NoStandby, ReaderStart, VolumeEnd};
use compute::pages::PageSource;
use compute::status::Role;
use compute::system::{now_us, random_bytes};
use compute::topology::Topology;
use compute::{Ended, broken, files, lease};
use compute_innodb::binlog_names::last_binlog_number;
use compute_innodb::directory::Directory;
use compute_innodb::flush::{FlushBuilder, Flushes, decode_marks, first_flush};
use compute_innodb::local::{Local, TEMPORARY, make_file};
use compute_innodb::options;
use compute_innodb::process::{CheckedProgram, ServerProcess, kill_left_in, path_argument};
use compute_innodb::writer::{Library, Sources, Writer};
use innodb_messages::{Change, DATA, FOLDER_VARIABLE};
use mysql_log::file::{self as log_file, FreshLog};
use server_user::impersonate;
use telemetry::metrics::Scrape;
use units::{EngineId, Lsn};
use volume::{FlushParts, RecoveredVolume};

use crate::accounts::{ADMINISTRATOR, MAINTAINER, password_change, superuser};
use crate::config::{APPLIED_OPTIONS, Config, INIT_FILE, LIBRARY, MAINTENANCE_PASSWORD, SERVER_SOCKET};
use crate::first_start::{ReplicationReset, UUID_FILE};
use crate::flush::MysqlFlushes;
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
}

impl MySql {
    pub(crate) fn new(config: Config, instance: &Instance) -> MySql {
        MySql {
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
        let folder = &self.config.folder;
        if !self.has_ever_started.get() {
            // It dies with the instance process before this one, and holds its port until then.
            kill_left_in(&folder.join(DATA), "an earlier MySQL")?;
        }
        let log_folder = folder.join(TEMPORARY).join(log_file::FOLDER);
        let local = impersonate(|| Local::begin(folder, directory.clone()))?;
        impersonate(|| files::make(&log_folder))?;
        let mut file = make_file(&log_folder.join(FreshLog::NAME))?;
        file.write_all(&log.bytes)?;
        file.set_len(log.file_bytes).map(|()| local)
    }

    /// Writes the files that the command names.
    fn command(&self, settings: &Settings, reset: Option<&ReplicationReset>) -> io::Result<Command> {
        let (config, folder) = (&self.config, &self.config.folder);
        let temporary = folder.join(TEMPORARY);
        make_file(&temporary.join("settings.cnf"))?.write_all(&settings.file((config.memory_bytes)()))?;
        make_file(&folder.join(APPLIED_OPTIONS))?.write_all(settings.options.as_bytes())?;
        make_file(&folder.join(INIT_FILE))?.write_all(self.init_statements(reset)?.as_bytes())?;
        server_user::share_settings()?;
        let mut command = server_user::command_with_preload(&config.programs.server, LIBRARY);
        command
            .arg(path_argument("defaults-file", &temporary.join("settings.cnf")))
            .arg(path_argument("datadir", &folder.join(DATA)))
            .arg(path_argument("pid-file", &temporary.join("mysqld.pid")))
            .arg(path_argument("socket", &folder.join(SERVER_SOCKET)))
            .arg(path_argument("init-file", &folder.join(INIT_FILE)))
            .arg(path_argument("innodb-temp-tablespaces-dir", &temporary))
            .arg(format!("--bind-address={}", config.listen_address))
            .arg(format!("--port={}", config.port))
            .args(options::arguments(OWNED))
            .arg(settings.binlog_argument())
            .stdin(Stdio::null())
            // Seen from here the library's path has no blank, at which the loader would split it.
            .current_dir(&config.directory)
            .env(FOLDER_VARIABLE, folder)
            .env(
                lease::VARIABLE,
                lease::path(&config.directory.join("run"), &config.name),
            )
            .env("TMPDIR", &temporary);
        for (name, _) in supervision::ALLOCATOR {
            command.env_remove(name);
        }
        if let Some([certificate, key]) = config.certificate.as_ref().filter(|_| !settings.has("ssl_cert")) {
            command.args([path_argument("ssl-cert", certificate), path_argument("ssl-key", key)]);
        }
        Ok(command)
    }

    /// What runs before the first client.
    fn init_statements(&self, reset: Option<&ReplicationReset>) -> io::Result<String> {
        let random = random_bytes::<16>().map_err(|why| io::Error::other(why.to_string()))?;
        // A policy for passwords may ask for each of these kinds of characters.
        let password = format!("Aa1-{:032x}", u128::from_ne_bytes(random));
        make_file(&self.config.folder.join(MAINTENANCE_PASSWORD))?.write_all(password.as_bytes())?;
        let mut statements = format!(
            "SET sql_log_bin = 0, sql_mode = '', autocommit = 1, transaction_read_only = 0;\n{}{}",
            reset.and_then(ReplicationReset::statements).unwrap_or_default(),
            superuser(MAINTAINER, "localhost", &password)
        );
        if self.config.renews_password && !self.has_ever_started.get() {
            statements += &password_change(
                ADMINISTRATOR,
                std::fs::read_to_string(&self.config.password_file)?.trim(),
            );
        }
        Ok(statements)
    }
}

impl Database for MySql {
    const NAME: &str = "MySQL";
    const STOPS_FOR_SWITCHOVER: bool = true;
    const PIPELINES_COMMITS: bool = false;
    const HAS_PHYSICAL_READERS: bool = false;
    type Restored = Restored;
    type Server = Running;
    type Standby = NoStandby<Running>;

    fn engine(&self) -> EngineId {
        EngineId::MYSQL_8_4
    }

    fn check_settings(&self) -> Result<(), Ended> {
        let (
            Config {
                directory, programs, ..
            },
            settings,
        ) = (&self.config, self.config.settings());
        self.checked.replace(Some(settings.clone()));
        self.program.require(&programs.server, || programs.check())?;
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
        let settings = self.checked.borrow().clone().and_then(Result::ok);
        let mut settings = settings.expect("a writer epoch checks its settings first");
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
            },
            flush,
        ))
    }

    fn start(&self, restored: Restored, catalog: SharedCatalog, source: Rc<PageSource>) -> Result<Running, Ended> {
        let (folder, failed) = (&self.config.folder, |error| broken("start MySQL", &error));
        let command = self
            .command(&restored.settings, restored.reset.as_ref())
            .map_err(failed)?;
        let mut flushes = MysqlFlushes::new(
            FlushBuilder::new((restored.directory, catalog), restored.ends),
            &restored.metadata,
        );
        if restored.reset.is_some() {
            let removed = flushes.push(Change::Removed { path: UUID_FILE });
            removed.map_err(|error| broken("renew the server's UUID", &error))?;
        }
        let sources = Sources {
            topology: self.topology.clone(),
            source,
            local: restored.local,
            changed: None,
            extension: (),
        };
        let library = Library::listen(folder, flushes, self.limits.flush_bytes_max, sources).map_err(failed)?;
        let process = ServerProcess::start(command, folder, server_log::forward).map_err(failed)?;
        Ok(Running {
            writer: Writer::new(
                MySql::NAME,
                process,
                library,
                Duration::from_millis(self.limits.stop_ms_max),
            ),
            init_file: folder.join(INIT_FILE),
            has_ever_started: self.has_ever_started.clone(),
            notices: restored.reset.iter().flat_map(ReplicationReset::notices).collect(),
        })
    }

    async fn start_standby(&self, _: ReaderStart<'_>) -> Result<Self::Standby, Ended> {
        Err(Ended::Refused("a cluster of MySQL has no readers".to_owned()))
    }

    fn inspector(&self, _: Role) -> Box<dyn Inspector> {
        Box::new(AlwaysActive)
    }

    /// No memory outlives the server.
    fn release_memory(&self) {}

    fn hint(&self) -> &'static str {
        "correct it, and MySQL starts automatically; `borealis logs writer` shows more"
    }

    async fn settings_changed(&self) {
        let checked = self.checked.take();
        while checked == Some(self.config.settings()) {
            tokio::time::sleep(SETTINGS_POLL).await;
        }
    }

    /// MySQL tells its own numbers, by `SHOW STATUS`.
    fn measure(&self, _: &mut Scrape) {}
}

struct AlwaysActive;

impl Inspector for AlwaysActive {
    fn inspect(&mut self, _: Inspection) -> io::Result<(Activity, Option<Hold>)> {
        let obstacles = vec!["MySQL does not pause".to_owned()];
        Ok((
            Activity {
                idle_for: Duration::ZERO,
                obstacles,
            },
            None,
        ))
    }
}
