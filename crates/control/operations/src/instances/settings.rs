//! Checks PostgreSQL's settings files, compares them with those of its last successful start, and restores those.
//!
//! Invariant: root never does this in another user's directory, where a link may lead anywhere and any library may be preloaded.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use anyhow::{Context as _, Result};
use cluster_config::{installed, isolation, maintenance};
use cluster_records::engine_name::{EngineFacts, Feature};
use cluster_records::layout::{Cluster, Layout};
use compute_postgresql::config::Programs;
use compute_postgresql::settings_check::{self, Depth, SettingsError};
use compute_postgresql::settings_files::{AUTHENTICATION, Setting, SettingsFiles};
use compute_postgresql::settings_that_worked::SettingsThatWorked;
use compute_postgresql::user_settings;
use control_api::instances::{
    CheckSettings, RestoreSettings, RestoredFile, SettingChange, SettingsReport, SettingsRestored,
};
use control_api::{Error, ErrorCode, Plan, error, require};
use daemon_clients::probe;

use crate::context::{Change, Context, Query, block_on};

impl Query for CheckSettings {
    fn run(self, context: &Context<'_>) -> Result<SettingsReport> {
        let (layout, cluster) = own_cluster(context)?;
        let directory = layout.directory();
        let files = user_settings::read(directory)
            .map_err(|error| Error::from_text(ErrorCode::InvalidConfiguration, &error.to_string()))?;
        let worked = SettingsThatWorked::read(directory)?;
        Ok(SettingsReport {
            failure: failure(context, &layout, &cluster, &files)?,
            changes: worked.map(|worked| changes(directory, &worked.settings(directory), &files)),
        })
    }
}

impl Change for RestoreSettings {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let (layout, _) = own_cluster(context)?;
        let directory = layout.directory();
        if last_working(directory)?.are(directory, &SettingsFiles::read(directory)) {
            return Ok(Plan::new("leave the settings files as they are"));
        }
        Ok(Plan::new("restore the settings files of the last successful start").with_consequence(
            "All changes since then, including those by ALTER SYSTEM, are undone. Each file is kept as FILE.replaced-N.",
        ))
    }

    fn apply(self, context: &Context<'_>) -> Result<SettingsRestored> {
        let (layout, _) = own_cluster(context)?;
        let directory = layout.directory();
        let outcome = last_working(directory)?.restore(directory, &SettingsFiles::read(directory))?;
        let files = outcome.files.into_iter();
        Ok(SettingsRestored {
            restored: files.map(|(file, replaced)| RestoredFile { file, replaced }).collect(),
            skipped: outcome.outside,
        })
    }
}

fn own_cluster(context: &Context<'_>) -> Result<(Layout, Cluster)> {
    let layout = context.layout()?;
    let cluster = Cluster::load(&layout)?;
    cluster.engine.require(Feature::SettingsHistory)?;
    let directory = layout.directory().display();
    let metadata = std::fs::metadata(layout.directory()).with_context(|| format!("read the owner of {directory}"))?;
    require!(!rustix::process::geteuid().is_root() || metadata.uid() == 0,
        PermissionDenied, "root does not read the settings files of another user"; "run this as the owner of {directory}");
    Ok((layout, cluster))
}

fn last_working(directory: &Path) -> Result<SettingsThatWorked> {
    Ok(SettingsThatWorked::read(directory)?.ok_or_else(|| {
        error!(InvalidState, "there are no settings to restore, because PostgreSQL has never started";
            "`borealis settings` shows what prevents its start")
    })?)
}

/// Why PostgreSQL refuses the files, or else why the writer cannot start it.
fn failure(context: &Context<'_>, layout: &Layout, cluster: &Cluster, files: &SettingsFiles) -> Result<Option<String>> {
    let scratch = std::env::temp_dir().join(format!("borealis-settings-{}", std::process::id()));
    // An isolated server can name libraries and commands, which must not run as the daemons' user. Its instance checks those.
    let depth = if isolation::was_in_effect(layout)? {
        Depth::Syntax
    } else {
        Depth::Libraries
    };
    let major = cluster.series().postgresql_major();
    let bin = &installed::postgresql_bin(layout, major);
    match settings_check::check(Programs { major, bin }, layout.directory(), files, &scratch, depth) {
        Err(SettingsError::Refused(why)) => return Ok(Some(why)),
        checked => drop(checked?),
    }
    // The files can be checked while no writer runs.
    let probe = |name| probe::instance_status_blocking(layout, name).ok();
    let failure = cluster.writer().and_then(|writer| probe(&writer.name)?.failure);
    if let Some(writer) = cluster.writer().filter(|_| depth == Depth::Syntax && failure.is_none()) {
        let checked = block_on(maintenance::ask::<()>(
            layout,
            &writer.name,
            maintenance::Request::CheckSettings,
        ));
        match checked.map_err(Error::from) {
            Err(error) if error.code == ErrorCode::InvalidConfiguration => return Ok(Some(error.message)),
            Err(_) => context.note("libraries and TLS files were not checked, because the writer does not answer"),
            Ok(()) => {}
        }
    }
    Ok(failure.map(|text| Error::from_text(ErrorCode::InvalidConfiguration, &text).message))
}

fn changes(directory: &Path, then: &SettingsFiles, now: &SettingsFiles) -> Vec<SettingChange> {
    let (before, after) = (effective(then), effective(now));
    let names: BTreeSet<&str> = before.keys().chain(after.keys()).copied().collect();
    let mut changes = Vec::new();
    for name in names {
        let previous = before.get(name).map(|setting| setting.value.clone());
        match (previous, after.get(name)) {
            (previous, Some(setting)) if previous.as_ref() != Some(&setting.value) => {
                changes.push(SettingChange::Set {
                    name: name.to_owned(),
                    value: setting.value.clone(),
                    previous,
                    file: setting.file.clone(),
                    line: setting.line,
                });
            }
            (Some(previous), None) => changes.push(SettingChange::Unset {
                name: name.to_owned(),
                previous,
            }),
            _ => {}
        }
    }
    for file in AUTHENTICATION.map(|name| directory.join(name)) {
        if then.files.get(&file) != now.files.get(&file) {
            changes.push(SettingChange::Authentication { file });
        }
    }
    if changes.is_empty() && then.files != now.files {
        changes.push(SettingChange::Formatting);
    }
    changes
}

/// The settings that take effect, by name: the last occurrence of each.
fn effective(files: &SettingsFiles) -> BTreeMap<&str, &Setting> {
    let settings = files.settings.iter();
    let settings = settings.filter(|setting| !setting.name.starts_with("include"));
    settings.map(|setting| (setting.name.as_str(), setting)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_reported_with_its_position() {
        let (directory, file) = (Path::new("/c"), Path::new("/c/postgresql.conf"));
        let files = |settings: &[(&str, &str)]| SettingsFiles {
            settings: settings
                .iter()
                .zip(1..)
                .map(|((name, value), line)| Setting {
                    file: file.to_owned(),
                    line,
                    name: (*name).to_owned(),
                    value: (*value).to_owned(),
                })
                .collect(),
            files: BTreeMap::from([(file.to_owned(), format!("{settings:?}").into_bytes())]),
        };
        let set = |name: &str, value: &str, previous: Option<&str>, line| SettingChange::Set {
            name: name.to_owned(),
            value: value.to_owned(),
            previous: previous.map(str::to_owned),
            file: file.to_owned(),
            line,
        };
        let then = files(&[("work_mem", "1MB"), ("port", "1"), ("work_mem", "2MB")]);
        let now = files(&[("work_mem", "3MB"), ("include", "x"), ("max_connections", "9")]);
        let (name, previous) = ("port".to_owned(), "1".to_owned());
        assert_eq!(
            changes(directory, &then, &now),
            [
                set("max_connections", "9", None, 3),
                SettingChange::Unset { name, previous },
                set("work_mem", "3MB", Some("2MB"), 1),
            ]
        );
        assert_eq!(changes(directory, &then, &then), []);
        let reordered = files(&[("port", "1"), ("work_mem", "2MB")]);
        assert_eq!(changes(directory, &then, &reordered), [SettingChange::Formatting]);
    }
}
