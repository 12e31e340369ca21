//! The actions that describe alarms.

use anyhow::Result;
use api_service::listing::page_after;
use api_service::{Access, Action, ApiError, Call, Input, refuse, tagging};
use control_api::monitoring::{Alarm, AlarmDefinition, ListAlarms, RevealAlarms, Transition};
use serde_json::{Value, json};

use super::dimensions::{self, Dimensions, Resource};
use super::vocabulary::{self, COMPARISONS, DIMENSIONS_ANNOTATION, MISSING_DATA, STATES, STATISTICS, UNIT_ANNOTATION};

pub(super) const ACTIONS: &[Action] = &[
    Action::read(
        "DescribeAlarms",
        list,
        "AlarmNames AlarmNamePrefix AlarmTypes StateValue ActionPrefix MaxRecords NextToken",
    )
    .differs("It includes the default alarms. A read-only key sees only the host of a URL."),
    Action::read(
        "DescribeAlarmsForMetric",
        list_for_metric,
        "MetricName Namespace Statistic Dimensions Period Unit",
    ),
    Action::read(
        "DescribeAlarmHistory",
        history,
        "AlarmName AlarmTypes HistoryItemType StartDate EndDate MaxRecords NextToken ScanBy",
    )
    .differs("The history consists of the last 20 state updates of each existing alarm."),
    Action::read("ListTagsForResource", list_tags, "ResourceARN"),
];

/// The alarm that `ResourceARN` names.
pub(super) fn tagged_alarm(call: &Call<'_>) -> Result<Alarm> {
    let wanted = call.input.required("ResourceARN")?;
    let found = alarms(call)?.into_iter().find(|alarm| arn(call, alarm) == wanted);
    Ok(found.ok_or_else(|| ApiError::new("ResourceNotFoundException", "No alarm has this ARN."))?)
}

fn list(call: &Call<'_>) -> Result<Value> {
    let (input, mut alarms) = (call.input, alarms(call)?);
    let (names, state) = (
        input.texts("AlarmNames"),
        input.text("StateValue").map(|state| STATES.parse(state)).transpose()?,
    );
    alarms.retain(|alarm| {
        let has_action = |prefix| alarm.definition.targets.all().any(|target| target.starts_with(prefix));
        (names.is_empty() || names.contains(&alarm.name.as_str()))
            && alarm
                .name
                .starts_with(input.text("AlarmNamePrefix").unwrap_or_default())
            && state.is_none_or(|state| state == alarm.state)
            && input.text("ActionPrefix").is_none_or(has_action)
    });
    let (alarms, next) = page(input, alarms, |alarm| alarm.name.clone())?;
    Ok(json!({"MetricAlarms": describe_all(call, &alarms)?, "CompositeAlarms": [], "NextToken": next}))
}

fn list_for_metric(call: &Call<'_>) -> Result<Value> {
    let (input, mut alarms) = (call.input, alarms(call)?);
    let (metric, dimensions) = (
        vocabulary::metric(input, input.text("Unit"))?,
        dimensions::render(&dimensions::parse(input)?),
    );
    alarms.retain(|alarm| Some(alarm.definition.condition.query.metric) == metric);
    let mut described = describe_all(call, &alarms)?;
    described.retain(|alarm| {
        let agrees = |name| !input.has(name) || input.0[name] == alarm[name];
        alarm["Dimensions"] == dimensions && agrees("Statistic") && agrees("Period")
    });
    Ok(json!({"MetricAlarms": described}))
}

fn history(call: &Call<'_>) -> Result<Value> {
    let (input, alarms, direction) = (call.input, alarms(call)?, vocabulary::direction(call.input)?);
    if input.text("HistoryItemType").is_some_and(|kind| kind != "StateUpdate") {
        refuse!(
            "InvalidParameterValue",
            "Borealis keeps only history items of the type StateUpdate."
        );
    }
    let (start, end) = (input.time("StartDate"), input.time("EndDate"));
    let named = alarms
        .iter()
        .filter(|alarm| input.text("AlarmName").is_none_or(|name| name == alarm.name));
    let mut items =
        Vec::from_iter(named.flat_map(|alarm| alarm.history.iter().map(|transition| (&alarm.name, transition))));
    items.retain(|(_, one)| start.is_none_or(|start| start <= one.time.0) && end.is_none_or(|end| one.time.0 <= end));
    let (items, next) = page(input, items, |(name, one)| {
        format!(
            "{:020} {name}",
            (one.time.0.as_microsecond() * direction).abs_diff(i64::MIN)
        )
    })?;
    let items = items.into_iter().map(|(name, Transition { time, from, to, reason })| {
        let (from, to) = (from.code(), to.code());
        let data = json!({"version": "1.0", "oldState": {"stateValue": from}, "newState": {"stateValue": to, "stateReason": reason}});
        json!({
            "AlarmName": name,
            "AlarmType": "MetricAlarm",
            "Timestamp": time,
            "HistoryItemType": "StateUpdate",
            "HistorySummary": format!("Alarm updated from {from} to {to}"),
            "HistoryData": data.to_string(),
        })
    });
    Ok(json!({"AlarmHistoryItems": Vec::from_iter(items), "NextToken": next}))
}

fn list_tags(call: &Call<'_>) -> Result<Value> {
    Ok(json!({"Tags": tagging::list(&tagged_alarm(call)?.tags)}))
}

/// The alarms of the requested `AlarmTypes`, as the caller may see them.
fn alarms(call: &Call<'_>) -> Result<Vec<Alarm>> {
    let types = call.input.texts("AlarmTypes");
    match call.access {
        _ if !types.is_empty() && !types.contains(&"MetricAlarm") => Ok(Vec::new()),
        Access::Read => call.host.run(None, ListAlarms),
        Access::Write => call.host.run(None, RevealAlarms),
    }
}

fn page<T>(input: Input<'_>, items: Vec<T>, key: impl Fn(&T) -> String) -> Result<(Vec<T>, Option<String>)> {
    page_after(
        input.text("NextToken"),
        input.integer_within("MaxRecords", 1, 100)?.unwrap_or(100),
        items,
        key,
    )
}

fn describe_all(call: &Call<'_>, alarms: &[Alarm]) -> Result<Vec<Value>> {
    let resources = Resource::all(call.host)?;
    alarms
        .iter()
        .map(|alarm| Ok(describe(call, alarm, &dimensions_of(alarm, &resources)?)))
        .collect()
}

/// The annotation remains after the resource has been deleted.
fn dimensions_of(alarm: &Alarm, resources: &[Resource]) -> Result<Dimensions> {
    if let Some(sent) = alarm.definition.annotations.get(DIMENSIONS_ANNOTATION) {
        return Ok(serde_json::from_str(sent)?);
    }
    let subject = &alarm.definition.condition.query.subject;
    let found = resources
        .iter()
        .find(|one| one.cluster == alarm.cluster && one.subject == *subject);
    Ok(found.map(|resource| resource.dimensions.clone()).unwrap_or_default())
}

fn describe(call: &Call<'_>, alarm: &Alarm, dimensions: &Dimensions) -> Value {
    let AlarmDefinition {
        description,
        condition,
        targets,
        is_muted,
        annotations,
    } = &alarm.definition;
    let latest = alarm.history.last();
    let changed_at = latest.map(|transition| transition.time).or(alarm.defined_at);
    json!({
        "AlarmName": alarm.name,
        "AlarmArn": arn(call, alarm),
        "AlarmDescription": (!description.is_empty()).then_some(description),
        "AlarmConfigurationUpdatedTimestamp": alarm.defined_at,
        "ActionsEnabled": !is_muted,
        "AlarmActions": targets.alarm,
        "OKActions": targets.ok,
        "InsufficientDataActions": targets.insufficient_data,
        "StateValue": alarm.state.code(),
        "StateReason": latest.map_or("The alarm is in its initial state.", |transition| &transition.reason),
        "StateUpdatedTimestamp": changed_at,
        "StateTransitionedTimestamp": changed_at,
        "Namespace": condition.query.metric.namespace(),
        "MetricName": condition.query.metric,
        "Dimensions": dimensions::render(dimensions),
        "Statistic": STATISTICS.word(condition.query.statistic),
        "Period": condition.query.period_seconds,
        "Unit": annotations.get(UNIT_ANNOTATION),
        "EvaluationPeriods": condition.periods,
        "DatapointsToAlarm": condition.breaching_periods,
        "Threshold": condition.threshold,
        "ComparisonOperator": COMPARISONS.word(condition.comparison),
        "TreatMissingData": MISSING_DATA.word(condition.missing_data),
    })
}

fn arn(call: &Call<'_>, alarm: &Alarm) -> String {
    call.host.account.arn("cloudwatch", &format!("alarm:{}", alarm.name))
}
