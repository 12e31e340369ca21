//! Automated backups: the restorable times of existing clusters, and those that deleted clusters have left.

use anyhow::Result;
use api_service::listing::{Filters, page};
use api_service::{Action, ApiError, Call, Host, refuse};
use cluster_records::backup::repository_name;
use control_api::backups::BackUpNow;
use control_api::require;
use control_api::time::Time;
use jiff::{SignedDuration, Timestamp};
use serde::Serialize;
use serde_json::{Value, json};

use super::repository::{self, DAY_SECONDS, Repository};
use super::tables::{AutomatedBackup, Origin, Owner, RETAINED};
use super::{snapshot_list, snapshot_steps, wakeup};
use crate::model::aspect::{Step, extend};
use crate::model::backup_tasks::Restore;
use crate::model::db_cluster::DbCluster;
use crate::model::inventory::Inventory;
use crate::model::names::Kind;
use crate::model::tasks::Task;

pub(crate) const ACTIONS: &[Action] = &[
    Action::read(
        "DescribeDBClusterAutomatedBackups",
        list,
        "DbClusterResourceId DBClusterIdentifier Filters MaxRecords Marker",
    ),
    Action::write("DeleteDBClusterAutomatedBackup", delete, "DbClusterResourceId"),
];

#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "kebab-case")]
enum BackupStatus {
    Active,
    Retained,
    Deleting,
}

/// The backup that the deleted cluster with this resource ID has left.
pub(crate) fn find_retained(host: &Host, resource_id: &str) -> Result<AutomatedBackup> {
    RETAINED
        .get(host, resource_id)?
        .filter(|backup| !backup.has_expired())
        .ok_or_else(|| not_found(resource_id))
}

/// The clones and restores that have not ended.
pub(super) fn pending_restores(inventory: &Inventory) -> impl Iterator<Item = &Restore> {
    inventory
        .clusters
        .iter()
        .flat_map(|cluster| cluster.record.pending(None))
        .filter_map(|task| match task {
            Task::Restore(restore) => Some(&**restore),
            _ => None,
        })
}

/// Records what remains of a cluster's backup, before the cluster is removed.
pub(crate) fn retire(step: &Step<'_>, deletes_history: Option<bool>) -> Result<()> {
    let (host, cluster) = (step.host, step.cluster);
    let is_needed =
        pending_restores(&Inventory::load(host)?).any(|restore| restore.original.as_ref() == Some(&cluster.name));
    require!(
        !is_needed,
        Busy,
        "another cluster is being created from {}",
        cluster.name
    );
    let Some(repository) = Repository::of(cluster)? else {
        return Ok(());
    };
    snapshot_steps::remember_store(step, &repository)?;
    if repository.is_taken_over()? {
        return snapshot_list::record_all(host, &repository.url, Owner::Unknown);
    }
    snapshot_list::record_all(host, &repository.url, Owner::this(host)?)?;
    let is_in_default_store = repository
        .url
        .0
        .ends_with(&repository_name(&cluster.name, &cluster.require_actual()?.identity.id));
    let days = days_to_keep(deletes_history, is_in_default_store, repository.retention_days);
    if days != Some(0) {
        step.run(BackUpNow)?;
    }
    let expires_at =
        days.map(|days| Time(Timestamp::now() + SignedDuration::from_secs((days * DAY_SECONDS).cast_signed())));
    let backup = AutomatedBackup {
        expires_at,
        ..current(host, cluster, repository)?
    };
    RETAINED.update(host, &cluster.record.resource_id, |stored| {
        Ok(stored.replace(backup.clone()))
    })?;
    wakeup::notify(host);
    Ok(())
}

/// RDS deletes the history by default. That of a repository which the operator has named stays until its deletion is requested.
fn days_to_keep(deletes_history: Option<bool>, is_in_default_store: bool, retention_days: u64) -> Option<u64> {
    match deletes_history {
        Some(true) => Some(0),
        Some(false) => is_in_default_store.then_some(retention_days),
        None => is_in_default_store.then_some(0),
    }
}

fn current(host: &Host, cluster: &DbCluster, repository: Repository<'_>) -> Result<AutomatedBackup> {
    let report = repository.report();
    Ok(AutomatedBackup {
        origin: Origin::of(host, cluster)?,
        url: repository.url,
        retention_days: repository.retention_days,
        window: repository::window(&report),
        bytes: report.bytes,
        expires_at: None,
    })
}

fn list(call: &Call<'_>) -> Result<Value> {
    let (host, input) = (call.host, call.input);
    let filters = Filters::of(input, &["status", "db-cluster-id", "db-cluster-resource-id"])?;
    let (resource_id, name) = (input.text("DbClusterResourceId"), input.text("DBClusterIdentifier"));
    let inventory = Inventory::of_list(host, resource_id.or(name))?;
    let (mut retained, mut backups) = (RETAINED.list(host)?, Vec::new());
    for cluster in &inventory.clusters {
        if let Some(repository) = Repository::of(cluster)? {
            retained.remove(&cluster.record.resource_id);
            backups.push((current(host, cluster, repository)?, BackupStatus::Active));
        }
    }
    backups.extend(
        retained
            .into_values()
            .filter(|backup| !backup.has_expired())
            .map(|backup| (backup, BackupStatus::Retained)),
    );
    backups.retain(|(AutomatedBackup { origin, .. }, _)| {
        call.limits.permits_cluster(&origin.cluster)
            && resource_id.is_none_or(|id| id == origin.resource_id)
            && name.is_none_or(|name| name.eq_ignore_ascii_case(&origin.cluster))
    });
    if let Some(wanted) = resource_id.or(name).filter(|_| backups.is_empty()) {
        return Err(not_found(wanted));
    }
    backups.retain(|(AutomatedBackup { origin, .. }, status)| {
        filters.admit("status", &[&control_api::word(status)])
            && filters.admit(
                "db-cluster-id",
                &[&origin.cluster, &Kind::Cluster.arn(host, &origin.cluster)],
            )
            && filters.admit("db-cluster-resource-id", &[&origin.resource_id])
    });
    let (backups, marker) = page(input, backups, |(backup, _)| backup.origin.resource_id.clone())?;
    let described = backups.iter().map(|(backup, status)| describe(host, backup, *status));
    Ok(json!({"DBClusterAutomatedBackups": Value::from_iter(described), "Marker": marker}))
}

fn delete(call: &Call<'_>) -> Result<Value> {
    let (host, resource_id) = (call.host, call.input.required("DbClusterResourceId")?);
    if Inventory::load(host)?
        .clusters
        .iter()
        .any(|cluster| cluster.record.resource_id == resource_id)
    {
        refuse!(
            "InvalidDBClusterAutomatedBackupStateFault",
            "Only the automated backup of a deleted cluster can be deleted."
        );
    }
    let backup = RETAINED.update(host, resource_id, |stored| {
        let backup = stored
            .as_mut()
            .filter(|backup| !backup.has_expired())
            .ok_or_else(|| not_found(resource_id))?;
        backup.expires_at = Some(Time(Timestamp::UNIX_EPOCH));
        Ok(backup.clone())
    })?;
    wakeup::notify(host);
    Ok(json!({"DBClusterAutomatedBackup": describe(host, &backup, BackupStatus::Deleting)}))
}

fn describe(host: &Host, backup: &AutomatedBackup, status: BackupStatus) -> Value {
    let origin = &backup.origin;
    let mut description = json!({
        "BackupRetentionPeriod": backup.retention_days,
        "DBClusterArn": Kind::Cluster.arn(host, &origin.cluster),
        "DBClusterAutomatedBackupsArn": host.account.arn("rds", &format!("cluster-auto-backup:{}", origin.resource_id)),
        "Region": host.account.region,
        "RestoreWindow": backup.window.map(|window| json!({"EarliestTime": window.from, "LatestTime": window.until})),
        "Status": status,
    });
    extend(&mut description, origin.describe(host, backup.bytes));
    description
}

fn not_found(name: &str) -> anyhow::Error {
    ApiError::new(
        "DBClusterAutomatedBackupNotFoundFault",
        format!("No automated backup of {name} was found."),
    )
    .into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_operators_repository_loses_its_history_only_on_request() {
        let days = |is_in_default_store| {
            [None, Some(false), Some(true)].map(|deletes| days_to_keep(deletes, is_in_default_store, 7))
        };
        assert_eq!(days(true), [Some(0), Some(7), Some(0)]);
        assert_eq!(days(false), [None, None, Some(0)]);
    }
}
