//! The actions on the one target group of a DB proxy, and on the cluster in it.

use anyhow::Result;
use api_service::{Action, Call, Host, Input, listing, refuse};
use control_api::time::Time;
use serde_json::{Value, json};

use crate::model::db_cluster::DbCluster;
use crate::model::health;
use crate::model::inventory::{self, Inventory};
use crate::model::names::Kind;
use crate::model::tasks::Status;
use crate::networking::addresses::Addresses;
use crate::proxies::endpoints::SESSIONS_STAY;
use crate::proxies::enforcement;
use crate::proxies::records::{self, DEFAULT, Proxy};
use crate::proxies::settings::{self, INVALID};

const LISTING: &str = "DBProxyName TargetGroupName MaxRecords Marker";
const REGISTRATION: &str = "DBProxyName TargetGroupName DBClusterIdentifiers";

pub(crate) const ACTIONS: &[Action] = &[
    Action::read("DescribeDBProxyTargetGroups", describe_groups, LISTING),
    Action::write(
        "ModifyDBProxyTargetGroup",
        modify_group,
        "DBProxyName TargetGroupName ConnectionPoolConfig",
    )
    .differs("It accepts only [values that are true of the target's pool](../aws/clusters.md#rds-proxy)."),
    Action::write("RegisterDBProxyTargets", register, REGISTRATION)
        .differs("The cluster must have the proxy's security groups and `ConnectionBorrowTimeout`."),
    Action::write("DeregisterDBProxyTargets", deregister, REGISTRATION).differs(SESSIONS_STAY),
    Action::read("DescribeDBProxyTargets", describe, LISTING),
];

fn describe_groups(call: &Call<'_>) -> Result<Value> {
    let proxy = records::find(call)?;
    check_group_name(call.input)?;
    let group = group_description(call.host, &records::inventory(call.host, [&proxy])?, &proxy)?;
    let (groups, marker) = listing::page(call.input, vec![group], |_| DEFAULT.to_owned())?;
    Ok(json!({"TargetGroups": groups, "Marker": marker}))
}

fn modify_group(call: &Call<'_>) -> Result<Value> {
    change(call, |proxy, inventory| {
        if let Some(config) = call.input.structure("ConnectionPoolConfig") {
            settings::configure_pool(config, proxy, proxy.cluster(inventory))?;
        }
        Ok(json!({"DBProxyTargetGroup": group_description(call.host, inventory, proxy)?}))
    })
}

fn register(call: &Call<'_>) -> Result<Value> {
    let cluster = change(call, |proxy, inventory| {
        let cluster = inventory::find(call.host, cluster_identifier(call.input)?)?;
        if let Some(DbCluster { name, .. }) = proxy.cluster(inventory) {
            refuse!(
                "DBProxyTargetAlreadyRegisteredFault",
                "The DB proxy already has the target {name}."
            );
        }
        cluster.require_active()?;
        settings::check_target(call.host, proxy, &cluster)?;
        proxy.target = Some(cluster.record.resource_id.clone());
        Ok(cluster)
    })?;
    Ok(json!({"DBProxyTargets": targets(call.host, &cluster)?}))
}

fn deregister(call: &Call<'_>) -> Result<Value> {
    change(call, |proxy, inventory| {
        let name = cluster_identifier(call.input)?;
        match inventory.cluster(call.host, name) {
            Ok(cluster) if proxy.target.as_ref() == Some(&cluster.record.resource_id) => proxy.target = None,
            _ => refuse!("DBProxyTargetNotFoundFault", "{name} is not a target of the DB proxy."),
        }
        Ok(json!({}))
    })
}

fn describe(call: &Call<'_>) -> Result<Value> {
    let proxy = records::find(call)?;
    let inventory = records::inventory(call.host, [&proxy])?;
    check_group_name(call.input)?;
    let all = proxy
        .cluster(&inventory)
        .map_or(Ok(Vec::new()), |cluster| targets(call.host, cluster))?;
    let (page, marker) = listing::page(call.input, all, |target| target["TargetArn"].to_string())?;
    Ok(json!({"Targets": page, "Marker": marker}))
}

fn change<R>(call: &Call<'_>, change: impl Fn(&mut Proxy, &Inventory) -> Result<R>) -> Result<R> {
    enforcement::update(call.host, |proxies| {
        let index = records::position(call, proxies)?;
        check_group_name(call.input)?;
        proxies[index].updated_at = Some(Time::now());
        let inventory = records::inventory(call.host, [&proxies[index]])?;
        change(&mut proxies[index], &inventory)
    })
}

fn check_group_name(input: Input<'_>) -> Result<()> {
    match input.text("TargetGroupName") {
        None | Some(DEFAULT) => Ok(()),
        Some(name) => Err(Kind::TargetGroup.not_found(name)),
    }
}

fn cluster_identifier(input: Input<'_>) -> Result<&str> {
    match input.texts("DBClusterIdentifiers")[..] {
        [identifier] => Ok(identifier),
        _ => refuse!(INVALID, "DBClusterIdentifiers must name exactly one cluster."),
    }
}

fn group_description(host: &Host, inventory: &Inventory, proxy: &Proxy) -> Result<Value> {
    Ok(json!({
        "DBProxyName": proxy.name,
        "TargetGroupName": DEFAULT,
        "TargetGroupArn": Kind::TargetGroup.arn(host, &proxy.id),
        "IsDefault": true,
        "Status": "available",
        "ConnectionPoolConfig": settings::describe_pool(proxy, proxy.cluster(inventory))?,
        "CreatedDate": proxy.default_endpoint.created_at,
        "UpdatedDate": proxy.updated_at,
    }))
}

/// The cluster and its instances. Terraform expects the cluster first.
fn targets(host: &Host, cluster: &DbCluster) -> Result<Vec<Value>> {
    let (addresses, instances) = (Addresses::load(host)?, &cluster.record.instances);
    let mut targets = vec![json!({
        "Type": "TRACKED_CLUSTER",
        "TargetArn": Kind::Cluster.arn(host, &cluster.name),
        "RdsResourceId": cluster.name,
        "Endpoint": addresses.of_writer(cluster),
        "Port": addresses.port(cluster),
    })];
    let statuses = health::of_each(instances, |instance| {
        cluster.entry(instance).map_or_else(
            || cluster.instance_status(instance),
            |entry| health::probe(cluster, entry),
        )
    });
    for (instance, status) in instances.iter().zip(statuses) {
        let entry = cluster.entry(instance);
        let existing = cluster.actual.as_ref().zip(entry);
        let endpoint = existing
            .and_then(|(actual, entry)| addresses.of_instance(actual, entry))
            .unwrap_or_default();
        targets.push(json!({
            "Type": "RDS_INSTANCE",
            "TargetArn": Kind::Instance.arn(host, &instance.identifier),
            "RdsResourceId": instance.identifier,
            "TrackedClusterId": cluster.name,
            "Endpoint": endpoint["Address"],
            "Port": endpoint["Port"],
            "Role": entry.map_or("UNKNOWN", |entry| if entry.reader && !cluster.has_several_writers() { "READ_ONLY" } else { "READ_WRITE" }),
            "TargetHealth": target_health(status),
        }));
    }
    Ok(targets)
}

fn target_health(status: Status) -> Value {
    match status {
        Status::Available | Status::StorageFull => json!({"State": "AVAILABLE"}),
        Status::Creating => json!({"State": "REGISTERING"}),
        _ => {
            json!({"State": "UNAVAILABLE", "Reason": "UNREACHABLE", "Description": format!("Its status is {status}.")})
        }
    }
}
