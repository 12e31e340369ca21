//! The actions on DB cluster snapshots.

use anyhow::Result;
use api_service::listing::{Filters, page};
use api_service::{Action, Call, Host, refuse, tagging};
use cluster_records::backup::repository_name;
use cluster_records::identity::new_id;
use cluster_records::records;
use metadata_store::Transaction;
use serde_json::{Value, json};

use super::snapshot_list::{self, Scope, Snapshots};
use super::tables::{DISPOSALS, Origin, Owner, Place, SNAPSHOTS, SnapshotRecord, SnapshotStatus};
use super::{repository, snapshot_steps, wakeup};
use crate::encryption;
use crate::model::aspect::extend;
use crate::model::backup_tasks::StoredUrl;
use crate::model::inventory;
use crate::model::names::{self, Kind};
use crate::model::store::transact;
use crate::model::tag_sets::{self, TAGS, Tags};
use crate::model::tasks::{Status, Task};

const IDENTIFIER: &str = "DBClusterSnapshotIdentifier";

pub(crate) const ACTIONS: &[Action] = &[
    Action::write("CreateDBClusterSnapshot", create, "DBClusterSnapshotIdentifier DBClusterIdentifier Tags")
        .differs("A cluster without a backup first gets one in the default store, with a retention period of one day."),
    Action::read(
        "DescribeDBClusterSnapshots",
        list,
        "DBClusterIdentifier DBClusterSnapshotIdentifier DbClusterResourceId SnapshotType IncludeShared IncludePublic \
         Filters MaxRecords Marker",
    )
    .differs("All snapshots are manual ones. Those of `borealis snapshot create` have the identifier `CLUSTER:NAME`."),
    Action::write("CopyDBClusterSnapshot", copy, "SourceDBClusterSnapshotIdentifier TargetDBClusterSnapshotIdentifier CopyTags Tags KmsKeyId")
        .differs("The copy is written to the default store. There are no other regions."),
    Action::write("DeleteDBClusterSnapshot", delete, IDENTIFIER),
    Action::read("DescribeDBClusterSnapshotAttributes", attributes, IDENTIFIER),
    Action::write("ModifyDBClusterSnapshotAttribute", modify_attribute, "DBClusterSnapshotIdentifier AttributeName ValuesToRemove")
        .differs("`ValuesToAdd` is refused, because there are no other accounts. `borealis snapshot share` creates a link instead."),
];

fn create(call: &Call<'_>) -> Result<Value> {
    let (host, input, id) = (call.host, call.input, new_id()?);
    let (identifier, mut tags) = (names::identifier(input, IDENTIFIER)?, tag_sets::parse(input)?);
    let reference = input.required("DBClusterIdentifier")?;
    let load = || inventory::Inventory::of_cluster(host, reference);
    let cluster = inventory::commit_to(host, load, |inventory, transaction| {
        let mut cluster = inventory.cluster(host, reference)?.clone();
        cluster.require_active()?;
        repository::require_store(host, &cluster)?;
        if tags.is_empty() && cluster.record.copies_tags {
            tags = cluster.tags(None);
        }
        insert(
            host,
            transaction,
            &identifier,
            &SnapshotRecord::creating(&id, Origin::of(host, &cluster)?),
            &tags,
        )?;
        let task = Task::CreateSnapshot {
            identifier: identifier.clone(),
            id: id.clone(),
        };
        cluster.enqueue(Status::BackingUp, vec![task]).map(|()| cluster)
    })?;
    Ok(result(
        host,
        &identifier,
        &SnapshotRecord::creating(&id, Origin::of(host, &cluster)?),
        &tags,
    ))
}

fn copy(call: &Call<'_>) -> Result<Value> {
    let (host, input, id) = (call.host, call.input, new_id()?);
    let (identifier, mut tags) = (
        names::identifier(input, "TargetDBClusterSnapshotIdentifier")?,
        tag_sets::parse(input)?,
    );
    let (source, original, place) =
        snapshot_list::find_available(host, input.required("SourceDBClusterSnapshotIdentifier")?)?;
    if tags.is_empty() && input.flag("CopyTags") == Some(true) {
        tags = tag_sets::get(host, Kind::Snapshot, &source)?;
    }
    let url = format!(
        "{}/{}",
        repository::default_store(host)?,
        repository_name(&identifier, &id)
    );
    let copy_key = encryption::requested_key(call)?;
    let snapshot = SnapshotRecord {
        id,
        status: SnapshotStatus::Copying,
        place: Some(Place {
            url: StoredUrl::of(&host.home, &url),
            ..place.clone()
        }),
        copy_of: Some((source, place)),
        origin: Origin {
            owner: Owner::this(host)?,
            master_key: copy_key.clone().map(|master| master.key).or(original.origin.master_key),
            ..original.origin
        },
        copy_key,
        ..original
    };
    transact(host, |transaction| {
        insert(host, transaction, &identifier, &snapshot, &tags)
    })?;
    wakeup::notify(host);
    Ok(result(host, &identifier, &snapshot, &tags))
}

fn delete(call: &Call<'_>) -> Result<Value> {
    let host = call.host;
    let (identifier, mut snapshot) = snapshot_list::find(host, call.input.required(IDENTIFIER)?)?;
    if matches!(snapshot.status, SnapshotStatus::Creating | SnapshotStatus::Copying) {
        return Err(snapshot_list::invalid_state(&identifier, snapshot.status));
    }
    let (key, tags) = (
        SNAPSHOTS.key(&identifier),
        tag_sets::get(host, Kind::Snapshot, &identifier)?,
    );
    transact(host, |transaction| {
        let revision = match records::get::<SnapshotRecord>(&host.home.store()?, &key)? {
            Some((stored, revision)) if stored.id == snapshot.id => revision,
            None if identifier.contains(':') => 0,
            _ => return Err(Kind::Snapshot.not_found(&identifier)),
        };
        transaction.expect.push((key.clone(), revision));
        transaction
            .delete
            .extend([key.clone(), TAGS.key(&Kind::Snapshot.resource(&identifier))]);
        if let Some(place) = &snapshot.place {
            transaction.put.push((
                DISPOSALS.key(&new_id()?),
                serde_json::to_string(&(place, snapshot.origin.owner))?,
            ));
        }
        Ok(())
    })?;
    wakeup::notify(host);
    snapshot_steps::announce(
        host,
        &snapshot.origin.cluster,
        &identifier,
        "snapshot-deleted",
        "Manual cluster snapshot deleted",
    )?;
    snapshot.status = SnapshotStatus::Deleted;
    Ok(result(host, &identifier, &snapshot, &tags))
}

fn list(call: &Call<'_>) -> Result<Value> {
    let (host, input) = (call.host, call.input);
    let filters = Filters::of(
        input,
        &[
            "db-cluster-id",
            "db-cluster-resource-id",
            "db-cluster-snapshot-id",
            "engine",
            "snapshot-type",
        ],
    )?;
    let wants_manual = match input.text("SnapshotType") {
        None | Some("manual") => filters.admit("snapshot-type", &["manual"]),
        Some("automated" | "awsbackup" | "public" | "shared") => false,
        Some(other) => refuse!("InvalidParameterValue", "Invalid snapshot type: {other}"),
    };
    let cluster = input
        .text("DBClusterIdentifier")
        .map(|reference| Kind::Cluster.name_in(host, reference));
    let mut snapshots = match input.text(IDENTIFIER) {
        Some(reference) => Snapshots::from([snapshot_list::find(host, reference)?]),
        None => snapshot_list::load(host, cluster.map_or(Scope::All, Scope::Cluster))?,
    };
    snapshots.retain(|identifier, SnapshotRecord { origin, .. }| {
        wants_manual
            && call.limits.permits_cluster(&origin.cluster)
            && cluster.is_none_or(|name| name.eq_ignore_ascii_case(&origin.cluster))
            && input
                .text("DbClusterResourceId")
                .is_none_or(|id| id == origin.resource_id)
            && filters.admit(
                "db-cluster-id",
                &[&origin.cluster, &Kind::Cluster.arn(host, &origin.cluster)],
            )
            && filters.admit("db-cluster-resource-id", &[&origin.resource_id])
            && filters.admit(
                "db-cluster-snapshot-id",
                &[identifier, &Kind::Snapshot.arn(host, identifier)],
            )
            && filters.admit("engine", &[names::engine_name(origin.engine)])
    });
    let (snapshots, marker) = page(input, Vec::from_iter(snapshots), |(identifier, _)| identifier.clone())?;
    let mut tags = TAGS.list(host)?;
    let described = snapshots.iter().map(|(identifier, snapshot)| {
        describe(
            host,
            identifier,
            snapshot,
            &tags.remove(&Kind::Snapshot.resource(identifier)).unwrap_or_default(),
        )
    });
    Ok(json!({"DBClusterSnapshots": Value::from_iter(described), "Marker": marker}))
}

fn attributes(call: &Call<'_>) -> Result<Value> {
    let (identifier, _) = snapshot_list::find(call.host, call.input.required(IDENTIFIER)?)?;
    Ok(json!({"DBClusterSnapshotAttributesResult": {
        IDENTIFIER: identifier,
        "DBClusterSnapshotAttributes": [{"AttributeName": "restore", "AttributeValues": []}],
    }}))
}

/// No snapshot is shared with an account, so any account is removed already.
fn modify_attribute(call: &Call<'_>) -> Result<Value> {
    match call.input.required("AttributeName")? {
        "restore" => attributes(call),
        other => refuse!("InvalidParameterValue", "Invalid cluster snapshot attribute {other}"),
    }
}

fn insert(
    host: &Host,
    transaction: &mut Transaction,
    identifier: &str,
    snapshot: &SnapshotRecord,
    tags: &Tags,
) -> Result<()> {
    snapshot_list::require_room(host, identifier)?;
    transaction.expect.push((SNAPSHOTS.key(identifier), 0));
    transaction.put.extend([
        (SNAPSHOTS.key(identifier), serde_json::to_string(snapshot)?),
        (
            TAGS.key(&Kind::Snapshot.resource(identifier)),
            serde_json::to_string(tags)?,
        ),
    ]);
    Ok(())
}

fn result(host: &Host, identifier: &str, snapshot: &SnapshotRecord, tags: &Tags) -> Value {
    json!({"DBClusterSnapshot": describe(host, identifier, snapshot, tags)})
}

fn describe(host: &Host, identifier: &str, snapshot: &SnapshotRecord, tags: &Tags) -> Value {
    let mut description = json!({
        IDENTIFIER: identifier,
        "DBClusterSnapshotArn": Kind::Snapshot.arn(host, identifier),
        "PercentProgress": if snapshot.status == SnapshotStatus::Available { 100 } else { 0 },
        "SnapshotCreateTime": snapshot.at,
        "SnapshotType": "manual",
        "SourceDBClusterSnapshotArn": snapshot.copy_of.as_ref().map(|(source, _)| Kind::Snapshot.arn(host, source)),
        "Status": snapshot.status,
        "TagList": tagging::list(tags),
    });
    extend(&mut description, snapshot.origin.describe(host, snapshot.bytes));
    description
}
