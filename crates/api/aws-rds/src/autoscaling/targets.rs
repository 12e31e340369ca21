//! The actions on scalable targets and their tags.

use anyhow::Result;
use api_service::{Action, ApiError, Call, Host, Input, refuse};
use control_api::scaling::{AutoscalingPolicy, READERS_MAX};
use control_api::time::Time;
use serde_json::{Value, json};

use crate::autoscaling::resource::{self, INVALID, NOT_FOUND};
use crate::model::db_cluster::DbCluster;
use crate::model::inventory;
use crate::model::scalable_target::TargetRecord;
use crate::model::tag_sets::{TagChange, Tags};

pub(super) const ACTIONS: &[Action] = &[
    Action::write(
        "RegisterScalableTarget",
        register,
        "ServiceNamespace ResourceId ScalableDimension MinCapacity MaxCapacity RoleARN SuspendedState Tags",
    )
    .differs("The only dimension is `rds:cluster:ReadReplicaCount`, and the only role is the service-linked one."),
    Action::write(
        "DeregisterScalableTarget",
        deregister,
        "ServiceNamespace ResourceId ScalableDimension",
    ),
    Action::read(
        "DescribeScalableTargets",
        describe,
        "ServiceNamespace ResourceIds ScalableDimension MaxResults NextToken",
    ),
    Action::write("TagResource", change_tags, "ResourceARN Tags"),
    Action::write("UntagResource", change_tags, "ResourceARN TagKeys"),
    Action::read("ListTagsForResource", list_tags, "ResourceARN"),
];

const ROLE: &str =
    "aws-service-role/rds.application-autoscaling.amazonaws.com/AWSServiceRoleForApplicationAutoScaling_RDSCluster";

fn register(call: &Call<'_>) -> Result<Value> {
    if call.input.text("RoleARN").is_some_and(|arn| arn != role_arn(call.host)) {
        refuse!(INVALID, "Borealis has no IAM roles. Omit RoleARN.");
    }
    let changed = resource::change(call, |cluster| configure(call.input, cluster).map(Some));
    // This action has no error code for a cluster that does not exist.
    let cluster = changed.map_err(|error| match error.downcast_ref::<ApiError>() {
        Some(refusal) if refusal.code == NOT_FOUND => ApiError::new(INVALID, &refusal.message).into(),
        _ => error,
    })?;
    Ok(json!({"ScalableTargetARN": resource::arn(call.host, &cluster)}))
}

/// Absent parameters keep the values of a target that is already registered.
fn configure(input: Input<'_>, cluster: &mut DbCluster) -> Result<AutoscalingPolicy> {
    cluster.require_single_writer("has no readers")?;
    let (present, record) = (cluster.scaling().readers, &mut cluster.record.scalable_target);
    if present.is_none() {
        if !input.has("MinCapacity") || !input.has("MaxCapacity") {
            refuse!(INVALID, "A new scalable target needs both MinCapacity and MaxCapacity.");
        }
        *record = TargetRecord {
            created_at: Some(Time::now()),
            ..TargetRecord::default()
        };
    }
    record.tags = tag_change(input)?.applied_to(record.tags.clone())?;
    let mut policy = present.unwrap_or_default();
    for (parameter, bound) in [
        ("MinCapacity", &mut policy.min_readers),
        ("MaxCapacity", &mut policy.max_readers),
    ] {
        *bound = input.integer_within(parameter, 0, READERS_MAX)?.unwrap_or(*bound);
    }
    for (member, is_suspended) in [
        ("DynamicScalingInSuspended", &mut policy.is_scale_in_suspended),
        ("DynamicScalingOutSuspended", &mut policy.is_scale_out_suspended),
        ("ScheduledScalingSuspended", &mut record.is_schedule_suspended),
    ] {
        let requested = input.structure("SuspendedState").and_then(|state| state.flag(member));
        *is_suspended = requested.unwrap_or(*is_suspended);
    }
    Ok(policy)
}

fn deregister(call: &Call<'_>) -> Result<Value> {
    resource::change(call, |cluster| {
        resource::registered(cluster)?;
        cluster.record.scalable_target = TargetRecord::default();
        Ok(None)
    })?;
    Ok(json!({}))
}

fn describe(call: &Call<'_>) -> Result<Value> {
    let targets = resource::selected(call)?.into_iter().filter_map(|cluster| {
        let (policy, record) = (cluster.scaling().readers?, &cluster.record.scalable_target);
        let members = json!({
            "ScalableTargetARN": resource::arn(call.host, &cluster),
            "MinCapacity": policy.min_readers,
            "MaxCapacity": policy.max_readers,
            "RoleARN": role_arn(call.host),
            "CreationTime": record.created_at.or(cluster.record.created_at),
            "SuspendedState": {
                "DynamicScalingInSuspended": policy.is_scale_in_suspended,
                "DynamicScalingOutSuspended": policy.is_scale_out_suspended,
                "ScheduledScalingSuspended": record.is_schedule_suspended,
            },
        });
        Some(resource::describe(&cluster, members))
    });
    resource::page(call.input, "ScalableTargets", targets.collect(), "ResourceId")
}

fn change_tags(call: &Call<'_>) -> Result<Value> {
    let change = tag_change(call.input)?;
    let arn = call.input.required("ResourceARN")?;
    let load = || resource::inventory_of(call.host, arn);
    inventory::commit_to(call.host, load, |inventory, _| {
        let mut cluster = resource::by_arn(call.host, inventory, arn)?.clone();
        let tags = &mut cluster.record.scalable_target.tags;
        *tags = change.applied_to(tags.clone())?;
        Ok(cluster)
    })?;
    Ok(json!({}))
}

fn list_tags(call: &Call<'_>) -> Result<Value> {
    let arn = call.input.required("ResourceARN")?;
    let inventory = resource::inventory_of(call.host, arn)?;
    let cluster = resource::by_arn(call.host, &inventory, arn)?;
    Ok(json!({"Tags": cluster.record.scalable_target.tags}))
}

/// In this service, `Tags` is a map instead of a list.
fn tag_change(input: Input<'_>) -> Result<TagChange> {
    let set = serde_json::from_value::<Option<Tags>>(input.0["Tags"].clone())?.unwrap_or_default();
    if set.keys().any(|key| key.starts_with("aws:")) {
        refuse!(INVALID, "A tag's key cannot begin with aws:.");
    }
    let remove = input.texts("TagKeys").into_iter().map(str::to_owned).collect();
    Ok(TagChange { set, remove })
}

fn role_arn(host: &Host) -> String {
    format!("arn:aws:iam::{}:role/{ROLE}", host.account.id)
}
