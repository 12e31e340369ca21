//! `borealis settings`: what keeps PostgreSQL from starting, what has changed since it started last, and the way back.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode};

use anyhow::{Context, Result};
use clap::Subcommand;
use compute_postgresql::settings_check::{self, SettingsError};
use compute_postgresql::settings_files::{AUTHENTICATION, Setting, SettingsFiles};
use compute_postgresql::settings_that_worked::SettingsThatWorked;
use compute_postgresql::user_settings;

use cluster_config::asking::instance_status_blocking;
use cluster_config::layout::{Cluster, Layout};

/// What `--help` teaches.
pub const HELP: &str = "\
Settings stand in DIR/postgresql.conf and what that includes, in the environment of the last `borealis up` that named any
(DIR/config/postgresql-environment.conf), and in DIR/postgresql.auto.conf, which ALTER SYSTEM writes. The last word counts.
Each time that PostgreSQL is available after a start, its settings files are remembered, DIR/pg_hba.conf and DIR/pg_ident.conf
among them.

Examples:
  borealis settings            before a restart: would PostgreSQL start, and what would be new?
  borealis settings restore    put back what it started with last; what is there now is kept beside it, as FILE.replaced-1";

/// What may be done with them.
#[derive(Subcommand)]
pub enum SettingsCommand {
    /// Put the settings files back that PostgreSQL started with last. What is there now is kept beside them.
    Restore,
}

/// Does it.
pub fn run(layout: &Layout, what: Option<SettingsCommand>) -> Result<ExitCode> {
    let cluster = Cluster::load(layout)?;
    let owner = std::fs::metadata(layout.directory()).context("whose directory it is")?;
    if rustix::process::geteuid().is_root() && owner.uid() != 0 {
        return as_owner(layout, &owner, what.is_some());
    }
    match what {
        None => show(layout, &cluster),
        Some(SettingsCommand::Restore) => restore(layout),
    }
}

/// Root does nothing in the directory of another user, where a link may lead anywhere, and loads none of its libraries.
fn as_owner(layout: &Layout, owner: &Metadata, restores: bool) -> Result<ExitCode> {
    let failed = Command::new("/proc/self/exe")
        .arg("settings")
        .args(restores.then_some("restore"))
        .args(layout.arguments())
        .current_dir("/")
        .uid(owner.uid())
        .gid(owner.gid())
        .exec();
    Err(failed).context("go on as the user whom the cluster belongs to")
}

fn show(layout: &Layout, cluster: &Cluster) -> Result<ExitCode> {
    let directory = layout.directory();
    let files = user_settings::read(directory)?;
    let failure = failure(layout, cluster, &files)?;
    match &failure {
        Some(failure) => println!("PostgreSQL does not start with these settings:\n{failure}"),
        None => println!("PostgreSQL takes these settings."),
    }
    let Some(worked) = SettingsThatWorked::read(directory)? else {
        return Ok(code(failure.is_none()));
    };
    let changes = changes(directory, &worked.settings(directory), &files);
    if changes.is_empty() {
        println!("They are those that it started with last.");
    } else {
        println!("\nChanged since it started last:");
        changes.iter().for_each(|change| println!("  {change}"));
    }
    if failure.is_some() && !changes.is_empty() {
        println!("\nhint:  `borealis settings restore` puts those back that it started with last");
    }
    Ok(code(failure.is_none()))
}

fn code(is_right: bool) -> ExitCode {
    if is_right { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// What PostgreSQL says of the files as they are now, or else what the writer says that cannot start it.
fn failure(layout: &Layout, cluster: &Cluster, files: &SettingsFiles) -> Result<Option<String>> {
    let scratch = std::env::temp_dir().join(format!("borealis-settings-{}", std::process::id()));
    match settings_check::check(&Layout::postgresql_bin(), layout.directory(), files, &scratch) {
        Err(SettingsError::Refused(why)) => return Ok(Some(why)),
        checked => drop(checked?),
    }
    let status = cluster
        .writer()
        .and_then(|writer| instance_status_blocking(layout, &writer.name));
    let said = status.and_then(|status| status.failure);
    Ok(said.map(|said| said.split("\nhint:").next().unwrap_or_default().to_owned()))
}

/// What differs, a line each.
fn changes(directory: &Path, then: &SettingsFiles, now: &SettingsFiles) -> Vec<String> {
    let (before, after) = (counting(then), counting(now));
    let names: BTreeSet<&str> = before.keys().chain(after.keys()).copied().collect();
    let mut changes = Vec::new();
    for name in names {
        let was = before.get(name).map(|setting| &setting.value);
        match after.get(name) {
            Some(is) if was != Some(&is.value) => changes.push(format!(
                "{name} = {} ({}): {}, line {}",
                is.value,
                was.map_or_else(|| "was not set".to_owned(), |was| format!("was {was}")),
                is.file.display(),
                is.line
            )),
            None => changes.push(format!(
                "{name} is not set any more (was {})",
                was.map_or("", String::as_str)
            )),
            _ => {}
        }
    }
    for path in AUTHENTICATION.map(|name| directory.join(name)) {
        if then.files.get(&path) != now.files.get(&path) {
            changes.push(format!("{} is another one", path.display()));
        }
    }
    if changes.is_empty() && then.files != now.files {
        changes.push("nothing but comments, or where settings stand".to_owned());
    }
    changes
}

/// The settings that count, by their names.
fn counting(files: &SettingsFiles) -> BTreeMap<&str, &Setting> {
    let settings = files.settings.iter();
    let settings = settings.filter(|setting| !setting.name.starts_with("include"));
    settings.map(|setting| (setting.name.as_str(), setting)).collect()
}

fn restore(layout: &Layout) -> Result<ExitCode> {
    let directory = layout.directory();
    let worked = SettingsThatWorked::read(directory)?;
    let worked = worked.context(
        "no settings are remembered: PostgreSQL has not started yet\nhint:  `borealis settings` shows what keeps it from that",
    )?;
    let restored = worked.restore(directory, &SettingsFiles::read(directory))?;
    for (file, aside) in &restored.files {
        match aside {
            Some(aside) => println!(
                "{}: put back; what stood there is in {}",
                file.display(),
                aside.display()
            ),
            None => println!("{}: put back", file.display()),
        }
    }
    for file in &restored.outside {
        println!(
            "{}: left alone, since it is not in the cluster's directory",
            file.display()
        );
    }
    if restored.files.is_empty() {
        println!("the settings are those that PostgreSQL started with last");
    } else {
        println!("PostgreSQL reads them when it starts, or with `borealis reload`");
    }
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_has_changed_is_told_with_its_place() {
        let directory = Path::new("/c");
        let files = |settings: &[(&str, &str)]| SettingsFiles {
            settings: settings
                .iter()
                .zip(1..)
                .map(|((name, value), line)| Setting {
                    file: directory.join("postgresql.conf"),
                    line,
                    name: (*name).to_owned(),
                    value: (*value).to_owned(),
                })
                .collect(),
            files: BTreeMap::from([(directory.join("postgresql.conf"), format!("{settings:?}").into_bytes())]),
        };
        let then = files(&[("work_mem", "1MB"), ("port", "1"), ("work_mem", "2MB")]);
        let now = files(&[("work_mem", "3MB"), ("include", "x"), ("max_connections", "9")]);
        assert_eq!(
            changes(directory, &then, &now),
            [
                "max_connections = 9 (was not set): /c/postgresql.conf, line 3",
                "port is not set any more (was 1)",
                "work_mem = 3MB (was 2MB): /c/postgresql.conf, line 1",
            ]
        );
        assert!(changes(directory, &then, &then).is_empty());
        let other = files(&[("port", "1"), ("work_mem", "2MB")]);
        assert_eq!(changes(directory, &then, &other).len(), 1, "only where they stand");
    }
}
