//! The actions on scaling policies.

use anyhow::Result;
use api_service::{Action, ApiError, Call, Host, Input, refuse};
use control_api::scaling::{COOLDOWN_SECONDS_MAX, TargetTracking};
use control_api::time::Time;
use serde_json::{Value, json};

use crate::autoscaling::resource::{self, INVALID, NOT_FOUND};
use crate::model::db_cluster::DbCluster;
use crate::model::scalable_target::{Metric, PolicyRecord};

pub(super) const ACTIONS: &[Action] = &[
    Action::write(
        "PutScalingPolicy",
        put,
        "PolicyName ServiceNamespace ResourceId ScalableDimension PolicyType TargetTrackingScalingPolicyConfiguration",
    )
    .differs("A policy tracks one of the two predefined metrics of RDS. It creates no CloudWatch alarms."),
    Action::write(
        "DeleteScalingPolicy",
        delete,
        "PolicyName ServiceNamespace ResourceId ScalableDimension",
    ),
    Action::read(
        "DescribeScalingPolicies",
        describe,
        "PolicyNames ServiceNamespace ResourceId ScalableDimension MaxResults NextToken",
    ),
];

const POLICY_TYPE: &str = "TargetTrackingScaling";
const CONFIGURATION: &str = "TargetTrackingScalingPolicyConfiguration";
const NAME_BYTES_MAX: usize = 256;
/// AWS's default for Aurora's readers.
const COOLDOWN_SECONDS_DEFAULT: u64 = 300;

struct Policy {
    metric: Metric,
    tracking: TargetTracking,
    record: PolicyRecord,
}

fn put(call: &Call<'_>) -> Result<Value> {
    let name = call.input.required("PolicyName")?;
    if NAME_BYTES_MAX < name.len() || name.contains(char::is_control) {
        refuse!(INVALID, "PolicyName has up to {NAME_BYTES_MAX} printable characters.");
    }
    let (metric, tracking) = requested(call.input)?;
    if Metric::ALL.iter().any(|other| *other != metric && other.name() == name) {
        refuse!(
            INVALID,
            "The name {name} is reserved for a policy that tracks this metric."
        );
    }
    let cluster = resource::change(call, |cluster| {
        let (mut scaling, mut created_at) = (resource::registered(cluster)?, Some(Time::now()));
        if let Some(earlier) = policies_of(cluster).find(|one| one.record.name == name) {
            *earlier.metric.tracking(&mut scaling) = None;
            created_at = earlier.record.created_at;
        }
        if metric.tracking(&mut scaling).replace(tracking).is_some() {
            refuse!(
                INVALID,
                "Only one {POLICY_TYPE} policy for a given metric specification is allowed."
            );
        }
        let (records, name) = (&mut cluster.record.scalable_target.policies, name.to_owned());
        records.retain(|_, record| record.name != name);
        records.insert(metric, PolicyRecord { name, created_at });
        Ok(Some(scaling))
    })?;
    Ok(json!({"PolicyARN": arn(call.host, &cluster, name), "Alarms": []}))
}

fn delete(call: &Call<'_>) -> Result<Value> {
    let name = call.input.required("PolicyName")?;
    resource::change(call, |cluster| {
        let mut scaling = resource::registered(cluster)?;
        let Some(Policy { metric, .. }) = policies_of(cluster).find(|one| one.record.name == name) else {
            refuse!(NOT_FOUND, "{} has no scaling policy {name}.", resource::id(cluster));
        };
        *metric.tracking(&mut scaling) = None;
        cluster.record.scalable_target.policies.remove(&metric);
        Ok(Some(scaling))
    })?;
    Ok(json!({}))
}

fn describe(call: &Call<'_>) -> Result<Value> {
    let (names, mut items) = (call.input.texts("PolicyNames"), Vec::new());
    for cluster in resource::selected(call)? {
        let named = policies_of(&cluster).filter(|one| names.is_empty() || names.contains(&one.record.name.as_str()));
        items.extend(named.map(|policy| policy.describe(call.host, &cluster)));
    }
    resource::page(call.input, "ScalingPolicies", items, "PolicyARN")
}

fn requested(input: Input<'_>) -> Result<(Metric, TargetTracking)> {
    if input.text("PolicyType").is_some_and(|name| name != POLICY_TYPE) {
        refuse!(INVALID, "PolicyType must be {POLICY_TYPE} in Borealis.");
    }
    let input = input
        .structure(CONFIGURATION)
        .ok_or_else(|| ApiError::missing(CONFIGURATION))?;
    let name = input
        .structure("PredefinedMetricSpecification")
        .filter(|metric| !input.has("CustomizedMetricSpecification") && !metric.has("ResourceLabel"))
        .and_then(|metric| metric.text("PredefinedMetricType"));
    let Some(metric) = Metric::ALL.into_iter().find(|metric| Some(metric.name()) == name) else {
        let names = Metric::ALL.map(Metric::name).join(" or ");
        refuse!(
            INVALID,
            "A policy must track the predefined metric {names}, without a ResourceLabel."
        );
    };
    let Some(target) = input.double("TargetValue") else {
        refuse!(INVALID, "TargetValue must be a finite number.");
    };
    let cooldown = |member| input.integer_within(member, 0, COOLDOWN_SECONDS_MAX);
    let tracking = TargetTracking {
        target,
        scale_in_cooldown_seconds: cooldown("ScaleInCooldown")?.unwrap_or(COOLDOWN_SECONDS_DEFAULT),
        scale_out_cooldown_seconds: cooldown("ScaleOutCooldown")?.unwrap_or(COOLDOWN_SECONDS_DEFAULT),
        is_scale_in_disabled: input.flag("DisableScaleIn") == Some(true),
    };
    Ok((metric, tracking))
}

/// A policy from the command line has the name of its metric.
fn policies_of(cluster: &DbCluster) -> impl Iterator<Item = Policy> {
    Metric::ALL.into_iter().filter_map(|metric| {
        let tracking = (*metric.tracking(&mut cluster.scaling().readers?))?;
        let stored = cluster.record.scalable_target.policies.get(&metric).cloned();
        let record = stored.unwrap_or_else(|| PolicyRecord {
            name: metric.name().to_owned(),
            created_at: cluster.record.created_at,
        });
        Some(Policy {
            metric,
            tracking,
            record,
        })
    })
}

fn arn(host: &Host, cluster: &DbCluster, name: &str) -> String {
    let (unique, id) = (&cluster.record.resource_id, resource::id(cluster));
    let resource = format!("scalingPolicy:{unique}:resource/rds/{id}:policyName/{name}");
    host.account.arn("autoscaling", &resource)
}

impl Policy {
    fn describe(&self, host: &Host, cluster: &DbCluster) -> Value {
        let members = json!({
            "PolicyARN": arn(host, cluster, &self.record.name),
            "PolicyName": self.record.name,
            "PolicyType": POLICY_TYPE,
            "CreationTime": self.record.created_at,
            "Alarms": [],
            CONFIGURATION: {
                "PredefinedMetricSpecification": {"PredefinedMetricType": self.metric.name()},
                "TargetValue": self.tracking.target,
                "ScaleInCooldown": self.tracking.scale_in_cooldown_seconds,
                "ScaleOutCooldown": self.tracking.scale_out_cooldown_seconds,
                "DisableScaleIn": self.tracking.is_scale_in_disabled,
            },
        });
        resource::describe(cluster, members)
    }
}
