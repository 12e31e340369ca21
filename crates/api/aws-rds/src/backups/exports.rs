//! Export tasks, which write the tables of a snapshot as Parquet files.

use anyhow::Result;
use api_service::listing::{Filters, page};
use api_service::{Action, ApiError, Call, Host, Input, refuse};
use cluster_records::engine_name::{EngineFacts, Feature};
use cluster_records::identity::new_id;
use control_api::backups::{ExportFormat, ExportSnapshot, StoreOptions};
use control_api::clusters::{JobState, ListJobs, RemoveCluster, StopCluster};
use control_api::time::Time;
use control_api::{require, word};
use object_store::Location;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::tables::Place;
use super::{repository, snapshot_list, snapshot_steps, wakeup};
use crate::model::backup_tasks::StoredUrl;
use crate::model::inventory::Inventory;
use crate::model::names::{self, Kind};
use crate::model::store::Table;

/// The export tasks that are listed. A new one replaces the oldest that has ended.
const EXPORTS_MAX: usize = 100;
/// The size of one task's record, most of which is `ExportOnly`.
const RECORD_BYTES_MAX: usize = 16 << 10;
/// An export that is interrupted this often fails, because it may itself be the cause.
const ATTEMPTS_MAX: u32 = 3;
const IDENTIFIER: &str = "ExportTaskIdentifier";

pub(super) const EXPORTS: Table<Export> = Table::new("api/rds/exports/");

pub(crate) const ACTIONS: &[Action] = &[
    Action::write("StartExportTask", start, "ExportTaskIdentifier SourceArn S3BucketName S3Prefix KmsKeyId ExportOnly").differs(
        "The source must be a PostgreSQL snapshot, and the files have the layout of `borealis snapshot export`. `IamRoleArn` must be \
         empty, because the default store's server and credentials are used. If that store is a folder, the files are written below it.",
    ),
    Action::write("CancelExportTask", cancel, IDENTIFIER),
    Action::read("DescribeExportTasks", list, "ExportTaskIdentifier SourceArn SourceType Filters MaxRecords Marker"),
];

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Export {
    cluster: String,
    snapshot: String,
    snapshot_at: Time,
    pub(super) source: Place,
    bucket: String,
    prefix: Option<String>,
    kms_key: Option<String>,
    only: Vec<String>,
    url: StoredUrl,
    temporary_cluster: String,
    pub(super) status: ExportStatus,
    attempts_count: u32,
    pub(super) started_at: Time,
    pub(super) ended_at: Option<Time>,
    bytes: u64,
    failure: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(super) enum ExportStatus {
    Starting,
    InProgress,
    Canceling,
    Canceled,
    Complete,
    Failed,
}

/// Carries out an export that has not ended. After an interruption it begins again.
pub(super) fn run(host: &Host, identifier: &str, export: &Export) -> Result<()> {
    require!(
        !is_restoring(host, export)?,
        Busy,
        "an earlier attempt is still restoring the snapshot"
    );
    let export = update(host, identifier, |export| {
        export.attempts_count += 1;
        if export.status == ExportStatus::Starting {
            export.status = ExportStatus::InProgress;
        }
        Ok(())
    })?;
    remove_cluster(host, &export)?;
    let outcome = write_files(host, &export).map_err(|error| control_api::Error::from(error).message);
    // A cancellation can keep the operation from removing its cluster.
    remove_cluster(host, &export)?;
    let ended = update(host, identifier, |stored| {
        require!(
            stored.attempts_count == export.attempts_count && stored.ended_at.is_none(),
            Busy,
            "another host has taken the export over"
        );
        match &outcome {
            _ if stored.status == ExportStatus::Canceling => stored.status = ExportStatus::Canceled,
            Ok(bytes) => (stored.status, stored.bytes) = (ExportStatus::Complete, *bytes),
            Err(message) => (stored.status, stored.failure) = (ExportStatus::Failed, Some(message.clone())),
        }
        stored.ended_at = Some(Time::now());
        Ok(())
    })?;
    let status = word(&ended.status).to_lowercase();
    let (kind, message) = (
        format!("snapshot-export-{status}"),
        format!("Export task {identifier} has ended: {status}"),
    );
    snapshot_steps::announce(host, &ended.cluster, &ended.snapshot, &kind, &message)
}

/// Makes a running export fail, by stopping the cluster from which it reads.
pub(super) fn interrupt(host: &Host, export: &Export) -> Result<()> {
    let has_cluster = Inventory::of_cluster(host, &export.temporary_cluster)?
        .clusters
        .iter()
        .any(|one| one.name == export.temporary_cluster && one.serves());
    if has_cluster && !is_restoring(host, export)? {
        stop_cluster(host, export)?;
    }
    Ok(())
}

fn is_restoring(host: &Host, export: &Export) -> Result<bool> {
    Ok(host
        .run(None, ListJobs)?
        .iter()
        .any(|job| job.cluster == export.temporary_cluster && job.state == JobState::Running))
}

fn remove_cluster(host: &Host, export: &Export) -> Result<()> {
    if stop_cluster(host, export)? {
        host.run(
            None,
            RemoveCluster {
                name: export.temporary_cluster.clone(),
            },
        )?;
    }
    Ok(())
}

/// Returns whether the temporary cluster exists.
fn stop_cluster(host: &Host, export: &Export) -> Result<bool> {
    let name = export.temporary_cluster.clone();
    let exists = Inventory::of_cluster(host, &name)?
        .clusters
        .iter()
        .any(|cluster| cluster.name == name);
    if exists {
        host.run(None, StopCluster { name })?;
    }
    Ok(exists)
}

/// Returns the size of the files.
fn write_files(host: &Host, export: &Export) -> Result<u64> {
    require!(
        export.status == ExportStatus::InProgress,
        Cancelled,
        "the export was canceled"
    );
    require!(
        export.attempts_count <= ATTEMPTS_MAX,
        Cancelled,
        "the export was interrupted {ATTEMPTS_MAX} times"
    );
    let request = ExportSnapshot {
        name: export.source.name.clone(),
        from: Some(export.source.url.absolute(&host.home)),
        url: export.url.absolute(&host.home),
        store: StoreOptions {
            sse_kms_key: export.kms_key.clone(),
            ..StoreOptions::stored()
        },
        format: ExportFormat::Parquet,
        databases: Vec::new(),
        tables: Vec::new(),
        only: export.only.clone(),
        temporary_cluster: Some(export.temporary_cluster.clone()),
    };
    Ok(host.run(None, request)?.tables.iter().map(|table| table.bytes).sum())
}

fn start(call: &Call<'_>) -> Result<Value> {
    let (host, identifier) = (call.host, names::identifier(call.input, IDENTIFIER)?);
    let export = validate(host, call.input, &identifier)?;
    if RECORD_BYTES_MAX < serde_json::to_vec(&export)?.len() || export.only.iter().any(String::is_empty) {
        refuse!(
            "InvalidExportOnly",
            "ExportOnly has an empty item, or the parameters exceed {RECORD_BYTES_MAX} bytes."
        );
    }
    let exports = EXPORTS.list(host)?;
    if EXPORTS_MAX <= exports.len() && !exports.contains_key(&identifier) {
        match exports
            .iter()
            .filter_map(|(identifier, export)| Some((export.ended_at?, identifier)))
            .min()
        {
            Some((_, oldest)) => EXPORTS.delete(host, oldest)?,
            None => refuse!("LimitExceeded", "{EXPORTS_MAX} export tasks are waiting already."),
        }
    }
    EXPORTS.update(host, &identifier, |stored| match stored.replace(export.clone()) {
        Some(_) => refuse!(
            "ExportTaskAlreadyExists",
            "Cannot start export task because a task with the identifier {identifier} already exists."
        ),
        None => Ok(()),
    })?;
    wakeup::notify(host);
    Ok(describe(host, &identifier, &export))
}

fn validate(host: &Host, input: Input<'_>, identifier: &str) -> Result<Export> {
    let (Kind::Snapshot, source) = names::parse_arn(host, input.required("SourceArn")?)? else {
        refuse!(
            "InvalidParameterValue",
            "SourceArn must name a DB cluster snapshot. Create one first."
        );
    };
    let (snapshot, record) = snapshot_list::find(host, source)?;
    record.origin.engine.require(Feature::SnapshotExport)?;
    let Some(source) = record.available_place().cloned() else {
        refuse!("InvalidExportSourceState", "The snapshot {snapshot} is not available.");
    };
    let optional = |name| input.text(name).filter(|text| !text.is_empty()).map(str::to_owned);
    let (bucket, prefix, kms_key) = (
        input.required("S3BucketName")?.to_owned(),
        optional("S3Prefix"),
        optional("KmsKeyId"),
    );
    let url = destination(
        &repository::default_store(host)?,
        &bucket,
        prefix.as_deref(),
        identifier,
    )?;
    if kms_key.is_some() && is_folder(&url) {
        refuse!(
            "KMSKeyNotAccessibleFault",
            "KmsKeyId must be empty, because the default store is a folder, which cannot encrypt."
        );
    }
    Ok(Export {
        cluster: record.origin.cluster,
        snapshot,
        snapshot_at: record.at,
        source,
        bucket,
        prefix,
        kms_key,
        only: input.texts("ExportOnly").into_iter().map(str::to_owned).collect(),
        url: StoredUrl::of(&host.home, &url),
        temporary_cluster: format!("export-{}", new_id()?),
        status: ExportStatus::Starting,
        attempts_count: 0,
        started_at: Time::now(),
        ended_at: None,
        bytes: 0,
        failure: None,
    })
}

/// The URL of an export's files. The rules for a bucket's URL also keep a path inside the folder `exports`.
fn destination(default_store: &str, bucket: &str, prefix: Option<&str>, identifier: &str) -> Result<String> {
    let prefix = prefix.map_or(String::new(), |prefix| format!("{}/", prefix.trim_end_matches('/')));
    let path = format!("{bucket}/{prefix}{identifier}");
    match format!("s3://{path}").parse::<Location>() {
        Err(why) => refuse!("InvalidS3BucketFault", "The destination is invalid: {why}."),
        Ok(_) if is_folder(default_store) => Ok(format!("{default_store}/exports/{path}")),
        Ok(location) => Ok(location.to_string()),
    }
}

fn is_folder(url: &str) -> bool {
    matches!(url.parse(), Ok(Location::Folder(_)))
}

fn cancel(call: &Call<'_>) -> Result<Value> {
    let identifier = call.input.required(IDENTIFIER)?.to_ascii_lowercase();
    let export = update(call.host, &identifier, |export| {
        if export.ended_at.is_some() {
            refuse!(
                "InvalidExportTaskStateFault",
                "The export task {identifier} has ended already."
            );
        }
        export.status = ExportStatus::Canceling;
        Ok(())
    })?;
    wakeup::notify(call.host);
    Ok(describe(call.host, &identifier, &export))
}

fn list(call: &Call<'_>) -> Result<Value> {
    let (host, input) = (call.host, call.input);
    let filters = Filters::of(input, &["export-task-identifier", "s3-bucket", "source-arn", "status"])?;
    let mut exports = Vec::from_iter(EXPORTS.list(host)?);
    if let Some(wanted) = input.text(IDENTIFIER) {
        exports.retain(|(identifier, _)| identifier.eq_ignore_ascii_case(wanted));
        if exports.is_empty() {
            return Err(not_found(wanted));
        }
    }
    exports.retain(|(identifier, export)| {
        let (source, status) = (Kind::Snapshot.arn(host, &export.snapshot), word(&export.status));
        input.text("SourceArn").is_none_or(|wanted| wanted == source)
            && input.text("SourceType").is_none_or(|wanted| wanted == "SNAPSHOT")
            && filters.admit("export-task-identifier", &[identifier])
            && filters.admit("s3-bucket", &[&export.bucket])
            && filters.admit("source-arn", &[&source])
            && filters.admit("status", &[&status, &status.to_lowercase()])
    });
    let (exports, marker) = page(input, exports, |(identifier, _)| identifier.clone())?;
    let described = Value::from_iter(
        exports
            .iter()
            .map(|(identifier, export)| describe(host, identifier, export)),
    );
    Ok(json!({"ExportTasks": described, "Marker": marker}))
}

fn update(host: &Host, identifier: &str, change: impl Fn(&mut Export) -> Result<()>) -> Result<Export> {
    EXPORTS.update(host, identifier, |stored| {
        let export = stored.as_mut().ok_or_else(|| not_found(identifier))?;
        change(export).map(|()| export.clone())
    })
}

fn not_found(identifier: &str) -> anyhow::Error {
    ApiError::new(
        "ExportTaskNotFound",
        format!("The export task {identifier} does not exist."),
    )
    .into()
}

fn describe(host: &Host, identifier: &str, export: &Export) -> Value {
    let url = export.url.absolute(&host.home);
    let warning = format!("The default store is a folder, so the files are written to {url}.");
    json!({
        IDENTIFIER: identifier,
        "ExportOnly": export.only,
        "FailureCause": export.failure,
        "KmsKeyId": export.kms_key,
        "PercentProgress": if export.status == ExportStatus::Complete { 100 } else { 0 },
        "S3Bucket": export.bucket,
        "S3Prefix": export.prefix,
        "SnapshotTime": export.snapshot_at,
        "SourceArn": Kind::Snapshot.arn(host, &export.snapshot),
        "SourceType": "SNAPSHOT",
        "Status": export.status,
        "TaskEndTime": export.ended_at,
        "TaskStartTime": export.started_at,
        "TotalExtractedDataInGB": export.bytes.div_ceil(1 << 30),
        "WarningMessage": is_folder(&url).then_some(warning),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_destination_never_leaves_the_folder_of_exports() -> Result<()> {
        assert_eq!(
            destination("s3://backups/all", "lake", Some("a/b/"), "x")?,
            "s3://lake/a/b/x"
        );
        assert_eq!(
            destination("file:///mnt", "lake", None, "x")?,
            "file:///mnt/exports/lake/x"
        );
        for (bucket, prefix) in [
            ("..", None),
            ("a/../..", None),
            ("a", Some("../..")),
            ("a", Some("/etc")),
        ] {
            assert!(destination("file:///mnt", bucket, prefix, "x").is_err(), "{bucket}");
        }
        Ok(())
    }
}
