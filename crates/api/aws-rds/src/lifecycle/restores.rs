//! The actions that create a cluster from a snapshot, a backup or another cluster.

use anyhow::Result;
use api_service::errors::Recode;
use api_service::{Action, Call, Host, Input, refuse};
use control_api::ErrorCode;
use control_api::backups::BackUpNow;
use control_api::storage::GetRetention;
use control_api::time::Time;
use serde_json::Value;

use crate::backups::repository::{self, Repository};
use crate::backups::tables::Origin;
use crate::backups::{automated, restore_steps, snapshot_list};
use crate::lifecycle::creation;
use crate::model::aspect::Occasion;
use crate::model::backup_tasks::Restore;
use crate::model::db_cluster::DbCluster;
use crate::model::inventory::Inventory;
use crate::model::names;
use crate::model::records::ClusterRecord;
use crate::model::tasks::{Status, Task};

/// The parameters of both actions, followed by these.
macro_rules! parameters {
    ($own:literal) => {
        concat!(
            "DBClusterIdentifier Port Tags DeletionProtection EngineMode DBClusterParameterGroupName KmsKeyId
             BackupRetentionPeriod BacktrackWindow CopyTagsToSnapshot EnableIAMDatabaseAuthentication
             VpcSecurityGroupIds NetworkType PerformanceInsightsRetentionPeriod
             ServerlessV2ScalingConfiguration ",
            $own
        )
    };
}

const RECORDED: &str =
    "StorageType EnablePerformanceInsights PreferredBackupWindow DBSubnetGroupName MonitoringInterval
    MonitoringRoleArn EnableCloudwatchLogsExports EngineLifecycleSupport";

pub(crate) const ACTIONS: &[Action] = &[
    Action::write("RestoreDBClusterFromSnapshot", from_snapshot, parameters!("SnapshotIdentifier Engine EngineVersion DatabaseName AvailabilityZones"))
        .records(RECORDED)
        .differs("Subscriptions and scheduled jobs are off in the new cluster. `DatabaseName` must be the original's."),
    Action::write(
        "RestoreDBClusterToPointInTime",
        to_point_in_time,
        parameters!("SourceDBClusterIdentifier SourceDbClusterResourceId RestoreType RestoreToTime UseLatestRestorableTime"),
    )
    .records(RECORDED)
    .differs(
        "Subscriptions and scheduled jobs are off in the new cluster. `copy-on-write` also accepts a `RestoreToTime` within the \
         backtrack window. A cluster without a backup can only be cloned, which is then the default.",
    ),
];

#[derive(Clone, Copy, PartialEq, Eq)]
enum RestoreType {
    FullCopy,
    CopyOnWrite,
}

fn from_snapshot(call: &Call<'_>) -> Result<Value> {
    let (_, snapshot, place) = snapshot_list::find_available(call.host, call.input.required("SnapshotIdentifier")?)?;
    let origin = snapshot.origin;
    if names::engine(call.input.required("Engine")?)?.dialect() != origin.engine.dialect() {
        refuse!(
            "InvalidParameterCombination",
            "The snapshot can be restored only with the engine {}.",
            names::engine_name(origin.engine)
        );
    }
    if call
        .input
        .text("DatabaseName")
        .is_some_and(|name| Some(name) != origin.database_name.as_deref())
    {
        refuse!("InvalidParameterCombination", "A restore cannot change DatabaseName.");
    }
    begin(
        call,
        origin,
        Restore {
            url: Some(place.url),
            snapshot: Some(place.name),
            ..Restore::default()
        },
    )
}

fn to_point_in_time(call: &Call<'_>) -> Result<Value> {
    let (host, input) = (call.host, call.input);
    let (restore_type, at) = parse_target(input)?;
    let (identifier, resource_id) = (
        input.text("SourceDBClusterIdentifier"),
        input.text("SourceDbClusterResourceId"),
    );
    let inventory = Inventory::of_list(host, identifier.or(resource_id))?;
    let original = match (identifier, resource_id) {
        (Some(reference), None) => inventory.cluster(host, reference)?,
        (None, Some(id)) if restore_type != Some(RestoreType::CopyOnWrite) && inventory.cluster(host, id).is_err() => {
            let backup = automated::find_retained(host, id)?;
            return begin(
                call,
                backup.origin,
                Restore {
                    url: Some(backup.url),
                    at,
                    ..Restore::default()
                },
            );
        }
        (None, Some(id)) => inventory.cluster(host, id)?,
        _ => refuse!(
            "InvalidParameterCombination",
            "Specify either SourceDBClusterIdentifier or SourceDbClusterResourceId."
        ),
    };
    begin(
        call,
        Origin::of(host, original)?,
        from_cluster(host, original, restore_type, at)?,
    )
}

/// No time stands for the latest one.
fn parse_target(input: Input<'_>) -> Result<(Option<RestoreType>, Option<Time>)> {
    let restore_type = match input.text("RestoreType") {
        None => None,
        Some("full-copy") => Some(RestoreType::FullCopy),
        Some("copy-on-write") => Some(RestoreType::CopyOnWrite),
        Some(_) => refuse!(
            "InvalidParameterValue",
            "RestoreType must be full-copy or copy-on-write."
        ),
    };
    match (
        input.time("RestoreToTime"),
        input.flag("UseLatestRestorableTime") == Some(true),
    ) {
        (Some(at), false) if (Time::of_micros(0)..=Time::now()).contains(&Time(at)) => {
            Ok((restore_type, Some(Time(at))))
        }
        (Some(_), false) => refuse!(
            "InvalidParameterValue",
            "RestoreToTime must lie between 1970 and the present."
        ),
        (None, is_latest) if is_latest || restore_type == Some(RestoreType::CopyOnWrite) => Ok((restore_type, None)),
        _ => refuse!(
            "InvalidParameterCombination",
            "Specify either RestoreToTime or UseLatestRestorableTime."
        ),
    }
}

/// The latest time is resolved here, so that a change which follows the response does not reach the new cluster.
fn from_cluster(
    host: &Host,
    original: &DbCluster,
    restore_type: Option<RestoreType>,
    at: Option<Time>,
) -> Result<Restore> {
    if matches!(original.status(), Status::Creating | Status::Deleting | Status::Failed) {
        return Err(original.invalid_state());
    }
    let name = &original.name;
    let (url, at) = match (Repository::of(original)?, restore_type) {
        (None, Some(RestoreType::FullCopy)) => {
            refuse!(
                "InvalidDBClusterStateFault",
                "{name} has no backup. Set its BackupRetentionPeriod, or use the RestoreType copy-on-write."
            )
        }
        (None, _) | (_, Some(RestoreType::CopyOnWrite)) => {
            let has_history = 0 < host.run(Some(name), GetRetention)?.retention_seconds;
            (None, at.or(has_history.then(Time::now)))
        }
        (Some(repository), _) => {
            let at = at.map_or_else(|| latest_restorable(host, name, &repository), Ok)?;
            (Some(repository.url), Some(at))
        }
    };
    Ok(Restore {
        original: Some(name.clone()),
        url,
        at,
        ..Restore::default()
    })
}

/// A backup that works uploads the latest commits first. A failing one can still be restored to the time that it reports.
fn latest_restorable(host: &Host, cluster: &str, repository: &Repository<'_>) -> Result<Time> {
    let mut report = repository.report();
    if report.troubles.is_empty() {
        report = host.run(Some(cluster), BackUpNow)?.archive.unwrap_or(report);
    }
    match repository::window(&report) {
        Some(window) => Ok(window.until),
        None => refuse!(
            "InvalidDBClusterStateFault",
            "{cluster} has no restorable time. `borealis backup` shows why."
        ),
    }
}

fn begin(call: &Call<'_>, origin: Origin, mut restore: Restore) -> Result<Value> {
    let name = names::identifier(call.input, "DBClusterIdentifier")?;
    restore_steps::check(call.host, &name, &restore)
        .recode(ErrorCode::AlreadyExists, "DBClusterAlreadyExistsFault")
        .recode(ErrorCode::LimitExceeded, "DBClusterQuotaExceededFault")
        .recode(ErrorCode::NotRestorable, "InvalidRestoreFault")
        .recode(ErrorCode::Corruption, "InvalidRestoreFault")?;
    restore.administrator_password = origin.administrator_password;
    let inherited = ClusterRecord {
        engine: origin.engine,
        engine_version: origin.engine_version,
        master_username: Some(origin.master_username),
        database_name: origin.database_name,
        source_key: origin.master_key,
        ..ClusterRecord::default()
    };
    creation::begin(call, &name, inherited, Occasion::Restore, Task::Restore(restore.into()))
}
