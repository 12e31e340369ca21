//! Runs `initdb` and `pg_upgrade` in the workspace, and adds what a dump leaves out.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use compute::files::at;
use pg_settings::roles::{PASSWORD_HOLDER_PREFIX, RDS_SUPERUSER};
use pg_settings::{dynamic_library_path, version};
use pg_wal::{Major, Parameters};
use server_user::impersonate;

use super::{checks, workspace};
use crate::config::InstanceConfig;
use crate::data_files::{listing, read_control};
use crate::import::function_statements;
use crate::maintenance::master_user::PRIVILEGES_SINCE_16;
use crate::settings::preloaded;
use crate::standalone::{Standalone, rows};

/// `pg_upgrade` creates every other database from it.
const TEMPLATE: &str = "template0";
/// The databases that are dumped or restored at the same time.
const JOBS_MAX: usize = 8;
/// These take precedence over the defaults of roles and databases.
const SESSION_OPTIONS: &str = "-c role=none -c statement_timeout=0 -c lock_timeout=0 -c idle_session_timeout=0 \
    -c session_preload_libraries= -c local_preload_libraries= -c lc_messages=C";
/// How much of the end of each log is searched for the reason of a failure,
const LOG_BYTES_MAX: u64 = 16 << 10;
/// and how much of that reason is reported.
const REASON_CHARACTERS_MAX: usize = 2000;
/// How the lines of `pg_upgrade`'s output begin that say nothing about the cause.
const BOILERPLATE: [&str; 5] = [
    "*failure*",
    "Failure, exiting",
    "the probable cause",
    "child process exited",
    "---",
];

/// The statements that bring back the defaults which a dump omits: those of `ALTER ROLE ALL` and of the template. The first kind
/// fails if the new version lacks a setting. A single-user server knows none of the library's.
const OMITTED_DEFAULTS: &str = r"
WITH omitted AS (
    SELECT datname, setconfig FROM pg_db_role_setting LEFT JOIN pg_database ON oid = setdatabase
    WHERE setrole = 0 AND coalesce(datname, 'template0') = 'template0')
SELECT format('SELECT WHERE current_setting(%L) IS NULL', option_name) FROM omitted, pg_options_to_table(setconfig)
WHERE option_name !~ '\.|^aurora_|^apg_'
UNION ALL
SELECT format('INSERT INTO pg_db_role_setting VALUES (coalesce((SELECT oid FROM pg_database WHERE datname = %L), 0), 0, %s)',
    datname, format('convert_from(%L, ''SQL_ASCII'')::text[]', convert_to(setconfig::text, 'SQL_ASCII'))) FROM omitted";

/// One of the two data directories, with its version.
struct Side {
    major: Major,
    bin: PathBuf,
    data: PathBuf,
    library_path: String,
    parameters: Parameters,
}

impl Side {
    fn server(&self) -> Standalone<'_> {
        Standalone {
            bin: &self.bin,
            data: &self.data,
            library_path: &self.library_path,
            parameters: self.parameters,
        }
    }

    fn run(&self, statements: &str) -> io::Result<Vec<Vec<u8>>> {
        self.server().run(TEMPLATE.as_ref(), statements.as_bytes())
    }
}

pub(super) struct PgUpgrade<'a> {
    config: &'a InstanceConfig,
    old: Side,
    new: Side,
    /// The libraries that users preload.
    libraries: String,
    forks_count: usize,
}

impl<'a> PgUpgrade<'a> {
    pub(super) fn new(
        config: &'a InstanceConfig,
        major: Major,
        parameters: Parameters,
        forks_count: usize,
    ) -> io::Result<Self> {
        let ((bin, libraries), [old, new]) = (checks::check_settings(config, major)?, workspace::directories(config));
        let side = |major, bin, data| Side {
            major,
            bin,
            data,
            library_path: dynamic_library_path(&config.directory, major),
            // `pg_upgrade` does not keep commit timestamps.
            parameters: Parameters {
                track_commit_timestamp: false,
                ..parameters
            },
        };
        let (old, new) = (
            side(config.major, config.postgresql_bin.clone(), old),
            side(major, bin, new),
        );
        Ok(PgUpgrade {
            config,
            old,
            new,
            libraries,
            forks_count,
        })
    }

    /// Leaves the new data directory, shut down.
    pub(super) fn run(&self) -> io::Result<()> {
        // Dumps omit the roles that hold the other passwords of a rotation.
        let holders = rows(&format!(
            "SELECT format('INSERT INTO pg_authid SELECT * FROM json_populate_record(NULL::pg_authid, %L)', to_json(pg_authid))
             FROM pg_authid WHERE starts_with(rolname, '{PASSWORD_HOLDER_PREFIX}')"
        ));
        let has_master = rows(&format!(
            "SELECT EXISTS (SELECT FROM pg_authid WHERE oid = {RDS_SUPERUSER})"
        ));
        let found = self
            .old
            .run(&(rows("SELECT session_user") + &has_master + &holders + &rows(OMITTED_DEFAULTS)))?;
        let [superuser, has_master, omitted @ ..] = &found[..] else {
            return Err(io::Error::other("PostgreSQL printed too few rows"));
        };
        let superuser = OsStr::from_bytes(superuser);
        self.initdb(superuser)?;
        // Users' objects may depend on the library's, so the template has them all for now. `pg_upgrade` replaces the status of
        // all transactions, and relies on the template being frozen.
        let additions = function_statements("postgres") + "VACUUM FREEZE;\n\n";
        let available = self
            .new
            .run(&(additions + &rows("SELECT name FROM pg_available_extensions")))?;
        let collations = checks::check_old(&self.old.server(), &available, self.new.major)?;
        self.pg_upgrade(superuser)?;
        collations.require_same(&self.new.server(), self.new.major)?;

        let mut statements = vec!["DROP VIEW borealis_cache".into()];
        statements.extend(omitted.iter().map(|row| String::from_utf8_lossy(row)));
        if has_master == b"true" && Major::V16 <= self.new.major {
            statements.push(PRIVILEGES_SINCE_16.into());
            statements.extend((self.old.major < Major::V16).then(|| include_str!("role_administration.sql").into()));
        }
        self.new.run(&statements.join(";\n\n")).map(drop)
    }

    fn initdb(&self, superuser: &OsStr) -> io::Result<()> {
        let wal_file_bytes = impersonate(|| read_control(&self.old.data))?.wal_file_bytes();
        // `pg_upgrade` gives every database the encoding and the locale that it had.
        self.run_program("initdb", |command| {
            command
                .args(["--encoding=UTF8", "--locale=C.UTF-8", "--no-sync", "--auth=trust"])
                .arg(format!("--wal-segsize={}", wal_file_bytes >> 20))
                .args(version::initdb_arguments(self.new.major))
                .args(["-U".as_ref(), superuser, "-D".as_ref(), self.new.data.as_os_str()])
                .env("TZ", "UTC");
        })
    }

    fn pg_upgrade(&self, superuser: &OsStr) -> io::Result<()> {
        [&self.old, &self.new]
            .into_iter()
            .try_for_each(|side| self.write_settings(side))?;
        let jobs_count = std::thread::available_parallelism()?.get().min(JOBS_MAX);
        let port = self.config.port.to_string();
        self.run_program("pg_upgrade", |command| {
            command.args([
                "--link",
                "--no-sync",
                "-j",
                &jobs_count.to_string(),
                "-p",
                &port,
                "-P",
                &port,
            ]);
            for (option, path) in [
                ("-b", &self.old.bin),
                ("-B", &self.new.bin),
                ("-d", &self.old.data),
                ("-D", &self.new.data),
            ] {
                command.arg(option).arg(path);
            }
            command.arg("-U").arg(superuser).env("PGOPTIONS", SESSION_OPTIONS);
        })
    }

    /// The library only defines its settings here, which the defaults of roles, databases and functions may name.
    fn write_settings(&self, side: &Side) -> io::Result<()> {
        // A dump locks all tables of a database, in a lock table for 100 connections.
        let (libraries, locks) = (preloaded(&self.libraries), (128 + self.forks_count / 50).to_string());
        let mut settings = vec![
            ("shared_preload_libraries", libraries.as_str()),
            ("dynamic_library_path", &side.library_path),
            ("max_locks_per_transaction", &locks),
            ("dynamic_shared_memory_type", "mmap"),
            ("fsync", "off"),
            ("jit", "off"),
            ("log_line_prefix", ""),
            ("shared_buffers", "64MB"),
            ("wal_init_zero", "off"),
        ];
        // A login trigger would find empty tables.
        settings.extend((Major::V17 <= side.major).then_some(("event_triggers", "off")));
        let line =
            |(name, value): (&str, &str)| format!("{name} = '{}'\n", value.replace('\\', "\\\\").replace('\'', "''"));
        let settings = String::from_iter(settings.into_iter().map(line));
        // Only the server's user can reach the socket.
        for (name, text) in [
            ("postgresql.conf", settings.as_str()),
            ("pg_hba.conf", "local all all trust\n"),
            ("pg_ident.conf", ""),
        ] {
            let path = side.data.join(name);
            impersonate(|| fs::write(&path, text)).map_err(at(&path))?;
        }
        Ok(())
    }

    /// The output goes to a file, because a server that the program leaves behind would keep a pipe open.
    fn run_program(&self, name: &str, add_arguments: impl FnOnce(&mut Command)) -> io::Result<()> {
        let (program, path) = (self.new.bin.join(name), workspace::folder(self.config).join("output"));
        let output = impersonate(|| File::create(&path)).map_err(at(&path))?;
        let mut command = workspace::command(self.config, &program);
        add_arguments(command.stderr(output.try_clone()?).stdout(output));
        let status = command.status().map_err(at(&program))?;
        tracing::info!(name, %status, "upgrade.run");
        if status.success() {
            return Ok(());
        }
        let reason =
            impersonate(|| self.reason(&path)).unwrap_or_else(|error| format!("its output cannot be read: {error}"));
        let reason = String::from_iter(reason.chars().take(REASON_CHARACTERS_MAX));
        Err(io::Error::other(format!(
            "{name} failed ({status}):\n{reason}\n\
             hint:  correct what it names; the release of PostgreSQL {} must also be at least as recent as that of {}",
            self.new.major, self.old.major
        )))
    }

    /// The failed step, the lists that `pg_upgrade` has written, and the servers' errors. Statements may contain passwords, and are left out.
    fn reason(&self, output: &Path) -> io::Result<String> {
        let mut lines = failed_step(&tail(output)?);
        let runs = self.new.data.join("pg_upgrade_output.d");
        if runs.try_exists()?
            && let Some(run) = listing::names(&runs)?.pop().map(|name| runs.join(name))
        {
            for list in listing::names(&run)?.iter().filter(|name| name.ends_with(".txt")) {
                lines.extend(tail(&run.join(list))?.lines().map(str::to_owned));
            }
            let log = tail(&run.join("log/pg_upgrade_server.log"))?;
            let is_error = |line: &&str| {
                ["ERROR:", "FATAL:", "PANIC:"]
                    .iter()
                    .any(|level| line.starts_with(level))
            };
            lines.extend(log.lines().filter(is_error).map(str::to_owned));
        }
        lines.dedup();
        Ok(lines.join("\n"))
    }
}

/// The lines after the last step that has succeeded, without those that refer to files which are about to be removed.
fn failed_step(output: &str) -> Vec<String> {
    let rest = output.rsplit_once(" ok\n").map_or(output, |(_, rest)| rest);
    let is_useful = |line: &&str| {
        !line.is_empty()
            && !BOILERPLATE.iter().any(|start| line.starts_with(start))
            && !line.contains("pg_upgrade_output.d")
    };
    let lines = rest.lines().map(str::trim).filter(is_useful);
    lines
        .map(|line| Vec::from_iter(line.split_whitespace()).join(" "))
        .collect()
}

fn tail(path: &Path) -> io::Result<String> {
    let (mut file, mut bytes) = (File::open(path).map_err(at(path))?, Vec::new());
    file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(LOG_BYTES_MAX)))?;
    file.take(LOG_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
