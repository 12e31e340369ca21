//! The actions that backtrack a cluster. The backtrack window is the volume's retention period.

use anyhow::{Context, Result};
use api_service::errors::Recode;
use api_service::listing::{Filters, page};
use api_service::{Action, ApiError, Call, Host, refuse};
use cluster_records::identity::new_id;
use control_api::clusters::{Backtrack, DescribeBacktrackWindow};
use control_api::hosts::{ResetConfig, SettingKey};
use control_api::storage::{GetRetention, SetRetention};
use control_api::time::{RecoveryTarget, Time};
use control_api::{ErrorCode, word};
use serde::Serialize;
use serde_json::{Value, json};
use units::Lsn;

use crate::model::aspect::Step;
use crate::model::backup_tasks::BacktrackRecord;
use crate::model::db_cluster::DbCluster;
use crate::model::inventory;
use crate::model::tasks::{Status, Task};

/// The latest backtracks of a cluster that are listed.
const BACKTRACKS_MAX: usize = 32;

pub(crate) const ACTIONS: &[Action] = &[
    Action::write("BacktrackDBCluster", backtrack, "DBClusterIdentifier BacktrackTo Force UseEarliestTimeOnPointInTimeUnavailable")
        .differs("It works for both engines, and for one hour even without a `BacktrackWindow`. A binlog is reset with or without `Force`."),
    Action::read("DescribeDBClusterBacktracks", list, "DBClusterIdentifier BacktrackIdentifier Filters MaxRecords Marker")
        .differs("It lists only the latest backtracks that were requested through the API."),
];

#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
enum BacktrackStatus {
    Pending,
    Applying,
    Completed,
    Failed,
}

/// Zero restores the default period, because clones and `borealis backtrack` rely on it.
pub(crate) fn set_window(step: &Step<'_>, seconds: u64) -> Result<()> {
    match seconds {
        0 => step
            .run(ResetConfig {
                key: SettingKey::Retention,
            })
            .map(drop),
        _ => step.run(SetRetention { seconds }).map(drop),
    }
}

/// Records that a new cluster has its master user, which a backtrack to an earlier time would remove.
pub(crate) fn open_window(step: &Step<'_>) -> Result<()> {
    let opened = inventory::update(step.host, &step.cluster.record.resource_id, |cluster| {
        cluster.record.initialized_at = Some(Time::now());
        Ok(())
    });
    opened.map(drop)
}

/// Carries out a recorded backtrack. The idempotency key keeps a second attempt from discarding the commits since the first.
pub(crate) fn apply(step: &Step<'_>, id: &str) -> Result<()> {
    let DbCluster { name, record, .. } = step.cluster;
    step.cluster.require_actual()?;
    let wanted = record
        .backtracks
        .iter()
        .find(|one| one.id == id)
        .context("the backtrack has no record")?;
    step.host.run_once(
        &step.key(),
        Some(name),
        Backtrack {
            to: Some(wanted.target),
        },
    )?;
    let completed = inventory::update(step.host, &record.resource_id, |cluster| {
        cluster
            .record
            .backtracks
            .iter_mut()
            .for_each(|one| one.is_completed |= one.id == id);
        Ok(())
    });
    completed.map(drop)
}

/// The members of a cluster that has a `BacktrackWindow`. The earliest time needs a search at the storage nodes.
///
/// A member that cannot be read is omitted, so that a cluster without a volume or a quorum is still described.
pub(super) fn describe_window(host: &Host, cluster: &DbCluster, with_earliest: bool) -> Value {
    let queued = cluster.record.pending(None).fold(None, |earlier, task| match task {
        Task::SetBacktrackWindow(seconds) => Some(*seconds),
        _ => earlier,
    });
    let seconds = queued.or_else(|| Some(host.run(Some(&cluster.name), GetRetention).ok()?.retention_seconds));
    let earliest = (with_earliest && cluster.record.queue.is_empty()).then(|| earliest(host, cluster).ok());
    json!({"BacktrackWindow": seconds, "EarliestBacktrackTime": earliest.flatten().map(|(time, _)| time)})
}

fn backtrack(call: &Call<'_>) -> Result<Value> {
    let (host, input) = (call.host, call.input);
    let cluster = inventory::find(host, input.required("DBClusterIdentifier")?)?;
    let wanted = Time(
        input
            .time("BacktrackTo")
            .ok_or_else(|| ApiError::invalid("BacktrackTo is required."))?,
    );
    require_ready(&cluster)?;
    let (to, target) = match earliest(host, &cluster)? {
        (earliest, _) if earliest <= wanted => (wanted, RecoveryTarget::Time(wanted)),
        earliest if input.flag("UseEarliestTimeOnPointInTimeUnavailable") == Some(true) => earliest,
        (Time(earliest), _) => refuse!(
            "InvalidParameterValue",
            "BacktrackTo cannot be earlier than {earliest}."
        ),
    };
    host.plan(Some(&cluster.name), Backtrack { to: Some(target) })
        .recode(ErrorCode::InvalidState, "InvalidDBClusterStateFault")?;
    let record = BacktrackRecord {
        id: new_id()?,
        target,
        to,
        requested_at: Time::now(),
        is_completed: false,
    };
    let cluster = inventory::update(host, &cluster.record.resource_id, |cluster| {
        require_ready(cluster)?;
        let backtracks = &mut cluster.record.backtracks;
        backtracks.insert(0, record.clone());
        backtracks.truncate(BACKTRACKS_MAX);
        let mut tasks = vec![Task::Backtrack(record.id.clone())];
        // The backtrack may undo a rotation, which the managed secret does not follow.
        tasks.extend(
            cluster
                .record
                .master_secret
                .is_some()
                .then_some(Task::SetMasterUser { password: None }),
        );
        cluster.enqueue(Status::Backtracking, tasks)
    })?;
    Ok(describe(&cluster, &record))
}

fn require_ready(cluster: &DbCluster) -> Result<()> {
    match cluster
        .record
        .work_on(None)
        .any(|work| matches!(work.status, Status::Creating | Status::Backtracking))
    {
        true => Err(cluster.invalid_state()),
        false => cluster.require_active(),
    }
}

/// The earliest time and its target. The start of the retention period is named by its LSN, because that time expires at once.
fn earliest(host: &Host, cluster: &DbCluster) -> Result<(Time, RecoveryTarget)> {
    let Some(range) = host.run(Some(&cluster.name), DescribeBacktrackWindow)?.range else {
        refuse!(
            "InvalidDBClusterStateFault",
            "Backtrack is not enabled for the {} cluster.",
            cluster.name
        );
    };
    Ok(match cluster.record.initialized_at.filter(|at| range.since < *at) {
        Some(at) => (at, RecoveryTarget::Time(at)),
        None => (range.since, RecoveryTarget::Lsn(range.first_lsn.parse::<Lsn>()?.raw())),
    })
}

fn list(call: &Call<'_>) -> Result<Value> {
    let filters = Filters::of(call.input, &["db-cluster-backtrack-id", "db-cluster-backtrack-status"])?;
    let cluster = inventory::find(call.host, call.input.required("DBClusterIdentifier")?)?;
    let mut backtracks = Vec::from_iter(&cluster.record.backtracks);
    if let Some(id) = call.input.text("BacktrackIdentifier") {
        backtracks.retain(|one| one.id == id);
        if backtracks.is_empty() {
            refuse!("DBClusterBacktrackNotFoundFault", "Backtrack {id} not found.");
        }
    }
    backtracks.retain(|one| {
        filters.admit("db-cluster-backtrack-id", &[&one.id])
            && filters.admit("db-cluster-backtrack-status", &[&word(&status(&cluster, one))])
    });
    let (backtracks, marker) = page(call.input, backtracks, |one| one.id.clone())?;
    let described = Value::from_iter(backtracks.iter().map(|one| describe(&cluster, one)));
    Ok(json!({"DBClusterBacktracks": described, "Marker": marker}))
}

fn status(cluster: &DbCluster, backtrack: &BacktrackRecord) -> BacktrackStatus {
    let mut tasks = cluster.record.queue.iter().flat_map(|work| &work.tasks);
    match tasks.position(|task| matches!(task, Task::Backtrack(id) if *id == backtrack.id)) {
        Some(0) => BacktrackStatus::Applying,
        Some(_) => BacktrackStatus::Pending,
        None if backtrack.is_completed => BacktrackStatus::Completed,
        None => BacktrackStatus::Failed,
    }
}

fn describe(cluster: &DbCluster, backtrack: &BacktrackRecord) -> Value {
    json!({
        "BacktrackIdentifier": backtrack.id,
        "BacktrackRequestCreationTime": backtrack.requested_at,
        "BacktrackTo": backtrack.to,
        "BacktrackedFrom": backtrack.requested_at,
        "DBClusterIdentifier": cluster.name,
        "Status": status(cluster, backtrack),
    })
}
