//! Settings that PostgreSQL does not start with are found before a writer epoch begins, and told with their file and line.
//!
//! PostgreSQL itself is asked, by a start that ends before it would touch anything: with the settings alone, then also with the
//! libraries that they load.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};

use compute::files::{DirectoryError, at, make, remove};
use pg_settings::{Major, TRIAL_VARIABLE};
use server_user::impersonate;

use crate::config::Managed;
use crate::memory::MemorySettings;
use crate::settings::{PRELOAD, Programs, dynamic_library_path, preloaded, server};
use crate::settings_files::{Setting, SettingsFiles};
use crate::user_settings;

/// A setting that is known only once libraries are loaded, so PostgreSQL loads them when it is asked for it.
const KNOWN_LATE: &str = "shared_memory_size";
/// What a start needs beside its settings to come that far.
const CONTROL_FILE: &str = "global/pg_control";
/// Said with every start, and no complaint.
const NO_COMPLAINTS: [&str; 5] = [
    "starting PostgreSQL",
    "listening on",
    "skipping missing configuration file",
    "database system is shut down",
    "contains errors",
];

/// Why PostgreSQL would not start.
#[derive(Debug, thiserror::Error)]
pub enum SettingsError {
    /// It could not be asked.
    #[error("ask PostgreSQL about its settings: {0}")]
    Io(#[from] io::Error),
    /// The settings could not be written down for it.
    #[error("ask PostgreSQL about its settings: {0}")]
    Directory(#[from] DirectoryError),
    /// It does not take them: a line for each complaint.
    #[error("{0}")]
    Refused(String),
}

/// How much a check does.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Depth {
    /// It only parses the files, and so runs no code that they name.
    Syntax,
    /// It also loads the libraries and the TLS files.
    Libraries,
}

/// Asks PostgreSQL whether it would start with the settings of the cluster in `directory`, and which libraries users preload. `scratch` is
/// a folder to be made for that, and removed.
pub fn check(
    programs: Programs<'_>,
    directory: &Path,
    files: &SettingsFiles,
    scratch: &Path,
    depth: Depth,
) -> Result<String, SettingsError> {
    remove(scratch)?;
    impersonate(|| make(scratch))?;
    let answer = ask(programs, directory, files, scratch, depth);
    remove(scratch)?;
    answer
}

fn ask(
    programs: Programs<'_>,
    directory: &Path,
    files: &SettingsFiles,
    scratch: &Path,
    depth: Depth,
) -> Result<String, SettingsError> {
    user_settings::refer(
        directory,
        scratch,
        &MemorySettings::of_host().lines(),
        &Managed::default(),
    )?;
    let ask = |setting: &str, option: Option<String>| -> Result<String, SettingsError> {
        let output = server(programs, directory)
            .args(["-C", setting, "-D"])
            .arg(scratch)
            .args([
                "-c",
                "log_line_prefix=",
                "-c",
                "lc_messages=C",
                "-c",
                "log_destination=stderr",
            ])
            .args([
                "-c",
                "log_min_messages=warning",
                "-c",
                "log_error_verbosity=default",
                "-c",
            ])
            .arg(format!(
                "dynamic_library_path={}",
                dynamic_library_path(directory, programs.major)
            ))
            .args(option)
            .env(TRIAL_VARIABLE, "1")
            .env("LC_ALL", "C")
            .stdin(Stdio::null())
            .output()?;
        answer(&output).map_err(|said| SettingsError::Refused(complaints(&said, directory, scratch, files)))
    };
    let libraries = ask(PRELOAD, None)?;
    // There is none before the first start: what is wrong with libraries is reported after it.
    if let Some(control) = control_file(directory, programs.major).filter(|_| depth == Depth::Libraries) {
        impersonate(|| {
            fs::create_dir(scratch.join("global"))?;
            fs::copy(&control, scratch.join(CONTROL_FILE)).map_err(at(&control))?;
            fs::write(scratch.join("PG_VERSION"), format!("{}\n", programs.major))
        })?;
        // An isolated server gets its TLS files through Borealis's library.
        ask(
            KNOWN_LATE,
            server_user::user().map(|_| format!("--{PRELOAD}={}", preloaded(&libraries))),
        )?;
    }
    Ok(libraries)
}

/// What it printed, or what it said instead.
fn answer(output: &Output) -> Result<String, String> {
    if output.status.success() {
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    } else {
        Err(String::from_utf8_lossy(&output.stderr).into_owned())
    }
}

/// Any control file of the cluster with this version: they differ in nothing that matters here.
fn control_file(directory: &Path, major: Major) -> Option<PathBuf> {
    let instances = fs::read_dir(directory.join("instances"))
        .into_iter()
        .flatten()
        .flatten();
    instances
        .map(|instance| instance.path().join("data"))
        .find_map(|data| control_file_in(&data, major))
}

/// The control file of a data directory, unless that is from before a change of the major version.
pub(crate) fn control_file_in(data: &Path, major: Major) -> Option<PathBuf> {
    let version = impersonate(|| fs::read_to_string(data.join("PG_VERSION"))).ok()?;
    Some(data.join(CONTROL_FILE)).filter(|file| version.trim() == major.to_string() && file.exists())
}

/// What PostgreSQL complained of, a line each, with the place in front.
pub(crate) fn complaints(said: &str, directory: &Path, data: &Path, files: &SettingsFiles) -> String {
    let mut complaints: Vec<String> = Vec::new();
    for line in said.lines() {
        let (kind, message) = severity(line);
        if message.is_empty() || NO_COMPLAINTS.iter().any(|known| message.contains(known)) {
            continue;
        }
        match (kind, complaints.last_mut()) {
            ("DETAIL" | "HINT" | "CONTEXT", Some(last)) => last.push_str(&format!(" ({message})")),
            _ => complaints.push(placed(message, directory, data, files)),
        }
    }
    complaints.dedup();
    if complaints.is_empty() {
        return said.trim().to_owned();
    }
    complaints.join("\n")
}

/// The kind of a line of PostgreSQL's log, whatever stands before it, and what it says.
fn severity(line: &str) -> (&str, &str) {
    let kinds = ["DETAIL", "HINT", "CONTEXT", "LOG", "WARNING", "ERROR", "FATAL", "PANIC"];
    let found = kinds.iter().filter_map(|kind| {
        let start = line.find(&format!("{kind}:  "))?;
        Some((start, *kind, &line[start + kind.len() + 3..]))
    });
    match found.min_by_key(|(start, ..)| *start) {
        Some((_, kind, message)) => (kind, message.trim()),
        None => ("", line.strip_prefix("postgres: ").unwrap_or(line).trim()),
    }
}

/// The complaint with its file and line in front: as PostgreSQL names them, or where the setting stands that it speaks of.
fn placed(message: &str, directory: &Path, data: &Path, files: &SettingsFiles) -> String {
    if let Some((before, rest)) = message.split_once(" in file \"")
        && let Some((file, rest)) = rest.split_once("\" line ")
    {
        // The data directory's own is a link to the cluster's.
        let file = match Path::new(file).strip_prefix(data) {
            Ok(name) => directory.join(name),
            Err(_) => PathBuf::from(file),
        };
        let end = rest.find(|letter: char| !letter.is_ascii_digit()).unwrap_or(rest.len());
        let (line, after) = rest.split_at(end);
        return format!("{}, line {line}: {before}{after}", file.display());
    }
    match meant(message, files) {
        Some(Setting { file, line, .. }) => format!("{}, line {line}: {message}", file.display()),
        None => message.to_owned(),
    }
}

/// The setting that a message speaks of: by its name, or by what it names.
fn meant<'a>(message: &str, files: &'a SettingsFiles) -> Option<&'a Setting> {
    let quoted: Vec<&str> = message.split('"').skip(1).step_by(2).collect();
    let names = |setting: &&Setting| quoted.iter().any(|quoted| quoted.eq_ignore_ascii_case(&setting.name));
    let last = |wanted: &dyn Fn(&&'a Setting) -> bool| files.settings.iter().rev().find(|setting| wanted(setting));
    // A library, or an included file that is not there.
    let loads = |setting: &&Setting| {
        let is_named = |quoted: &&str| {
            let name = Path::new(quoted).file_name().unwrap_or_default().to_string_lossy();
            !name.is_empty() && setting.value.contains(name.trim_end_matches(".so"))
        };
        (setting.name == PRELOAD || setting.name.starts_with("include")) && quoted.iter().any(is_named)
    };
    // Two settings that do not go together are not quoted. A plain word is not meant to be one.
    let words = message.split(' ').filter(|word| word.contains('_'));
    let says = |setting: &&Setting| words.clone().any(|word| word == setting.name);
    last(&names).or_else(|| last(&loads)).or_else(|| last(&says))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn setting(file: &str, line: usize, name: &str, value: &str) -> Setting {
        Setting {
            file: file.into(),
            line,
            name: name.to_owned(),
            value: value.to_owned(),
        }
    }

    #[test]
    fn every_complaint_has_the_persons_own_file_and_line() {
        let files = SettingsFiles {
            settings: vec![
                setting("/c/postgresql.conf", 3, "max_connections", "plenty"),
                setting("/c/conf.d/a.conf", 1, "max_connections", "many"),
                setting("/c/postgresql.conf", 5, PRELOAD, "auto_explain, nowhere"),
                setting("/c/postgresql.conf", 6, "include", "sub/missing.conf"),
                setting("/c/postgresql.conf", 7, "superuser_reserved_connections", "200"),
            ],
            ..SettingsFiles::default()
        };
        for (said, told) in [
            (
                "LOG:  skipping missing configuration file \"/c/x\"\nLOG:  invalid value for parameter \"max_connections\": \"many\"\nHINT:  \
                 Use a number.\nFATAL:  configuration file \"/c/conf.d/a.conf\" contains errors\n",
                "/c/conf.d/a.conf, line 1: invalid value for parameter \"max_connections\": \"many\" (Use a number.)",
            ),
            (
                "LOG:  syntax error in file \"/c/i/data/postgresql.auto.conf\" line 12, near token \"x\"",
                "/c/postgresql.auto.conf, line 12: syntax error, near token \"x\"",
            ),
            (
                "2026-12-20 10:07:13.707 GMT [2] FATAL:  could not access file \"nowhere\": No such file or directory\n",
                "/c/postgresql.conf, line 5: could not access file \"nowhere\": No such file or directory",
            ),
            (
                "LOG:  could not open configuration file \"/c/sub/missing.conf\": No such file or directory",
                "/c/postgresql.conf, line 6: could not open configuration file \"/c/sub/missing.conf\": No such file or directory",
            ),
            (
                "postgres: superuser_reserved_connections (200) must be less than max_wal (100)",
                "/c/postgresql.conf, line 7: superuser_reserved_connections (200) must be less than max_wal (100)",
            ),
            ("something else", "something else"),
        ] {
            let found = complaints(said, Path::new("/c"), Path::new("/c/i/data"), &files);
            assert_eq!(found, told);
        }
    }
}
