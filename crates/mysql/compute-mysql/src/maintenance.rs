//! What the operator's commands do to a running MySQL, as the instance's own account.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, Write};
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use compute::files;
use compute_innodb::local::make_file;
use compute_innodb::options::{plain_name, size};
use compute_innodb::process::path_argument;
use mysql::prelude::Queryable;
use mysql::{Conn, OptsBuilder};
use server_user::impersonate;

use crate::accounts::{MAINTAINER, literal, password_change, superuser};
use crate::config::{APPLIED_OPTIONS, MAINTENANCE_PASSWORD, SERVER_SOCKET};
use crate::programs::Programs;
use crate::settings::{FILE, Settings};

const TIMEOUT: Duration = Duration::from_secs(30);
/// Overrides the server's defaults.
const SESSION_SETTINGS: &str = "SET sql_log_off = 1, sql_mode = '', autocommit = 1, transaction_read_only = 0, lock_wait_timeout = 10, NAMES utf8mb4";

/// The last line `--name[=value]` of each setting.
type Options = BTreeMap<String, String>;

fn by_name(lines: &str) -> Options {
    let name = |line: &str| plain_name(line.trim_start_matches('-').split('=').next().unwrap_or_default()).0;
    lines.lines().map(|line| (name(line), format!("{line}\n"))).collect()
}

/// The value of such a line, as SQL.
fn value(line: &str) -> String {
    match line.trim_end_matches('\n').trim_start_matches('-').split_once('=') {
        Some((_, value)) if value.parse::<f64>().is_ok_and(f64::is_finite) => value.to_owned(),
        Some((_, value)) => size(value).map_or_else(|| literal(value), |bytes| bytes.to_string()),
        None => u8::from(!plain_name(line.trim_start_matches('-')).1).to_string(),
    }
}

/// The MySQL of one instance.
pub struct Maintenance {
    /// The cluster's directory.
    pub directory: PathBuf,
    /// The instance's folder.
    pub folder: PathBuf,
    /// The programs that it runs.
    pub programs: Programs,
}

impl Maintenance {
    fn connect(&self) -> io::Result<Conn> {
        let options = OptsBuilder::new()
            .socket(self.folder.join(SERVER_SOCKET).to_str())
            .user(Some(MAINTAINER))
            .pass(Some(impersonate(|| {
                fs::read_to_string(self.folder.join(MAINTENANCE_PASSWORD))
            })?))
            .read_timeout(Some(TIMEOUT))
            .write_timeout(Some(TIMEOUT))
            .init(vec![SESSION_SETTINGS]);
        impersonate(|| Conn::new(options).map_err(|error| io::Error::other(format!("connect to MySQL: {error}"))))
    }

    /// Runs one statement from each line, up to the first error.
    fn run(&self, statements: &str) -> io::Result<()> {
        let mut connection = self.connect()?;
        statements
            .lines()
            .try_for_each(|line| connection.query_drop(line))
            .map_err(io::Error::other)
    }

    /// The options that the server has, and those that the files have now.
    fn options(&self) -> io::Result<[Options; 2]> {
        let applied = impersonate(|| fs::read_to_string(self.folder.join(APPLIED_OPTIONS)))?;
        let wanted = Settings::read(&self.programs, &self.directory, None).map_err(io::Error::other)?;
        Ok([by_name(&applied), by_name(&wanted.options)])
    }

    /// Fails if MySQL would not start with the settings files as they are now.
    pub fn check_settings(&self) -> io::Result<()> {
        let settings = Settings::read(&self.programs, &self.directory, None).map_err(io::Error::other)?;
        let scratch = self.folder.join("trial");
        files::remove(&scratch)?;
        impersonate(|| files::make(&scratch))?;
        make_file(&scratch.join(FILE))?.write_all(&settings.file(0))?;
        server_user::share_settings()?;
        let output = server_user::command(&self.programs.server)
            .arg(path_argument("defaults-file", &scratch.join(FILE)))
            .arg(path_argument("datadir", &scratch))
            .arg("--validate-config")
            .current_dir(&self.directory)
            .stdout(Stdio::null())
            .output()?;
        files::remove(&scratch)?;
        let said = String::from_utf8_lossy(&output.stderr);
        let errors = Vec::from_iter(said.lines().filter_map(|line| Some(line.split_once("[ERROR] ")?.1)));
        match output.status.success() && errors.is_empty() {
            true => Ok(()),
            false => Err(io::Error::other(format!(
                "MySQL would not start with {FILE}: {}",
                errors.join("; ")
            ))),
        }
    }

    /// Passes each changed setting to `SET GLOBAL`. One that the server refuses there, or that was removed, needs a restart.
    pub fn reload(&self) -> io::Result<()> {
        let ([mut applied, wanted], mut connection) = (self.options()?, self.connect()?);
        for (name, line) in wanted {
            if applied.get(&name) == Some(&line) {
                continue;
            }
            match connection.query_drop(format!("SET GLOBAL `{}` = {}", name.replace('`', "``"), value(&line))) {
                Ok(()) => drop(applied.insert(name, line)),
                Err(mysql::Error::MySqlError(error)) => {
                    tracing::warn!(name, %error, "settings.reload: the change needs a restart")
                }
                Err(error) => return Err(io::Error::other(error)),
            }
        }
        // As in PostgreSQL, a reload reads the certificate again, and keeps the old one after a failure.
        if let Err(error) = connection.query_drop("ALTER INSTANCE RELOAD TLS") {
            tracing::warn!(%error, "certificate.reload");
        }
        impersonate(|| {
            fs::write(
                self.folder.join(APPLIED_OPTIONS),
                String::from_iter(applied.into_values()),
            )
        })
    }

    /// The names of the changed settings that no reload has applied, in alphabetical order.
    pub fn pending_restart(&self) -> io::Result<Vec<String>> {
        let [applied, wanted] = self.options()?;
        let names = BTreeSet::from_iter(applied.keys().chain(wanted.keys()));
        Ok(names
            .into_iter()
            .filter(|name| applied.get(*name) != wanted.get(*name))
            .cloned()
            .collect())
    }

    /// Changes an account's password and nothing else. Returns whether the account exists.
    pub fn set_password(&self, user: &str, password: &str) -> io::Result<bool> {
        self.run(&password_change(user, password))?;
        let query = format!("SELECT 1 FROM mysql.user WHERE user = {} AND host = '%'", literal(user));
        let found: Option<u8> = self.connect()?.query_first(query).map_err(io::Error::other)?;
        Ok(found.is_some())
    }

    /// Makes an account usable with this password and all privileges. It can be interrupted anywhere and repeated.
    pub fn set_superuser(&self, user: &str, password: &str) -> io::Result<()> {
        self.run(&superuser(user, "%", password))
    }

    /// Creates a database unless it exists.
    pub fn create_database(&self, name: &str) -> io::Result<()> {
        let statement = format!("CREATE DATABASE IF NOT EXISTS `{}`", name.replace('`', "``"));
        self.connect()?.query_drop(statement).map_err(io::Error::other)
    }
}
