//! The Performance Insights API.

mod dimensions;

use std::collections::BTreeMap;

use anyhow::Result;
use api_service::errors::Recode;
use api_service::listing::page_after;
use api_service::{Action, ApiError, Call, Input, refuse};
use aws_rds::lookup::{self, FoundInstance};
use control_api::ErrorCode;
use control_api::insights::{Dimension, GetLoad, GetQueryText, Load, LoadGroup};
use control_api::time::Time;
use serde_json::{Value, json};

use dimensions::{GROUPS, Grouping, INVALID, STATISTICS, STATISTICS_TYPE};

/// The actions of Performance Insights.
pub const ACTIONS: &[&[Action]] = &[&[
    Action::read(
        "GetResourceMetrics",
        get_metrics,
        "ServiceType Identifier MetricQueries StartTime EndTime PeriodInSeconds PeriodAlignment MaxResults NextToken",
    )
    .differs("The metrics are db.load.avg and db.sampledload.avg, which are equal. Counter metrics are in CloudWatch."),
    Action::read(
        "DescribeDimensionKeys",
        describe_keys,
        "ServiceType Identifier StartTime EndTime Metric PeriodInSeconds GroupBy AdditionalMetrics PartitionBy Filter MaxResults NextToken",
    )
    .differs("The group db.sql has no literals, like db.sql_tokenized. Additional metrics include storage reads and WAL bytes."),
    Action::read("GetDimensionKeyDetails", get_key_details, "ServiceType Identifier Group GroupIdentifier RequestedDimensions")
        .differs("The statement has no literals, and is cut after 1,023 bytes."),
    Action::read("GetResourceMetadata", get_metadata, "ServiceType Identifier"),
    Action::read("ListAvailableResourceDimensions", list_dimensions, "ServiceType Identifier Metrics MaxResults NextToken"),
    Action::read("ListAvailableResourceMetrics", list_metrics, "ServiceType Identifier MetricTypes MaxResults NextToken"),
]];

const LOAD_METRICS: [&str; 2] = ["db.load", "db.sampledload"];
const PERIODS: [u64; 5] = [1, 60, 300, 3600, 86400];
const METRIC_QUERIES_MAX: usize = 15;
/// The data points of one response. Further series follow on the next page.
const PAGE_POINTS_MAX: usize = 11_000;

/// One series of `GetResourceMetrics`.
struct Series {
    key: Value,
    points: Vec<f64>,
}

fn get_metrics(call: &Call<'_>) -> Result<Value> {
    let (input, instance) = (call.input, instance(call)?);
    let offset = match input.text("PeriodAlignment") {
        Some("START_TIME") => 0,
        Some("END_TIME") | None => 1,
        Some(_) => refuse!(INVALID, "PeriodAlignment must be START_TIME or END_TIME."),
    };
    let queries = input.list("MetricQueries");
    if METRIC_QUERIES_MAX < queries.len() {
        refuse!(INVALID, "A request has at most {METRIC_QUERIES_MAX} metric queries.");
    }
    let (mut series, mut last) = (Vec::new(), None);
    for query in queries {
        let (metric, grouping) = (
            query.required("Metric")?,
            query.structure("GroupBy").map(Grouping::of).transpose()?,
        );
        let mut load = load(call, &instance, query, grouping.as_ref(), None)?;
        series.push(Series {
            key: json!({"Metric": metric}),
            points: load.points.clone(),
        });
        series.extend(load.groups.drain(..).map(|group| Series {
            key: json!({"Metric": metric, "Dimensions": grouping.as_ref().map(|grouping| dimensions_of(grouping, &group))}),
            points: group.points,
        }));
        last = Some(load);
    }
    let Some(load) = last else {
        refuse!(INVALID, "MetricQueries must not be empty.")
    };
    if PAGE_POINTS_MAX < load.points.len() {
        refuse!(
            INVALID,
            "A series has at most {PAGE_POINTS_MAX} data points. Choose a longer period."
        );
    }
    let (series, next) = page(input, series, PAGE_POINTS_MAX / load.points.len().max(1))?;
    let series = series.into_iter().map(|Series { key, points }| {
        let points = (offset..)
            .zip(points)
            .map(|(index, value)| json!({"Timestamp": period_start(&load, index), "Value": value}));
        Value::from_iter([("Key", key), ("DataPoints", points.collect())])
    });
    let mut output = aligned(&load, next);
    output["Identifier"] = instance.resource_id.into();
    output["MetricList"] = series.collect();
    Ok(output)
}

fn describe_keys(call: &Call<'_>) -> Result<Value> {
    let (input, instance) = (call.input, instance(call)?);
    let grouping = Grouping::of(Input(&input.0["GroupBy"]))?;
    let partitioning = input.structure("PartitionBy").map(Grouping::of).transpose()?;
    let additional = input
        .texts("AdditionalMetrics")
        .into_iter()
        .map(|name| Ok((name, dimensions::statistic(name)?)));
    let additional = additional.collect::<Result<BTreeMap<_, _>>>()?;
    if !additional.is_empty() && grouping.dimension != Dimension::Query {
        refuse!(INVALID, "AdditionalMetrics require the group db.sql_tokenized.");
    }
    let partitions = partitioning
        .as_ref()
        .map(|by| load(call, &instance, input, Some(by), None))
        .transpose()?;
    let partitions = partitions.map(|load| load.groups);
    let load = load(
        call,
        &instance,
        input,
        Some(&grouping),
        partitioning.as_ref().map(|by| by.dimension),
    )?;
    let seconds = load.end.0.duration_since(load.start.0).as_secs_f64();
    let describe = |group: &LoadGroup| {
        let metrics = additional
            .iter()
            .filter_map(|(name, statistic)| Some((*name, statistic(group.query.as_ref()?, seconds)?)));
        let share = |partition: &LoadGroup| group.partitions.get(&partition.key).copied().unwrap_or(0.0);
        json!({
            "Dimensions": dimensions_of(&grouping, group),
            "Total": group.load,
            "AdditionalMetrics": (!additional.is_empty()).then(|| Value::from_iter(metrics)),
            "Partitions": partitions.as_ref().map(|partitions| Value::from_iter(partitions.iter().map(share))),
        })
    };
    let (keys, next) = page(input, load.groups.iter().map(describe).collect(), usize::MAX)?;
    let mut output = aligned(&load, next);
    output["Keys"] = Value::Array(keys);
    if let Some((by, partitions)) = partitioning.zip(partitions) {
        output["PartitionKeys"] = partitions
            .iter()
            .map(|one| json!({"Dimensions": dimensions_of(&by, one)}))
            .collect();
    }
    Ok(output)
}

fn get_key_details(call: &Call<'_>) -> Result<Value> {
    let (input, instance) = (call.input, instance(call)?);
    let (id, requested) = (input.required("GroupIdentifier")?, input.texts("RequestedDimensions"));
    let grouping = Grouping::named(
        input.required("Group")?,
        if requested.is_empty() {
            &["statement"]
        } else {
            &requested
        },
    )?;
    if grouping.dimension != Dimension::Query {
        refuse!(INVALID, "Only the groups db.sql and db.sql_tokenized have details.");
    }
    let text = call
        .host
        .run(Some(&instance.cluster), GetQueryText { id: id.to_owned() })?;
    let status = if text.is_some() { "AVAILABLE" } else { "UNAVAILABLE" };
    let values = grouping.describe(id, text.as_deref());
    let details = grouping
        .members
        .iter()
        .map(|(name, _)| json!({"Dimension": name, "Value": values[name], "Status": status}));
    Ok(json!({"Dimensions": Value::from_iter(details)}))
}

fn get_metadata(call: &Call<'_>) -> Result<Value> {
    Ok(json!({"Identifier": instance(call)?.resource_id, "Features": {"SQL_DIGEST_STATISTICS": {"Status": "ENABLED"}}}))
}

fn list_dimensions(call: &Call<'_>) -> Result<Value> {
    instance(call)?;
    let groups = GROUPS.map(|(group, _, members)| {
        let members = members
            .iter()
            .map(|(name, _)| json!({"Identifier": format!("{group}.{name}")}));
        json!({"Group": group, "Dimensions": Value::from_iter(members)})
    });
    let metrics = call.input.texts("Metrics");
    metrics.iter().try_for_each(|metric| check_metric(metric))?;
    let (metrics, next) = page(call.input, metrics, LOAD_METRICS.len())?;
    let metrics = metrics.iter().map(|metric| json!({"Metric": metric, "Groups": groups}));
    Ok(json!({"MetricDimensions": Value::from_iter(metrics), "NextToken": next}))
}

fn list_metrics(call: &Call<'_>) -> Result<Value> {
    instance(call)?;
    let (types, mut metrics) = (call.input.texts("MetricTypes"), Vec::new());
    if let Some(unknown) = types
        .iter()
        .find(|kind| !["os", "db", "db.sql.stats", STATISTICS_TYPE].contains(kind))
    {
        refuse!(INVALID, "{unknown} is not a metric type.");
    }
    if types.contains(&"db") {
        metrics.extend(LOAD_METRICS.map(|name| json!({"Metric": name, "Unit": "Average active sessions"})));
    }
    if types.contains(&STATISTICS_TYPE) {
        metrics.extend(
            STATISTICS.map(|(name, unit, _)| json!({"Metric": format!("{STATISTICS_TYPE}.{name}"), "Unit": unit})),
        );
    }
    let (metrics, next) = page(call.input, metrics, usize::MAX)?;
    Ok(json!({"Metrics": metrics, "NextToken": next}))
}

fn instance(call: &Call<'_>) -> Result<FoundInstance> {
    if call.input.required("ServiceType")? != "RDS" {
        refuse!(INVALID, "ServiceType must be RDS.");
    }
    lookup::instance(call.host, call.input.required("Identifier")?).map_err(|error| {
        match error.downcast::<ApiError>() {
            Ok(refusal) => ApiError::new(INVALID, refusal.message).into(),
            Err(error) => error,
        }
    })
}

fn check_metric(metric: &str) -> Result<()> {
    if !LOAD_METRICS.contains(&metric.strip_suffix(".avg").unwrap_or(metric)) {
        refuse!(
            INVALID,
            "Borealis does not support the metric {metric}. Use db.load.avg."
        );
    }
    Ok(())
}

/// The load in the call's range of time, for the `Metric` and the `Filter` of `query`.
fn load(
    call: &Call<'_>,
    instance: &FoundInstance,
    query: Input<'_>,
    grouping: Option<&Grouping>,
    partition_by: Option<Dimension>,
) -> Result<Load> {
    check_metric(query.required("Metric")?)?;
    let period_seconds = call
        .input
        .integer("PeriodInSeconds")
        .map(|period| period.max(0).unsigned_abs());
    if period_seconds.is_some_and(|period| !PERIODS.contains(&period)) {
        refuse!(INVALID, "PeriodInSeconds must be one of {PERIODS:?}.");
    }
    let mut filter = dimensions::filter(query)?;
    filter.insert(Dimension::Instance, instance.name.clone());
    let request = GetLoad {
        start: call.input.time("StartTime").map(Time),
        end: call.input.time("EndTime").map(Time),
        period_seconds,
        by: grouping.map_or(Dimension::Instance, |grouping| grouping.dimension),
        partition_by,
        filter,
        limit: Some(grouping.map_or(0, |grouping| grouping.limit)),
        ..GetLoad::default()
    };
    call.host
        .run(Some(&instance.cluster), request)
        .recode(ErrorCode::InvalidArgument, INVALID)
}

fn dimensions_of(grouping: &Grouping, group: &LoadGroup) -> Value {
    grouping.describe(&group.key, group.query.as_ref().map(|query| query.text.as_str()))
}

fn period_start(load: &Load, index: u64) -> Time {
    Time::of_micros(load.start.0.as_microsecond().unsigned_abs() + index * load.period_seconds * 1_000_000)
}

fn aligned(load: &Load, next: Option<String>) -> Value {
    json!({"AlignedStartTime": load.start, "AlignedEndTime": period_start(load, load.points.len() as u64), "NextToken": next})
}

/// One page of a ranking, by `MaxResults` and `NextToken`.
fn page<T>(input: Input<'_>, items: Vec<T>, count_max: usize) -> Result<(Vec<T>, Option<String>)> {
    let count = input
        .integer_within("MaxResults", 0, 25)?
        .filter(|count| 0 < *count)
        .unwrap_or(count_max)
        .min(count_max);
    let ranked = Vec::from_iter(items.into_iter().enumerate());
    let (ranked, next) = page_after(input.text("NextToken"), count, ranked, |(rank, _)| format!("{rank:06}"))?;
    Ok((ranked.into_iter().map(|(_, item)| item).collect(), next))
}
