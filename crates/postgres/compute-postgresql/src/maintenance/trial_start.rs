//! Whether PostgreSQL would start with the current settings, found out while another server still runs.
//!
//! A postmaster starts in a scratch directory that has no WAL. It loads libraries and certificates, allocates shared memory and reads
//! `pg_hba.conf`. If it gets as far as missing the WAL, it has accepted all of them.
//!
//! Source: postmaster.c (`PostmasterMain`), xlog.c (`ValidateXLOGDirectoryStructure`) of PostgreSQL 15.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use compute::files::{at, make, remove};
use pg_datadir::control_file::CONTROL_FILE;
use server_user::impersonate;

use crate::config::InstanceConfig;
use crate::data_directory::default_settings;
use crate::memory::MemorySettings;
use crate::settings::{PRELOAD, dynamic_library_path, preloaded, server, version};
use crate::settings_check::{self, Depth, SettingsError};
use crate::settings_files::SettingsFiles;
use crate::user_settings;

const ACCEPTED: &str = "required WAL directory \"pg_wal\" does not exist";
const FOLDERS: [&str; 6] = ["global", "base", "pg_tblspc", "pg_notify", "pg_dynshmem", "pg_stat_tmp"];
/// With these the trial takes nothing that the running server has, and its messages can be read.
const OVERRIDES: [&str; 12] = [
    "borealis.broker_socket=",
    "listen_addresses=",
    "unix_socket_directories=.",
    "external_pid_file=external.pid",
    "dynamic_shared_memory_type=mmap",
    "fsync=off",
    "logging_collector=off",
    "log_destination=stderr",
    "log_line_prefix=",
    "log_min_messages=warning",
    "log_error_verbosity=default",
    "lc_messages=C",
];
/// Relative paths in these settings start at the data directory.
const FILE_SETTINGS: [&str; 6] = [
    "ssl_cert_file",
    "ssl_key_file",
    "ssl_ca_file",
    "ssl_crl_file",
    "ssl_crl_dir",
    "ssl_dh_params_file",
];

/// Fails with PostgreSQL's own complaints if it would not start.
pub fn trial_start(config: &InstanceConfig) -> Result<(), SettingsError> {
    let (files, scratch) = (
        user_settings::read(&config.directory)?,
        config.instance_directory().join("trial"),
    );
    let Some(control) = settings_check::control_file_in(&config.data_directory(), config.major) else {
        return settings_check::check(config.programs(), &config.directory, &files, &scratch, Depth::Libraries)
            .map(drop);
    };
    remove(&scratch)?;
    impersonate(|| {
        FOLDERS.iter().try_for_each(|name| make(&scratch.join(name)))?;
        fs::copy(&control, scratch.join(CONTROL_FILE)).map_err(at(&control))?;
        fs::write(scratch.join("PG_VERSION"), format!("{}\n", config.major))?;
        Ok::<(), SettingsError>(())
    })?;
    user_settings::refer(
        &config.directory,
        &scratch,
        &default_settings(config, MemorySettings::of(config, 1)),
        &config.latest_managed(),
    )?;
    let output = command(config, &files, &scratch).output();
    remove(&scratch)?;
    match objections(&String::from_utf8_lossy(&output?.stderr)) {
        None => Ok(()),
        Some(lines) => Err(SettingsError::Refused(settings_check::complaints(
            &lines,
            &config.directory,
            &scratch,
            &files,
        ))),
    }
}

/// The lines of the trial's log that tell what is wrong, if anything is.
fn objections(log: &str) -> Option<String> {
    let is_accepted = log.contains(ACCEPTED);
    let objects = |line: &&str| match is_accepted {
        // A library only warns of an invalid value, and uses its default instead.
        true => line.starts_with("WARNING:") && line.contains("parameter \""),
        false => !line.contains("borealis.broker_socket"),
    };
    let lines: Vec<&str> = log.lines().filter(objects).collect();
    (!is_accepted || !lines.is_empty()).then(|| lines.join("\n"))
}

fn command(config: &InstanceConfig, files: &SettingsFiles, scratch: &Path) -> Command {
    let directory = config.directory.display();
    let mut settings = Vec::from(OVERRIDES.map(str::to_owned));
    let libraries = files.find(PRELOAD).map_or("", |setting| &setting.value);
    settings.extend([
        format!("{PRELOAD}={}", preloaded(libraries)),
        format!("hba_file={directory}/pg_hba.conf"),
        format!("ident_file={directory}/pg_ident.conf"),
        format!(
            "dynamic_library_path={}",
            dynamic_library_path(&config.directory, config.major)
        ),
    ]);
    settings.extend(version::fixed_settings(config.major, false).map(|(name, value)| format!("{name}={value}")));
    for setting in FILE_SETTINGS.iter().filter_map(|name| files.find(name)) {
        if !setting.value.is_empty() {
            settings.push(format!(
                "{}={}",
                setting.name,
                config.data_directory().join(&setting.value).display()
            ));
        }
    }
    // If the host has reserved huge pages, the running server may hold them.
    if fs::read_to_string("/proc/meminfo").is_ok_and(|text| has_huge_pages(&text)) {
        settings.push("huge_pages=off".to_owned());
    }
    let mut command = server(config.programs(), &config.directory);
    command.arg("-D").arg(scratch).env("LC_ALL", "C").stdin(Stdio::null());
    command.args(settings.iter().flat_map(|setting| ["-c", setting]));
    command
}

fn has_huge_pages(meminfo: &str) -> bool {
    let reserved = meminfo.lines().find_map(|line| line.strip_prefix("Hugetlb:"));
    reserved.is_some_and(|size| size.trim() != "0 kB")
}
