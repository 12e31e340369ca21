//! The actions that change alarms.

use std::collections::BTreeMap;

use anyhow::Result;
use api_service::errors::Recode;
use api_service::{Action, Call, Input, refuse, tagging};
use control_api::ErrorCode;
use control_api::monitoring::{
    AlarmDefinition, AlarmTargets, Condition, EnableAlarmActions, ListAlarms, MetricQuery, RemoveAlarms, SetAlarm,
    SetAlarmState, TagAlarm,
};
use serde_json::{Value, json};

use super::alarm_listing::tagged_alarm;
use super::dimensions::Resource;
use super::vocabulary::{
    self, COMPARISONS, DIMENSIONS_ANNOTATION, MISSING_DATA, STATES, STATISTICS, UNIT_ANNOTATION, count, required,
};

pub(super) const ACTIONS: &[Action] = &[
    Action::write("PutMetricAlarm", put,
        "AlarmName AlarmDescription ActionsEnabled OKActions AlarmActions InsufficientDataActions MetricName Namespace \
         Statistic Dimensions Period Unit EvaluationPeriods DatapointsToAlarm Threshold ComparisonOperator TreatMissingData Tags")
    .differs("The metric and its resource must exist. An action is a topic or a URL. Up to 100 periods and one day are evaluated."),
    Action::write("DeleteAlarms", delete, "AlarmNames").differs("A default alarm cannot be deleted. If it was changed, it is reset."),
    Action::write("EnableAlarmActions", |call| enable(call, true), "AlarmNames"),
    Action::write("DisableAlarmActions", |call| enable(call, false), "AlarmNames"),
    Action::write("SetAlarmState", set_state, "AlarmName StateValue StateReason"),
    Action::write("TagResource", change_tags, "ResourceARN Tags"),
    Action::write("UntagResource", change_tags, "ResourceARN TagKeys"),
];

fn put(call: &Call<'_>) -> Result<Value> {
    let (input, resources) = (call.input, Resource::all(call.host)?);
    let Some(metric) = vocabulary::metric(input, input.text("Unit"))? else {
        refuse!(
            "InvalidParameterValue",
            "Borealis measures no metric with this namespace, name and unit. See ListMetrics."
        );
    };
    let Some(resource) = Resource::find(&resources, input, metric)? else {
        refuse!(
            "InvalidParameterValue",
            "No resource with these dimensions has this metric. See ListMetrics."
        );
    };
    let mut annotations = BTreeMap::from([(
        DIMENSIONS_ANNOTATION.to_owned(),
        serde_json::to_string(&resource.dimensions)?,
    )]);
    annotations.extend(
        input
            .text("Unit")
            .map(|unit| (UNIT_ANNOTATION.to_owned(), unit.to_owned())),
    );
    let definition = AlarmDefinition {
        description: input.text("AlarmDescription").unwrap_or_default().to_owned(),
        condition: Condition {
            query: MetricQuery {
                metric,
                subject: resource.subject.clone(),
                statistic: STATISTICS.parse(input.required("Statistic")?)?,
                period_seconds: count(input, "Period")?,
            },
            comparison: COMPARISONS.parse(input.required("ComparisonOperator")?)?,
            threshold: required(input.double("Threshold"), "Threshold")?,
            periods: count(input, "EvaluationPeriods")?,
            breaching_periods: input.integer_within("DatapointsToAlarm", 1, u32::MAX)?,
            missing_data: MISSING_DATA.parse(input.text("TreatMissingData").unwrap_or("missing"))?,
        },
        targets: AlarmTargets {
            alarm: texts(input, "AlarmActions"),
            ok: texts(input, "OKActions"),
            insufficient_data: texts(input, "InsufficientDataActions"),
        },
        is_muted: input.flag("ActionsEnabled") == Some(false),
        annotations,
    };
    let (name, tags) = (input.required("AlarmName")?.to_owned(), tags(input)?);
    call.host
        .run(resource.cluster.as_deref(), SetAlarm { name, definition, tags })?;
    Ok(json!({}))
}

fn delete(call: &Call<'_>) -> Result<Value> {
    let names = existing_names(call)?;
    call.host
        .run(None, RemoveAlarms { names })
        .recode(ErrorCode::NotFound, "ResourceNotFound")?;
    Ok(json!({}))
}

fn enable(call: &Call<'_>, is_enabled: bool) -> Result<Value> {
    let names = existing_names(call)?;
    call.host.run(None, EnableAlarmActions { names, is_enabled })?;
    Ok(json!({}))
}

fn set_state(call: &Call<'_>) -> Result<Value> {
    let request = SetAlarmState {
        name: call.input.required("AlarmName")?.to_owned(),
        state: STATES.parse(call.input.required("StateValue")?)?,
        reason: call.input.required("StateReason")?.to_owned(),
    };
    call.host
        .run(None, request)
        .recode(ErrorCode::NotFound, "ResourceNotFound")?;
    Ok(json!({}))
}

fn change_tags(call: &Call<'_>) -> Result<Value> {
    let (name, set, remove) = (
        tagged_alarm(call)?.name,
        tags(call.input)?,
        texts(call.input, "TagKeys"),
    );
    call.host.run(None, TagAlarm { name, set, remove })?;
    Ok(json!({}))
}

/// CloudWatch skips the names of alarms that do not exist.
fn existing_names(call: &Call<'_>) -> Result<Vec<String>> {
    let (named, alarms) = (texts(call.input, "AlarmNames"), call.host.run(None, ListAlarms)?);
    Ok(alarms
        .into_iter()
        .map(|alarm| alarm.name)
        .filter(|name| named.contains(name))
        .collect())
}

fn texts(input: Input<'_>, name: &str) -> Vec<String> {
    input.texts(name).into_iter().map(str::to_owned).collect()
}

fn tags(input: Input<'_>) -> Result<BTreeMap<String, String>> {
    let mut tags = BTreeMap::new();
    tagging::change(&mut tags, input).map(|()| tags)
}
