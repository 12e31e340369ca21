//! Starts, changes, describes and stops a cluster's continuous backup.

use std::time::Duration;

use anyhow::{Context as _, Result};
use archive::Catalog;
use backup_service::protocol::{Request, ask, probe};
use backup_service::{NAME, config, explain, report, repository, shared_folder};
use cluster_records::backup::BackupSettings;
use cluster_records::layout::{Cluster, Layout};
use control_api::backups::{
    BACKLOG_BYTES_MIN, BackUpNow, Backup, BackupConfigured, BackupDisabled, ConfigureBackup, DescribeBackup,
    DisableBackup, EVERY_SECONDS_MAX, KEEP_SECONDS_MAX, Report,
};
use control_api::time::Time;
use control_api::{Plan, error, fail, require};
use daemon_clients::agent_protocol::{self, AgentRequest};
use daemon_clients::probe;
use daemon_clients::wait::Wait;
use jiff::SignedDuration;
use serde_json::Value;
use supervision::Process;

use super::repository::backed_up;
use super::{automatic, generated_key};
use crate::context::{Change, Context, Query, block_on};
use crate::{propagation, stores};

const KEEP_SECONDS_DEFAULT: u64 = 7 * 86_400;
const EVERY_SECONDS_DEFAULT: u64 = 30;
/// The default backlog is the smallest disk divided by this.
const BACKLOG_DIVISOR: u64 = 10;
/// How long a new backup process may take to read its repository.
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// The cluster's backup, if it has one.
pub(crate) fn describe(layout: &Layout) -> Result<Option<Backup>> {
    // The result itself shows that the process does not answer.
    let describe = |config: config::Config| backup(layout, &config.settings, probe(layout).ok());
    config::load(layout)?.map(describe).transpose()
}

fn backup(layout: &Layout, settings: &BackupSettings, report: Option<Report>) -> Result<Backup> {
    Ok(Backup {
        url: settings.location.to_string(),
        shares_disk: settings.location.shares_disk_with(layout.directory()),
        keep_seconds: settings.keep_seconds,
        every_seconds: settings.every_seconds,
        backlog_bytes: settings.backlog_bytes,
        pid: Process::from_file(&layout.pid_file(NAME), layout.directory()).map(|process| process.pid()),
        metrics: Cluster::load(layout)?.metrics.remove(NAME),
        archive: report,
    })
}

impl Query for DescribeBackup {
    fn run(self, context: &Context<'_>) -> Result<Option<Backup>> {
        let layout = context.layout()?;
        Cluster::load(&layout)?;
        if let Some(config) = config::load(&layout)?
            && let Some(warning) = shared_folder::warning(&layout, &config.settings.location)?
        {
            context.warn(warning);
        }
        describe(&layout)
    }
}

impl Change for ConfigureBackup {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let layout = context.layout()?;
        let (before, settings) = settings(context, &layout, self)?;
        require_agent(&layout)?;
        let existing = repository::inspect(&layout, &settings)?;
        let (name, url, keep) = (layout.name(), &settings.location, period(settings.keep_seconds));
        let every = period(settings.every_seconds);
        let plan = Plan::new(format!(
            "back up {name} to {url} every {every}, with a retention period of {keep}"
        ));
        let expires_early = match (before.filter(|before| before.location == *url), existing) {
            (Some(before), _) => settings.keep_seconds < before.keep_seconds,
            // The cluster resumes a repository whose retention period is not stored any more.
            (None, Some(store)) => has_older_times(&Catalog::load(&*store).map_err(explain)?, settings.keep_seconds),
            (None, None) => false,
        };
        Ok(match expires_early {
            true => plan.with_consequence(format!(
                "Backups older than {keep} are deleted, and those times can no longer be restored. Snapshots are kept."
            )),
            false => plan,
        })
    }

    fn apply(self, context: &Context<'_>) -> Result<BackupConfigured> {
        let layout = context.layout()?;
        let left = automatic::of(&layout)?.map(|before| before.location);
        let settings = configure(context, &self, false)?;
        if let Some(left) = left.filter(|left| *left != settings.location) {
            automatic::note_left_repository(context, &layout, &left);
        }
        let report = first_report(&layout)?;
        report
            .omitted_files
            .iter()
            .for_each(|file| context.warn(file.to_string()));
        Ok(BackupConfigured {
            cluster: layout.name().to_owned(),
            backup: backup(&layout, &settings, Some(report))?,
        })
    }
}

/// Stores the settings, and has the agent start the backup process with them.
pub(super) fn configure(
    context: &Context<'_>,
    request: &ConfigureBackup,
    is_automatic: bool,
) -> Result<BackupSettings> {
    let layout = context.layout()?;
    let settings = BackupSettings {
        is_automatic,
        ..settings(context, &layout, request)?.1
    };
    let request = AgentRequest::BackupTo {
        settings: Box::new(settings.clone()),
    };
    // `doctor` reports that the automatic backup shares the cluster's disk.
    let warning = agent_protocol::ask::<Option<String>>(&layout, request)?;
    context.warn_all(Vec::from_iter(warning.filter(|_| !is_automatic)));
    propagation::distribute(context, &layout)?;
    Ok(settings)
}

impl Change for BackUpNow {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let (layout, settings) = backed_up(context)?;
        ask(&layout, &Request::Report)?;
        let (name, url) = (layout.name(), settings.location);
        Ok(Plan::new(format!("upload the newest commits of {name} to {url}")))
    }

    fn apply(self, context: &Context<'_>) -> Result<Backup> {
        let (layout, settings) = backed_up(context)?;
        backup(&layout, &settings, Some(ask(&layout, &Request::UploadAndCheck)?))
    }
}

impl Change for DisableBackup {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let (layout, url) = backup_to_disable(context)?;
        require_agent(&layout)?;
        let destination = url.map_or(String::new(), |url| format!(" to {url}"));
        let plan = Plan::new(format!("stop backing up {}{destination}", layout.name()));
        Ok(plan.with_consequence(
            "Later commits cannot be restored from the backup, and its stored credentials are deleted. \
             The repository keeps the existing backups and snapshots.",
        ))
    }

    fn apply(self, context: &Context<'_>) -> Result<BackupDisabled> {
        let (layout, url) = backup_to_disable(context)?;
        agent_protocol::ask::<()>(&layout, AgentRequest::BackupOff)?;
        propagation::distribute(context, &layout)?;
        let cluster = layout.name().to_owned();
        Ok(BackupDisabled { cluster, url })
    }
}

/// The previous settings, and those that the request makes of them.
fn settings(
    context: &Context<'_>,
    layout: &Layout,
    request: &ConfigureBackup,
) -> Result<(Option<BackupSettings>, BackupSettings)> {
    check_ranges(request)?;
    let location = stores::location(&request.url)?;
    Cluster::load(layout)?;
    let before = config::load(layout)?.map(|config| config.settings);
    let (location, access) = stores::reach(context, layout, &request.store, Some(&location))?;
    generated_key::check_repository(layout, &location)?;
    stores::warn_if_expiring(context, &access, "the backup stops");
    if access.encryption.is_none() && before.as_ref().is_some_and(|before| before.access.encryption.is_some()) {
        context.warn("unlike the previous settings, these request no server-side encryption (--sse)");
    }
    let chosen = before.as_ref().filter(|before| !before.is_automatic);
    let or_before = |given: Option<u64>, field: fn(&BackupSettings) -> u64| given.or(chosen.map(field));
    let backlog_bytes = or_before(request.backlog_bytes, |before| before.backlog_bytes);
    let settings = BackupSettings {
        location,
        access,
        keep_seconds: or_before(request.keep_seconds, |before| before.keep_seconds).unwrap_or(KEEP_SECONDS_DEFAULT),
        every_seconds: or_before(request.every_seconds, |before| before.every_seconds).unwrap_or(EVERY_SECONDS_DEFAULT),
        backlog_bytes: backlog_bytes.map_or_else(|| default_backlog(layout), Ok)?,
        is_automatic: false,
    };
    Ok((before, settings))
}

fn check_ranges(request: &ConfigureBackup) -> Result<()> {
    for (what, seconds, seconds_max) in [
        ("retention period", request.keep_seconds, KEEP_SECONDS_MAX),
        ("backup interval", request.every_seconds, EVERY_SECONDS_MAX),
    ] {
        require!(
            seconds.is_none_or(|seconds| (1..=seconds_max).contains(&seconds)),
            InvalidArgument,
            "the {what} must be between 1s and {}",
            period(seconds_max)
        );
    }
    require!(
        request.backlog_bytes.is_none_or(|bytes| BACKLOG_BYTES_MIN <= bytes),
        InvalidArgument,
        "the backlog must be at least {}",
        units::ByteCount(BACKLOG_BYTES_MIN)
    );
    Ok(())
}

fn default_backlog(layout: &Layout) -> Result<u64> {
    let roster = block_on(async { Ok(probe::roster(&layout.control()).await?) })
        .context(error!(NotRunning, "cannot read the sizes of the disks"; "`borealis up` starts the cluster"))?;
    let disks = roster.nodes.iter().map(|node| node.disk_total_bytes);
    match disks.filter(|bytes| 0 < *bytes).min() {
        Some(bytes) => Ok(BACKLOG_BYTES_MIN.max(bytes / BACKLOG_DIVISOR)),
        None => fail!(Unavailable, "no storage node reports the size of its disk"; "specify a size with --backlog"),
    }
}

/// Waits until a new backup process has read its repository.
fn first_report(layout: &Layout) -> Result<Report> {
    let wait = Wait::up_to(START_TIMEOUT);
    loop {
        match probe(layout) {
            Ok(report) if report.is_read => return Ok(report),
            Ok(Report { troubles, .. }) if !troubles.is_empty() => {
                fail!(Unavailable, "the backup is configured, but it fails: {}", troubles[0].error; "{}", troubles[0].hint)
            }
            report if !wait.pause() => return report,
            _ => {}
        }
    }
}

/// The cluster, and the URL of its backup. A backup whose settings are unreadable can still be disabled.
fn backup_to_disable(context: &Context<'_>) -> Result<(Layout, Option<String>)> {
    let layout = context.layout()?;
    Cluster::load(&layout)?;
    let url = match config::load(&layout) {
        Ok(config) => Some(
            config
                .ok_or_else(|| config::missing(&layout))?
                .settings
                .location
                .to_string(),
        ),
        Err(error) => {
            context.warn(format!("{error:#}"));
            None
        }
    };
    Ok((layout, url))
}

fn require_agent(layout: &Layout) -> Result<()> {
    agent_protocol::ask::<Value>(layout, AgentRequest::List).map(drop)
}

fn has_older_times(catalog: &Catalog, keep_seconds: u64) -> bool {
    let horizon = Time(Time::now().0 - SignedDuration::from_secs(keep_seconds.cast_signed()));
    catalog
        .spans()
        .into_iter()
        .any(|span| report::span(span).from < horizon)
}

/// A duration in the largest unit that divides it, as the options accept it.
fn period(seconds: u64) -> String {
    let units = [(86_400, "d"), (3600, "h"), (60, "min")];
    let (length, unit) = units
        .into_iter()
        .find(|(length, _)| seconds.is_multiple_of(*length))
        .unwrap_or((1, "s"));
    format!("{}{unit}", seconds / length)
}

#[cfg(test)]
mod tests {
    use control_api::{Error, ErrorCode};

    use super::*;

    #[test]
    fn a_request_is_checked_whichever_front_end_sends_it() {
        let check = |keep_seconds, every_seconds, backlog_bytes| {
            let request = ConfigureBackup {
                url: String::new(),
                store: Default::default(),
                keep_seconds,
                every_seconds,
                backlog_bytes,
            };
            check_ranges(&request).map_err(|error| Error::from(error).code)
        };
        assert_eq!(check(None, None, None), Ok(()));
        assert_eq!(check(Some(KEEP_SECONDS_MAX), Some(1), Some(BACKLOG_BYTES_MIN)), Ok(()));
        for refused in [
            check(Some(0), None, None),
            check(Some(KEEP_SECONDS_MAX + 1), None, None),
            check(None, Some(EVERY_SECONDS_MAX + 1), None),
            check(None, None, Some(BACKLOG_BYTES_MIN - 1)),
        ] {
            assert_eq!(refused, Err(ErrorCode::InvalidArgument));
        }
    }
}
