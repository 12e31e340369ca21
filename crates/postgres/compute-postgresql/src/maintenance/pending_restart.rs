//! Which changed settings only a restart applies.
//!
//! `pg_settings.pending_restart` alone is not enough: it is set only by a reload, it stays set when a change is taken back, and it is
//! wrong for the settings that Borealis passes on the command line.

use std::io;
use std::path::Path;
use std::time::SystemTime;

use super::session::Session;
use crate::config::{InstanceConfig, Managed};
use crate::managed_settings::{self, CLASS_FILE, PARAMETERS_FILE};
use crate::settings::{LOGICAL_REPLICATION, PRELOAD, preloaded, refusal};
use crate::settings_files::SettingsFiles;
use crate::settings_that_worked::SettingsThatWorked;

/// The postmaster writes this file once, when it starts.
const START_FILE: &str = "postmaster.opts";
/// A reader takes these from its writer, and keeps them when it is promoted.
const FOLLOWED: [&str; 5] = [
    LOGICAL_REPLICATION,
    "max_connections",
    "max_worker_processes",
    "max_prepared_transactions",
    "max_locks_per_transaction",
];
/// Reading this view also sets `pending_restart` within the session (`show_all_file_settings`, guc.c).
const CONFIGURED: &str =
    "SELECT lower(name), setting FROM pg_file_settings WHERE setting IS NOT NULL ORDER BY seqno DESC";
const RUNNING: &str = "SELECT name, setting, coalesce(boot_val, ''), source, pending_restart
                       FROM pg_settings WHERE context = 'postmaster' ORDER BY name";

/// Remembers its last answer, so that polling the status opens no session.
#[derive(Default)]
pub struct PendingRestart {
    /// The server's start and the files that `names` is about.
    as_of: Option<(SystemTime, SettingsFiles, Managed)>,
    names: Vec<String>,
}

impl PendingRestart {
    /// Their names in alphabetical order.
    pub fn names(&mut self, config: &InstanceConfig) -> io::Result<Vec<String>> {
        let started = modified(&config.data_directory().join(START_FILE))?;
        let now = (
            started,
            SettingsFiles::read(&config.directory),
            managed_settings::of_running_server(config),
        );
        if self.as_of.as_ref() != Some(&now) {
            managed_settings::refresh(config, &now.2)?;
            self.names = match are_unchanged(config, &now.1, started) {
                true => Vec::new(),
                false => ask_server(config)?,
            };
            self.as_of = Some(now);
        }
        Ok(self.names.clone())
    }
}

fn modified(path: &Path) -> io::Result<SystemTime> {
    std::fs::metadata(path)?.modified()
}

/// Whether both this server and the last writer are known to have started with these files.
fn are_unchanged(config: &InstanceConfig, files: &SettingsFiles, started: SystemTime) -> bool {
    let directory = &config.directory;
    let managed = [CLASS_FILE, PARAMETERS_FILE].map(|name| config.data_directory().join(name));
    files
        .files
        .keys()
        .chain(&managed)
        .all(|path| modified(path).is_ok_and(|time| time < started))
        && matches!(SettingsThatWorked::read(directory), Ok(Some(worked)) if worked.are(directory, files))
}

fn ask_server(config: &InstanceConfig) -> io::Result<Vec<String>> {
    let mut session = Session::open(config)?;
    let configured = session.query(CONFIGURED)?;
    let mut running = session.query(RUNNING)?;
    running.retain(|row: &[String; 5]| {
        let value = configured.iter().find(|[name, _]| *name == row[0]);
        is_pending(
            row.each_ref().map(String::as_str),
            value.map(|[_, value]| value.as_str()),
        )
    });
    Ok(running.into_iter().map(|[name, ..]| name).collect())
}

/// Judges a row of [`RUNNING`]. `configured` is the setting's value in the files.
fn is_pending([name, running, default, source, flag]: [&str; 5], configured: Option<&str>) -> bool {
    match (source, configured) {
        _ if name == PRELOAD => running != preloaded(configured.unwrap_or_default()),
        _ if refusal(name).is_some() => false,
        ("command line", _) if !FOLLOWED.contains(&name) => false,
        (_, Some(_)) => flag == "t",
        ("command line" | "configuration file", None) => running != default,
        (_, None) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_is_pending_if_a_restart_would_change_its_value() {
        for (row, configured, expected) in [
            (["max_connections", "100", "100", "default", "t"], Some("170"), true),
            (["max_connections", "100", "100", "default", "t"], None, false),
            (["max_connections", "170", "100", "configuration file", "t"], None, true),
            (["max_connections", "170", "100", "command line", "f"], None, true),
            (
                ["max_connections", "170", "100", "command line", "f"],
                Some("170"),
                false,
            ),
            (["port", "15000", "5432", "command line", "f"], None, false),
            (
                [PRELOAD, "borealis,auto_explain", "", "command line", "t"],
                Some("auto_explain"),
                false,
            ),
            ([PRELOAD, "borealis,auto_explain", "", "command line", "f"], None, true),
        ] {
            assert_eq!(is_pending(row, configured), expected, "{row:?} with {configured:?}");
        }
    }
}
