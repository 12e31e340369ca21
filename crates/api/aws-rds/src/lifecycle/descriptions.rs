//! The shapes `DBCluster` and `DBInstance`.

use std::collections::BTreeSet;

use anyhow::Result;
use api_service::{Host, tagging};
use cluster_records::hosts::Hosts;
use serde_json::{Value, json};

use crate::lifecycle::aspects;
use crate::lifecycle::options::{INSIGHTS_RETENTION_DAYS, IO_OPTIMIZED_STORAGE, STANDARD_STORAGE};
use crate::master_user;
use crate::model::aspect::extend;
use crate::model::db_cluster::DbCluster;
use crate::model::names::{self, Kind};
use crate::model::records::InstanceRecord;
use crate::model::tasks::{Status, Task};
use crate::model::{health, zones};

pub(crate) fn clusters(host: &Host, clusters: &[&DbCluster]) -> Result<Vec<Value>> {
    let (hosts, statuses) = (
        Hosts::load(&host.home)?,
        health::of_each(clusters, |cluster| health::of_cluster(cluster)),
    );
    let describe = |(cluster, status)| (cluster, cluster_members(host, hosts.as_ref(), cluster, status));
    let mut described = Vec::from_iter(clusters.iter().copied().zip(statuses).map(describe));
    aspects::ALL
        .iter()
        .try_for_each(|aspect| aspect.describe_clusters(host, &mut described))?;
    Ok(described.into_iter().map(|(_, description)| description).collect())
}

pub(crate) fn instances(host: &Host, instances: &[(&DbCluster, &InstanceRecord)]) -> Result<Vec<Value>> {
    let hosts = Hosts::load(&host.home)?;
    let statuses = health::of_each(instances, |(cluster, instance)| health::of_instance(cluster, instance));
    let describe = |((cluster, instance), status)| {
        (
            cluster,
            instance,
            instance_members(host, hosts.as_ref(), cluster, instance, status),
        )
    };
    let mut described = Vec::from_iter(instances.iter().copied().zip(statuses).map(describe));
    aspects::ALL
        .iter()
        .try_for_each(|aspect| aspect.describe_instances(host, &mut described))?;
    Ok(described.into_iter().map(|(.., description)| description).collect())
}

/// The result of an action on a cluster.
pub(crate) fn cluster_result(host: &Host, cluster: &DbCluster) -> Result<Value> {
    Ok(json!({"DBCluster": clusters(host, &[cluster])?.pop()}))
}

/// The result of an action on an instance.
pub(crate) fn instance_result(host: &Host, cluster: &DbCluster, resource_id: &str) -> Result<Value> {
    let found = cluster.record.instance(resource_id).map(|instance| (cluster, instance));
    Ok(json!({"DBInstance": instances(host, found.as_slice())?.pop()}))
}

fn cluster_members(host: &Host, hosts: Option<&Hosts>, cluster: &DbCluster, status: Status) -> Value {
    let record = &cluster.record;
    let member = |(index, instance): (usize, &InstanceRecord)| {
        json!({
            "DBInstanceIdentifier": instance.identifier,
            "IsClusterWriter": !cluster.is_secondary()
                && cluster.entry(instance).map_or(record.is_dormant && index == 0, |entry| !entry.reader || cluster.has_several_writers()),
            "PromotionTier": cluster.tier(instance),
        })
    };
    let entries = record.instances.iter().filter_map(|instance| cluster.entry(instance));
    let instance_zones = BTreeSet::from_iter(entries.map(|entry| zones::of_instance(host, hosts, entry)));
    let mut description = json!({
        "DBClusterArn": Kind::Cluster.arn(host, &cluster.name),
        "DbClusterResourceId": record.resource_id,
        "Status": status,
        "ClusterCreateTime": record.created_at,
        "EngineMode": if cluster.has_several_writers() { "multimaster" } else { "provisioned" },
        "DatabaseName": record.database_name,
        "AvailabilityZones": zones::all(host),
        "MultiAZ": 1 < instance_zones.len(),
        "DBClusterMembers": Vec::from_iter(record.instances.iter().enumerate().map(member)),
        "DeletionProtection": cluster.is_protected(),
        "HttpEndpointEnabled": record.has_http_endpoint,
        // Aurora omits the standard type.
        "StorageType": record.is_io_optimized.then_some(IO_OPTIMIZED_STORAGE),
        "ReadReplicaIdentifiers": [],
        "CrossAccountClone": false,
    });
    extend(&mut description, shared_members(cluster, None));
    description
}

fn instance_members(
    host: &Host,
    hosts: Option<&Hosts>,
    cluster: &DbCluster,
    instance: &InstanceRecord,
    status: Status,
) -> Value {
    let new_identifier = cluster
        .record
        .pending(Some(instance))
        .fold(None, |earlier, task| match task {
            Task::RenameInstance(identifier) => Some(identifier),
            _ => earlier,
        });
    let mut description = json!({
        "DBInstanceIdentifier": instance.identifier,
        "DBInstanceArn": Kind::Instance.arn(host, &instance.identifier),
        "DbiResourceId": instance.resource_id,
        "DBInstanceStatus": status,
        "InstanceCreateTime": instance.created_at,
        "DBName": cluster.record.database_name,
        "AvailabilityZone": cluster.entry(instance).map(|entry| zones::of_instance(host, hosts, entry)),
        "MultiAZ": false,
        "PromotionTier": cluster.tier(instance),
        "DeletionProtection": false,
        "StorageType": if cluster.record.is_io_optimized { IO_OPTIMIZED_STORAGE } else { STANDARD_STORAGE },
        "PendingModifiedValues": {"DBInstanceIdentifier": new_identifier},
        "ReadReplicaDBInstanceIdentifiers": [],
    });
    extend(&mut description, shared_members(cluster, Some(instance)));
    description
}

fn shared_members(cluster: &DbCluster, instance: Option<&InstanceRecord>) -> Value {
    let has_insights = cluster.record.has_insights || instance.is_some_and(|instance| instance.has_insights);
    let failure = cluster.failure(instance).map(|failure| {
        json!([{"StatusType": "latest action", "Normal": false, "Status": "error", "Message": failure.message}])
    });
    json!({
        "DBClusterIdentifier": cluster.name,
        "Engine": names::engine_name(cluster.record.engine),
        "MasterUsername": master_user::name(&cluster.record),
        "TagList": tagging::list(&cluster.tags(instance)),
        "StatusInfos": failure,
        // Aurora reports this constant, because the volume grows by itself.
        "AllocatedStorage": 1,
        "AssociatedRoles": [],
        "DomainMemberships": [],
        "DatabaseInsightsMode": "standard",
        "PerformanceInsightsEnabled": has_insights,
        "PerformanceInsightsRetentionPeriod": has_insights.then_some(INSIGHTS_RETENTION_DAYS),
    })
}
