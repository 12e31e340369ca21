//! The parameters and members of clusters and instances that concern backups and backtracks.

use anyhow::Result;
use api_service::{Call, Host, refuse};
use cluster_records::identity::new_id;
use control_api::backups::{BackUpToDefaultStore, DescribeStores, KEEP_SECONDS_MAX};
use control_api::hosts::RETENTION_SECONDS_MAX;
use jiff::civil;
use serde_json::{Value, json};

use super::repository::{self, DAY_SECONDS, Repository};
use super::{backtracks, snapshot_list, tables};
use crate::model::aspect::{Aspect, Occasion, Step, extend};
use crate::model::db_cluster::DbCluster;
use crate::model::health;
use crate::model::names::{self, Kind};
use crate::model::records::InstanceRecord;
use crate::model::tasks::Task;

/// Aurora's default.
pub(super) const RETENTION_DAYS_DEFAULT: u64 = 1;
const WINDOW_MINUTES_MIN: i64 = 30;

pub(crate) struct Backups;

impl Aspect for Backups {
    fn configure_cluster(&self, call: &Call<'_>, occasion: Occasion, cluster: &mut DbCluster) -> Result<Vec<Task>> {
        let (input, record, mut tasks) = (call.input, &mut cluster.record, Vec::new());
        if let Some(window) = input.text("PreferredBackupWindow") {
            if window_minutes(window).is_none_or(|minutes| minutes < WINDOW_MINUTES_MIN) {
                refuse!(
                    "InvalidParameterValue",
                    "The backup window must have the format hh24:mi-hh24:mi, and last at least {WINDOW_MINUTES_MIN} minutes."
                );
            }
            record.backup_window = Some(window.to_owned());
        }
        record.copies_tags = input.flag("CopyTagsToSnapshot").unwrap_or(record.copies_tags);
        if let Some(seconds) = input.integer_within("BacktrackWindow", 0, RETENTION_SECONDS_MAX)?
            && (0 < seconds || record.has_backtrack_window)
        {
            record.has_backtrack_window = 0 < seconds;
            tasks.push(Task::SetBacktrackWindow(seconds));
        }
        let is_new = occasion != Occasion::Modification;
        tasks.extend(is_new.then_some(Task::OpenBacktrackWindow));
        if let Some(days) = input.integer_within("BackupRetentionPeriod", 1, KEEP_SECONDS_MAX / DAY_SECONDS)? {
            repository::require_store(call.host, cluster)?;
            tasks.push(Task::SetBackupRetention(days));
        } else if is_new && call.host.run(None, DescribeStores)?.default.is_some() {
            tasks.push(Task::SetBackupRetention(RETENTION_DAYS_DEFAULT));
        }
        Ok(tasks)
    }

    /// As in Aurora, an instance only reports `CopyTagsToSnapshot`, because snapshots belong to its cluster.
    fn configure_instance(
        &self,
        call: &Call<'_>,
        _: Occasion,
        _: &DbCluster,
        instance: &mut InstanceRecord,
    ) -> Result<Vec<Task>> {
        instance.copies_tags = call.input.flag("CopyTagsToSnapshot").unwrap_or(instance.copies_tags);
        Ok(Vec::new())
    }

    fn prepare_deletion(&self, call: &Call<'_>, cluster: &DbCluster) -> Result<Vec<Task>> {
        const FINAL: &str = "FinalDBSnapshotIdentifier";
        tables::require_room_to_retain(call.host)?;
        let retire = Task::RetireBackup {
            deletes_history: call.input.flag("DeleteAutomatedBackups"),
        };
        match (
            call.input.flag("SkipFinalSnapshot") == Some(true),
            call.input.has(FINAL),
        ) {
            (true, false) => Ok(vec![retire]),
            (true, true) => refuse!(
                "InvalidParameterCombination",
                "{FINAL} cannot be specified when SkipFinalSnapshot is specified."
            ),
            (false, false) => refuse!(
                "InvalidParameterCombination",
                "{FINAL} is required unless SkipFinalSnapshot is specified."
            ),
            (false, true) => {
                let identifier = names::identifier(call.input, FINAL)?;
                if cluster.failure(None).is_some_and(|failure| failure.is_final) {
                    return Err(cluster.invalid_state());
                }
                repository::require_store(call.host, cluster)?;
                snapshot_list::require_room(call.host, &identifier)?;
                Ok(vec![
                    Task::CreateSnapshot {
                        identifier,
                        id: new_id()?,
                    },
                    retire,
                ])
            }
        }
    }

    fn describe_clusters(&self, host: &Host, clusters: &mut [(&DbCluster, Value)]) -> Result<()> {
        let is_single = clusters.len() == 1;
        let backups = health::of_each(clusters, |(cluster, _)| {
            let repository = Repository::of(cluster)?;
            let window = repository
                .as_ref()
                .and_then(|repository| repository::window(&repository.report()));
            anyhow::Ok((retention_days(cluster, repository), window))
        });
        for ((cluster, description), backup) in clusters.iter_mut().zip(backups) {
            let (days, window) = backup?;
            let members = json!({
                "BackupRetentionPeriod": days,
                "CopyTagsToSnapshot": cluster.record.copies_tags,
                "EarliestRestorableTime": window.map(|window| window.from),
                "LatestRestorableTime": window.map(|window| window.until),
                "PreferredBackupWindow": cluster.record.backup_window,
            });
            extend(description, members);
            if cluster.record.has_backtrack_window {
                extend(description, backtracks::describe_window(host, cluster, is_single));
            }
        }
        Ok(())
    }

    fn describe_instances(&self, _: &Host, instances: &mut [(&DbCluster, &InstanceRecord, Value)]) -> Result<()> {
        for (cluster, instance, description) in instances {
            let members = json!({
                "BackupRetentionPeriod": retention_days(cluster, Repository::of(cluster)?),
                "CopyTagsToSnapshot": instance.copies_tags,
                "PreferredBackupWindow": cluster.record.backup_window,
            });
            extend(description, members);
        }
        Ok(())
    }

    fn has_resource(&self, host: &Host, kind: Kind, name: &str) -> Result<bool> {
        Ok(kind == Kind::Snapshot
            && snapshot_list::load(host, snapshot_list::Scope::Snapshot(name))?.contains_key(name))
    }
}

/// Starts the backup, or changes its retention period.
pub(crate) fn set_retention(step: &Step<'_>, days: u64) -> Result<()> {
    step.run(BackUpToDefaultStore {
        keep_seconds: Some(days * DAY_SECONDS),
    })
    .map(drop)
}

/// The period after the queued changes. It is zero without a backup.
fn retention_days(cluster: &DbCluster, repository: Option<Repository<'_>>) -> u64 {
    let actual = repository.map_or(0, |repository| repository.retention_days);
    cluster.record.pending(None).fold(actual, |earlier, task| match task {
        Task::SetBackupRetention(days) => *days,
        _ => earlier,
    })
}

/// The length of a daily window such as `23:30-01:00`.
fn window_minutes(window: &str) -> Option<i64> {
    let parse = |time: &str| {
        civil::Time::strptime("%H:%M", time)
            .ok()
            .filter(|_| time.len() == "hh:mm".len())
    };
    let (start, end) = window.split_once('-')?;
    Some(parse(end)?.duration_since(parse(start)?).as_mins().rem_euclid(24 * 60))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_window_may_cross_midnight() {
        assert_eq!(window_minutes("07:00-07:30"), Some(30));
        assert_eq!(window_minutes("23:30-01:00"), Some(90));
        for invalid in ["", "07:00", "7:00-08:00", "07:00-24:00", "mon:07:00-mon:08:00"] {
            assert_eq!(window_minutes(invalid), None, "{invalid}");
        }
    }
}
