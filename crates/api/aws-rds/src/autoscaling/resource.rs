//! Finds, lists and changes the clusters that the requests of Application Auto Scaling name.

use std::time::Duration;

use anyhow::Result;
use api_service::listing::page_after;
use api_service::{ApiError, Call, Host, Input, refuse};
use control_api::scaling::{AutoscalingPolicy, SetAutoscaling};
use serde_json::{Value, json};

use crate::model::aspect::extend;
use crate::model::db_cluster::DbCluster;
use crate::model::inventory::{self, Inventory};
use crate::model::names::Kind;
use crate::model::tasks::{Status, Task};

pub(super) const INVALID: &str = "ValidationException";
pub(super) const NOT_FOUND: &str = "ObjectNotFoundException";
const NAMESPACE: &str = "rds";
const DIMENSION: &str = "rds:cluster:ReadReplicaCount";
const RESULTS_MAX: usize = 50;
/// How long an answer waits for its change, which may be queued behind other actions.
const EFFECT_TIMEOUT: Duration = Duration::from_secs(5);

/// An inventory for the cluster with this `ResourceId`, or of the scalable target with this ARN.
pub(crate) fn inventory_of(host: &Host, id: &str) -> Result<Inventory> {
    Inventory::of_cluster(host, id.rsplit([':', '/']).next().unwrap_or(id))
}

/// The cluster with this `ResourceId`.
pub(crate) fn by_id<'a>(host: &Host, inventory: &'a Inventory, id: &str) -> Result<&'a DbCluster> {
    let Some(name) = id.strip_prefix(&Kind::Cluster.resource("")) else {
        refuse!(INVALID, "ResourceId must have the form cluster:NAME.");
    };
    let found = inventory.cluster(host, name);
    Ok(found.map_err(|error| ApiError::new(NOT_FOUND, error.to_string()))?)
}

/// The cluster of the scalable target with this ARN.
pub(crate) fn by_arn<'a>(host: &Host, inventory: &'a Inventory, target_arn: &str) -> Result<&'a DbCluster> {
    let resource = |arn| host.account.resource("application-autoscaling", arn).map(str::to_owned);
    let is_named = |one: &&DbCluster| resource(target_arn) == Some(target_resource(one));
    match inventory.clusters.iter().find(is_named) {
        Some(cluster) if cluster.scaling().readers.is_some() => Ok(cluster),
        _ => refuse!(
            "ResourceNotFoundException",
            "The scalable target {target_arn} does not exist."
        ),
    }
}

pub(super) fn id(cluster: &DbCluster) -> String {
    Kind::Cluster.resource(&cluster.name)
}

pub(super) fn arn(host: &Host, cluster: &DbCluster) -> String {
    host.account.arn("application-autoscaling", &target_resource(cluster))
}

fn target_resource(cluster: &DbCluster) -> String {
    format!("scalable-target/{}", cluster.record.resource_id)
}

/// The autoscaling of a cluster that must be a scalable target.
pub(super) fn registered(cluster: &DbCluster) -> Result<AutoscalingPolicy> {
    match cluster.scaling().readers {
        Some(policy) => Ok(policy),
        None => refuse!(NOT_FOUND, "No scalable target is registered for {}.", id(cluster)),
    }
}

/// Gives the call's cluster the autoscaling that `change` returns. The queue orders concurrent changes, such as those of two policies.
pub(super) fn change(
    call: &Call<'_>,
    change: impl Fn(&mut DbCluster) -> Result<Option<AutoscalingPolicy>>,
) -> Result<DbCluster> {
    check_dimension(call.input)?;
    let id = call.input.required("ResourceId")?;
    let load = || inventory_of(call.host, id);
    let changed = inventory::commit_to(call.host, load, |inventory, _| {
        let mut cluster = by_id(call.host, inventory, id)?.clone();
        let policy = change(&mut cluster)?;
        if policy == cluster.scaling().readers {
            return Ok(cluster);
        }
        if policy.is_some() && matches!(cluster.status(), Status::Deleting | Status::Failed) {
            refuse!(INVALID, "{}", cluster.invalid_state());
        }
        // A cluster that is still being created has no dry run.
        policy.iter().try_for_each(AutoscalingPolicy::check)?;
        if cluster.ready_layout().is_some() {
            call.host.plan(Some(&cluster.name), SetAutoscaling { policy })?;
        }
        cluster.enqueue(Status::Available, vec![Task::SetAutoscaling(policy)])?;
        Ok(cluster)
    })?;
    let requested = changed.scaling().readers;
    let cluster = inventory::wait(call.host, changed, EFFECT_TIMEOUT, |cluster| {
        let mut pending = cluster.record.pending(None);
        cluster.status() == Status::Deleting || !pending.any(|task| matches!(task, Task::SetAutoscaling(_)))
    })?;
    match cluster.failure(None).filter(|_| cluster.scaling().readers != requested) {
        Some(failure) => refuse!("InternalServiceException", "{}", failure.message),
        None => Ok(cluster),
    }
}

/// The clusters that the caller's key and its `ResourceId` or `ResourceIds` admit.
pub(super) fn selected(call: &Call<'_>) -> Result<Vec<DbCluster>> {
    check_dimension(call.input)?;
    let mut ids = call.input.texts("ResourceIds");
    ids.extend(call.input.text("ResourceId"));
    let mut clusters = match ids[..] {
        [id] => inventory_of(call.host, id)?.clusters,
        _ => Inventory::load(call.host)?.clusters,
    };
    clusters.retain(|cluster| {
        let is_named = ids.is_empty() || ids.iter().any(|one| one.eq_ignore_ascii_case(&id(cluster)));
        is_named && call.limits.permits_cluster(&cluster.name)
    });
    Ok(clusters)
}

/// Adds the members that name a scalable target.
pub(super) fn describe(cluster: &DbCluster, mut members: Value) -> Value {
    let names = json!({"ServiceNamespace": NAMESPACE, "ResourceId": id(cluster), "ScalableDimension": DIMENSION});
    extend(&mut members, names);
    members
}

/// One page of a list, in the order of the member `key`.
pub(super) fn page(input: Input<'_>, member: &str, items: Vec<Value>, key: &str) -> Result<Value> {
    let count = input
        .integer_within("MaxResults", 1, RESULTS_MAX)?
        .unwrap_or(RESULTS_MAX);
    match page_after(input.text("NextToken"), count, items, |item| item[key].to_string()) {
        Ok((items, token)) => Ok(json!({member: items, "NextToken": token})),
        Err(_) => refuse!("InvalidNextTokenException", "NextToken is invalid."),
    }
}

pub(super) fn check_dimension(input: Input<'_>) -> Result<()> {
    for (parameter, only) in [("ServiceNamespace", NAMESPACE), ("ScalableDimension", DIMENSION)] {
        if input.text(parameter).is_some_and(|value| value != only) {
            refuse!(INVALID, "{parameter} must be {only} in Borealis.");
        }
    }
    Ok(())
}
