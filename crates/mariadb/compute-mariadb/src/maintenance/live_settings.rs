//! The settings files compared with a running MariaDB, which never reads them again by itself.
//!
//! `mariadbd --help --verbose` parses the files as a start would, and prints every resulting value. A reload passes the changed ones
//! to `SET GLOBAL`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Write};
use std::path::PathBuf;
use std::process::Stdio;

use compute::files;
use compute_innodb::config::MemorySource;
use compute_innodb::local::make_file;
use compute_innodb::maintenance::live_options::{
    self, BUFFER_POOL, NO_VALUE, Values, by_name, changed, lock_changes, parse_values,
};
use compute_innodb::maintenance::{Session, literal};
use compute_innodb::options::InstanceSource;
use compute_innodb::process::path_argument;
use innodb_messages::{DATA, Setup};
use mariadb_programs::Major;
use server_user::impersonate;

use super::built_ins;
use crate::config::LIBRARY;
use crate::settings::{self, FILE, Settings};

const DYNAMIC: &str = "SELECT LOWER(variable_name), variable_type FROM information_schema.system_variables
                       WHERE read_only = 'NO' AND variable_scope <> 'SESSION ONLY'";
/// The options whose system variable has another name, each with that name.
const RENAMED: [(&str, &str); 3] = [
    ("default_time_zone", "time_zone"),
    ("transaction_isolation", "tx_isolation"),
    ("transaction_read_only", "tx_read_only"),
];
/// MariaDB does not start unless it can read these.
const FILE_SETTINGS: [&str; 4] = ["ssl_cert", "ssl_key", "ssl_ca", "init_file"];
/// The settings of one instance.
pub struct LiveSettings {
    major: Major,
    directory: PathBuf,
    folder: PathBuf,
    memory: MemorySource,
    source: InstanceSource,
    session: Session,
    /// The changes that `SET GLOBAL` refused in the last reload.
    refused: BTreeSet<String>,
}

impl LiveSettings {
    /// For the instance in `folder` of the cluster in `directory`.
    pub fn new(
        major: Major,
        directory: PathBuf,
        folder: PathBuf,
        memory: MemorySource,
        source: InstanceSource,
    ) -> LiveSettings {
        LiveSettings {
            session: Session::of(&folder),
            refused: BTreeSet::new(),
            major,
            directory,
            folder,
            memory,
            source,
        }
    }

    /// Fails if MariaDB would not start with the files. A server that is down has nothing to lose, and reports errors by itself.
    pub fn check(&self) -> io::Result<()> {
        self.check_with(self.major)
    }

    /// The same for any installed series.
    pub fn check_with(&self, major: Major) -> io::Result<()> {
        let checked = self.read().and_then(|settings| {
            if super::has_other_writers(&self.folder)? {
                crate::galera_settings::check_settings(&settings).map_err(io::Error::other)?;
            }
            self.values(major, &settings)
        });
        match checked.and_then(|values| self.check_references(&values)) {
            Err(error) if error.kind() != io::ErrorKind::NotConnected => Err(io::Error::other(format!(
                "MariaDB does not start with these settings:\n{error}\nhint:  correct {}",
                self.directory.join(FILE).display()
            ))),
            _ => Ok(()),
        }
    }

    /// Applies the changes that MariaDB takes while it runs. A setting that was removed gets its default.
    ///
    /// It waits briefly for a server that is being replaced, as a reader's can be at any time.
    pub fn reload(&mut self) -> io::Result<()> {
        live_options::across_replacement(|| self.reload_once())
    }

    fn reload_once(&mut self) -> io::Result<()> {
        let (_changing, settings) = (lock_changes(), self.read()?);
        let (mut applied, wanted) = (live_options::applied(&self.folder)?, by_name(&settings.options));
        let (values, types) = (self.values(self.major, &settings)?, self.dynamic_types()?);
        self.refused.clear();
        for name in changed(&applied, &wanted) {
            let statement = types
                .get(&name)
                .zip(values.get(&name))
                .map(|(kind, value)| assignment(&name, kind, value));
            // For a serverless instance this setting is only a ceiling, which the next resize reads.
            let outcome = match name == BUFFER_POOL && self.memory.capacity.read()?.is_some() {
                true => Some(Ok(Vec::new())),
                false => statement.map(|statement| self.session.run(&[&statement])),
            };
            match outcome {
                Some(Ok(_)) => {
                    applied.insert(name.clone(), wanted.get(&name).cloned().unwrap_or_default());
                    continue;
                }
                Some(Err(error)) if error.kind() != io::ErrorKind::InvalidInput => return Err(error),
                Some(Err(error)) => tracing::warn!(name, %error, "settings.reload: the change needs a restart"),
                None => {}
            }
            self.refused.insert(name);
        }
        built_ins::restore(&self.session);
        // As in PostgreSQL, a reload reads the certificate again, and keeps the old one after a failure.
        if let Err(error) = self.session.run(&["FLUSH NO_WRITE_TO_BINLOG SSL"]) {
            tracing::warn!(%error, "certificate.reload");
        }
        live_options::store(&self.folder, applied)
    }

    /// The names of the changed settings that no reload applies, in alphabetical order.
    pub fn pending_restart(&self) -> io::Result<Vec<String>> {
        let mut names = changed(&live_options::applied(&self.folder)?, &by_name(&self.read()?.options));
        if !names.is_empty() {
            let types = self.dynamic_types()?;
            names.retain(|name| !types.contains_key(name) || self.refused.contains(name));
        }
        Ok(names.into_iter().collect())
    }

    pub(crate) fn read(&self) -> io::Result<Settings> {
        let text = settings::instance_text(&self.directory, &self.source);
        text.and_then(|text| Settings::read(&self.directory, text))
            .map_err(io::Error::other)
    }

    fn dynamic_types(&self) -> io::Result<BTreeMap<String, String>> {
        let rows = self.session.run(&[DYNAMIC])?;
        let pairs = rows.iter().filter_map(|row| row.split_once('\t'));
        Ok(pairs
            .map(|(name, kind)| (option_name(name).to_owned(), kind.to_owned()))
            .collect())
    }

    fn values(&self, major: Major, settings: &Settings) -> io::Result<Values> {
        // The settings of a plugin are unknown unless it is loaded.
        let plugins = self
            .session
            .run(&["SELECT CONCAT('--plugin-load-add=', name, '=', dl) FROM mysql.plugin"])?;
        let scratch = self.folder.join("trial");
        impersonate(|| files::make(&scratch))?;
        make_file(&scratch.join(FILE))?.write_all(&settings.file(major, self.memory.default_bytes()))?;
        let output = server_user::command_with_preload(major.programs().server(), LIBRARY)
            .env(Setup::VARIABLE, Setup::TRIAL)
            .arg(path_argument("defaults-file", &scratch.join(FILE)))
            .arg(path_argument("datadir", &scratch))
            .args(plugins)
            .args(["--help", "--verbose"])
            .current_dir(&self.directory)
            .stdin(Stdio::null())
            .output();
        files::remove(&scratch)?;
        let output = output?;
        let log = String::from_utf8_lossy(&output.stderr);
        // A wrong value for a plugin such as InnoDB leaves the exit code at 0.
        if !output.status.success() || log.contains("Parsing options for plugin") {
            let errors: Vec<&str> = log
                .lines()
                .filter_map(|line| Some(line.split_once("[ERROR] ")?.1))
                .collect();
            return Err(io::Error::other(if errors.is_empty() {
                log.trim().to_owned()
            } else {
                errors.join("\n")
            }));
        }
        Ok(parse_values(&String::from_utf8_lossy(&output.stdout)))
    }

    /// Checks the files, the storage engine and the time zone that settings name. `--help` does not look them up.
    fn check_references(&self, values: &Values) -> io::Result<()> {
        let value = |name: &str| {
            values
                .get(name)
                .filter(|value| !["", NO_VALUE].contains(&value.as_str()))
        };
        for (name, path) in FILE_SETTINGS.iter().filter_map(|name| Some((name, value(name)?))) {
            File::open(self.folder.join(DATA).join(path))
                .map_err(|error| io::Error::other(format!("{name} = {path}: {error}")))?;
        }
        if let Some(zone) = value("default_time_zone") {
            self.session.run(&[&format!("SET time_zone = {}", literal(zone))])?;
        }
        // An engine that only the next start loads has an option of its own name.
        if let Some(engine) = value("default_storage_engine").filter(|engine| value(&engine.to_lowercase()).is_none()) {
            self.session
                .run(&[&format!("SET default_storage_engine = {}", literal(engine))])?;
        }
        Ok(())
    }
}

/// The option that sets a system variable.
pub fn option_name(variable: &str) -> &str {
    RENAMED
        .iter()
        .find(|(_, name)| *name == variable)
        .map_or(variable, |(option, _)| option)
}

/// `name` and `kind` come from `information_schema.system_variables`.
fn assignment(name: &str, kind: &str, value: &str) -> String {
    let name = RENAMED
        .iter()
        .find(|(option, _)| *option == name)
        .map_or(name, |(_, variable)| variable);
    let is_number = (kind.contains("INT") || kind == "DOUBLE") && value.parse::<f64>().is_ok();
    match value {
        // `DEFAULT` would be the zone with which the server has started.
        NO_VALUE if name == "time_zone" => "SET GLOBAL time_zone = SYSTEM".to_owned(),
        NO_VALUE => format!("SET GLOBAL {name} = DEFAULT"),
        "TRUE" | "FALSE" if kind == "BOOLEAN" => format!("SET GLOBAL {name} = {value}"),
        _ if is_number => format!("SET GLOBAL {name} = {value}"),
        _ => format!("SET GLOBAL {name} = {}", literal(value)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_keep_their_type_and_text_stays_text() {
        let values = parse_values("  --help\n------ ---\ninit-connect   a 'b\nlong-query-time 0.5\n\nTo see");
        assert_eq!(values.len(), 2);
        assert_eq!(
            assignment("a", "VARCHAR", &values["init_connect"]),
            "SET GLOBAL a = _utf8mb4 x'61202762'"
        );
        assert_eq!(
            assignment("a", "DOUBLE", &values["long_query_time"]),
            "SET GLOBAL a = 0.5"
        );
        assert_eq!(assignment("a", "VARCHAR", "1"), "SET GLOBAL a = _utf8mb4 x'31'");
    }
}
