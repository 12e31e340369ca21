//! The settings that move with the data, in either direction.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};

use anyhow::Result;
use bytes::Bytes;
use compute_postgresql::settings::{batching, parallel_query, refusal};
use compute_postgresql::settings_files::{AUTO_SETTINGS, SETTINGS, SettingsFiles};
use control_api::fail;
use pg_datadir::ControlFile;
use pg_datadir::blob::Blob;

use super::findings::listed;

/// The beginnings of names that concern one server's host, files or standbys.
const OF_HOST: [&str; 18] = [
    "archive_",
    "bonjour",
    "cluster_name",
    "external_pid_file",
    "huge_page",
    "log_directory",
    "log_file",
    "log_line_prefix",
    "log_rotation_",
    "log_truncate_",
    "primary_",
    "promote_trigger_file",
    "recovery_",
    "restore_command",
    "shared_buffers",
    "ssl",
    "unix_socket_",
    "wal_keep_size",
];
/// With one of these, a server in recovery shows less than its WAL has.
const RECOVERY_LIMITS: [&str; 6] = [
    "recovery_min_apply_delay",
    "recovery_target",
    "recovery_target_lsn",
    "recovery_target_name",
    "recovery_target_time",
    "recovery_target_xid",
];
/// A stock server and a cluster each have a setting of their own for logical decoding.
const LOGICAL_REPLICATION: &str = "rds.logical_replication";
/// Borealis has other defaults for these.
const WITH_OTHER_DEFAULTS: [&str; 2] = ["effective_cache_size", "wal_compression"];
const PRELOAD: &str = "shared_preload_libraries";
/// The settings that stop pg_cron in a cluster and in a stock server. The latter ignores the first, and has the second from pg_cron 1.6 on.
const NO_JOBS_IN_CLUSTER: [&str; 2] = ["cron.max_running_jobs", "0"];
const NO_JOBS_IN_STOCK: [&str; 2] = ["cron.launch_active_jobs", "off"];
/// With larger WAL files, the default of `min_wal_size` is too low.
const SMALL_WAL_FILE_BYTES: u64 = 32 << 20;

/// The effective settings of a server.
#[derive(Default)]
pub(super) struct Settings {
    /// The folder of the settings files, if the server was started with another one than its data directory.
    pub(super) folder: Option<PathBuf>,
    pub(super) values: BTreeMap<String, String>,
    /// The files that could not be read.
    pub(super) unread: Vec<String>,
}

impl Settings {
    /// Reads those of a stock data directory. Its last command line may name a file elsewhere, as on Debian, and further settings.
    pub(super) fn of_directory(data: &Path) -> Settings {
        // A base backup has no such file.
        let options = command_line(&std::fs::read_to_string(data.join("postmaster.opts")).unwrap_or_default());
        let own = data.join(SETTINGS);
        let folder = options.get("-D").filter(|_| !own.exists()).map(PathBuf::from);
        let beside = folder.as_ref().map(|folder| folder.join(SETTINGS));
        let main = options.get("config_file").map(PathBuf::from).or(beside).unwrap_or(own);
        let mut settings = Settings::of_files(SettingsFiles::read_files([main.clone(), data.join(AUTO_SETTINGS)]));
        settings
            .unread
            .extend(File::open(&main).is_err().then(|| main.display().to_string()));
        settings
            .values
            .extend(options.into_iter().filter(|(name, _)| name != "-D"));
        settings.folder = folder;
        settings
    }

    /// Where the server of this data directory has its login rules.
    pub(super) fn hba_file(&self, data: &Path) -> PathBuf {
        let usual = || self.folder.as_deref().unwrap_or(data).join("pg_hba.conf");
        self.values.get("hba_file").map_or_else(usual, |named| data.join(named))
    }

    pub(super) fn of_files(files: SettingsFiles) -> Settings {
        let mut settings = Settings::default();
        for setting in files.settings {
            match setting.name.as_str() {
                "include" | "include_dir" if File::open(setting.file.with_file_name(&setting.value)).is_err() => {
                    settings.unread.push(setting.value);
                }
                "include" | "include_dir" | "include_if_exists" => {}
                _ => drop(settings.values.insert(setting.name, setting.value)),
            }
        }
        settings
    }

    /// Refuses the settings of a server in recovery that deliberately does not replay all its WAL, because an import would.
    pub(super) fn require_no_recovery_target(&self) -> Result<()> {
        let is_set = |name: &&str| {
            self.values.get(*name).is_some_and(|value| match *name {
                "recovery_min_apply_delay" => value.contains(|digit| ('1'..='9').contains(&digit)),
                _ => !value.is_empty(),
            })
        };
        let Some(name) = RECOVERY_LIMITS.into_iter().find(is_set) else {
            return Ok(());
        };
        fail!(InvalidState, "the source is in recovery with {name}, and an import would replay the WAL beyond that point";
            "let stock PostgreSQL recover to a target and promote it there, and import that; or remove the setting to import all commits")
    }

    /// The lines for the `postgresql.conf` of the cluster that imports this server.
    pub(super) fn for_import(self, control: &ControlFile, warnings: &mut Vec<String>) -> String {
        let is = |name: &str, values: &[&str]| {
            self.values
                .get(name)
                .is_some_and(|value| values.contains(&&*value.to_ascii_lowercase()))
        };
        if is("synchronous_commit", &["off", "false", "no", "0"]) {
            warnings.push("synchronous_commit = off takes effect only with borealis.async_commit_window".to_owned());
        }
        let logical = is("wal_level", &["logical"]).then(|| format!("{LOGICAL_REPLICATION} = 'on'\n"));
        self.portable(control, NO_JOBS_IN_CLUSTER, warnings) + &logical.unwrap_or_default()
    }

    /// The lines for the `postgresql.conf` of an export of this cluster.
    pub(super) fn for_export(mut self, control: &ControlFile, warnings: &mut Vec<String>) -> String {
        let logical = self
            .values
            .remove(LOGICAL_REPLICATION)
            .map(|value| value.to_ascii_lowercase());
        let is_logical = logical.is_some_and(|value| value == "on" || value.starts_with(['1', 't', 'y']));
        self.portable(control, NO_JOBS_IN_STOCK, warnings) + if is_logical { "wal_level = 'logical'\n" } else { "" }
    }

    /// The lines for the other server's `postgresql.conf`. The warnings name no value, which may be a secret.
    fn portable(mut self, control: &ControlFile, [switch, off]: [&str; 2], warnings: &mut Vec<String>) -> String {
        self.add_required(control);
        if let Some(libraries) = self.values.get_mut(PRELOAD) {
            *libraries = Vec::from_iter(
                libraries
                    .split(',')
                    .filter(|name| name.trim_matches([' ', '"']) != "borealis"),
            )
            .join(",");
            if libraries.contains("pg_cron") {
                // Without background workers, the jobs would connect to the port of the server that was copied.
                for [name, value] in [[switch, off], ["cron.use_background_workers", "on"]] {
                    self.values.insert(name.to_owned(), value.to_owned());
                }
                warnings.push(format!(
                    "{switch} = {off} in postgresql.conf stops the jobs of pg_cron; remove it to run them"
                ));
            }
        }
        let unset = WITH_OTHER_DEFAULTS
            .into_iter()
            .filter(|name| !self.values.contains_key(*name));
        warnings.extend(listed(
            "these settings have other defaults in Borealis and in stock PostgreSQL",
            &Vec::from_iter(unset.map(str::to_owned)),
        ));
        let (kept, left): (Vec<_>, Vec<_>) = self.values.into_iter().partition(|(name, _)| is_portable(name));
        let left = Vec::from_iter(left.into_iter().map(|(name, _)| name));
        warnings.extend(listed(
            "these settings are left out, because they belong to the host or to Borealis",
            &left,
        ));
        warnings.extend(listed(
            "settings may be missing, because these files cannot be read",
            &self.unread,
        ));
        let quoted = |value: &str| value.replace('\\', "\\\\").replace('\'', "''").replace('\n', "\\n");
        kept.iter()
            .map(|(name, value)| format!("{name} = '{}'\n", quoted(value)))
            .collect()
    }

    /// Adds what the data needs, whichever file the server had it from.
    fn add_required(&mut self, control: &ControlFile) {
        let (parameters, file_bytes) = (control.parameters(), control.wal_file_bytes());
        if 0 < parameters.prepared_transactions_max {
            for (name, value) in parameters.required().into_iter().filter(|(name, _)| is_portable(name)) {
                self.values.insert(name.to_owned(), value.to_string());
            }
        }
        if parameters.track_commit_timestamp {
            self.values.insert("track_commit_timestamp".to_owned(), "on".to_owned());
        }
        if SMALL_WAL_FILE_BYTES < file_bytes {
            for (name, files_count) in [("min_wal_size", 2), ("max_wal_size", 16)] {
                self.values
                    .entry(name.to_owned())
                    .or_insert(format!("{}MB", files_count * (file_bytes >> 20)));
            }
        }
    }
}

/// The replication origins among a volume's small values, and the setting that must be at least their number.
pub(super) fn origins(blobs: &BTreeMap<String, Bytes>, control: &ControlFile) -> (usize, &'static str) {
    let origins = blobs
        .keys()
        .filter(|name| matches!(Blob::parse(name), Some(Blob::Origin { .. })));
    (origins.count(), pg_datadir::version::origins_setting(control.major()))
}

fn is_portable(name: &str) -> bool {
    let is_ours = [batching::SWITCH, parallel_query::SWITCH]
        .iter()
        .any(|ours| ours.to_bytes() == name.as_bytes());
    let has_prefix = OF_HOST
        .iter()
        .chain(&["borealis.", "rds."])
        .any(|prefix| name.starts_with(prefix));
    refusal(name).is_none() && !is_ours && !has_prefix
}

/// The settings in `postmaster.opts`, and the value of `-D`. Each argument stands in double quotes, without escapes.
fn command_line(text: &str) -> BTreeMap<String, String> {
    let arguments = text
        .split_once(" \"")
        .and_then(|(_, rest)| rest.trim_end().strip_suffix('"'))
        .unwrap_or_default();
    let (mut arguments, mut options) = (arguments.split("\" \""), BTreeMap::new());
    while let Some(argument) = arguments.next() {
        let assignment = match argument {
            "-D" => {
                options.extend(arguments.next().map(|folder| (argument.to_owned(), folder.to_owned())));
                continue;
            }
            "-c" => arguments.next(),
            _ => argument.strip_prefix("--").or(argument.strip_prefix("-c")),
        };
        if let Some((name, value)) = assignment.and_then(|assignment| assignment.split_once('=')) {
            options.insert(name.to_ascii_lowercase().replace('-', "_"), value.to_owned());
        }
    }
    options
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_of_a_setting_on_the_command_line_is_found() {
        let options = command_line(
            "/bin/postgres \"-D\" \"/a b\" \"-c\" \"TimeZone=UTC\" \"-p\" \"1\" \"--work-mem=1MB\" \"-cjit=\"\n",
        );
        let found = Vec::from_iter(options.iter().map(|(name, value)| format!("{name}={value}")));
        assert_eq!(found, ["-D=/a b", "jit=", "timezone=UTC", "work_mem=1MB"]);
        assert!(command_line("/bin/postgres\n").is_empty());
    }
}
