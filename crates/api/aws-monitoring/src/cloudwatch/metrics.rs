//! The actions that read metrics. As in CloudWatch, an unknown metric or resource has no data points, and is no error.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use api_service::listing::page_after;
use api_service::{Action, ApiError, Call, Input, refuse};
use control_api::monitoring::{GetMetrics, Metric, MetricHistory, MetricQuery, POINTS_MAX, QUERIES_MAX, Statistic};
use control_api::time::Time;
use serde_json::{Value, json};

use super::dimensions::{self, Resource};
use super::vocabulary::{self, STATISTICS, count, required};

/// Both limits are those of CloudWatch.
const STATISTICS_POINTS_MAX: i64 = 1440;
const METRICS_PER_PAGE: usize = 500;

pub(super) const ACTIONS: &[Action] = &[
    Action::read("GetMetricData", get_data, "MetricDataQueries StartTime EndTime NextToken ScanBy MaxDatapoints")
        .differs("There is one sample a second, not one a minute. Expressions and percentiles are refused."),
    Action::read("GetMetricStatistics", get_statistics, "Namespace MetricName Dimensions StartTime EndTime Period Statistics Unit")
        .differs("There is one sample a second, not one a minute."),
    Action::read("ListMetrics", list, "Namespace MetricName Dimensions NextToken RecentlyActive")
        .differs("It lists the metrics of the existing resources, with or without samples, and all of them count as recently active."),
    Action::refused("PutMetricData", "It stores only the metrics that it measures."),
];

/// Where a page of `GetMetricData` begins: the index of a query, and a time multiplied by the direction of the scan.
type Position = (usize, i64);

fn get_data(call: &Call<'_>) -> Result<Value> {
    let (queries, direction) = (call.input.list("MetricDataQueries"), vocabulary::direction(call.input)?);
    check_queries(&queries)?;
    let token = call
        .input
        .text("NextToken")
        .map(serde_json::from_str::<Position>)
        .transpose();
    let first = token
        .map_err(|_| ApiError::new("InvalidNextToken", "The token is invalid."))?
        .unwrap_or((0, i64::MIN));
    let mut room = call
        .input
        .integer_within("MaxDatapoints", 1, usize::MAX)?
        .unwrap_or(POINTS_MAX)
        .min(POINTS_MAX);
    let (resources, mut results, mut next) = (Resource::permitted(call)?, Vec::new(), None);
    let returned = queries
        .iter()
        .enumerate()
        .filter(|(index, query)| first.0 <= *index && query.flag("ReturnData") != Some(false));
    for (index, query) in returned {
        let stat = required(query.structure("MetricStat"), "MetricStat")?;
        let metric = required(stat.structure("Metric"), "Metric")?;
        let history = read(
            call,
            &resources,
            metric,
            stat,
            &[STATISTICS.parse(stat.required("Stat")?)?],
        )?;
        let points = history
            .series
            .iter()
            .flat_map(|series| series.times.iter().zip(&series.values));
        let mut points = Vec::from_iter(points.filter(|(time, _)| first <= (index, *time * direction)));
        points.sort_by_key(|(time, _)| *time * direction);
        next = points
            .get(room)
            .map(|(time, _)| json!([index, *time * direction]).to_string());
        points.truncate(room);
        room -= points.len();
        results.push(json!({
            "Id": query.text("Id"),
            "Label": query.text("Label").or(metric.text("MetricName")),
            "Timestamps": Vec::from_iter(points.iter().map(|(time, _)| timestamp(**time))),
            "Values": Vec::from_iter(points.iter().map(|(_, value)| value)),
            "StatusCode": if next.is_none() && history.missing_hosts.is_empty() { "Complete" } else { "PartialData" },
            "Messages": message(&history).map(|message| [message]),
        }));
        if next.is_some() {
            break;
        }
    }
    Ok(json!({"MetricDataResults": results, "NextToken": next, "Messages": []}))
}

fn check_queries(queries: &[Input<'_>]) -> Result<()> {
    let ids = BTreeSet::from_iter(queries.iter().map(|query| query.text("Id")));
    if !(1..=QUERIES_MAX).contains(&queries.len()) || ids.len() != queries.len() {
        refuse!(
            "ValidationError",
            "MetricDataQueries must have 1 to {QUERIES_MAX} queries with distinct IDs."
        );
    }
    for name in ["Expression", "Period", "AccountId"] {
        if queries.iter().any(|query| query.has(name)) {
            refuse!(
                "InvalidParameterCombination",
                "Borealis does not support {name} in MetricDataQueries. Use MetricStat."
            );
        }
    }
    Ok(())
}

fn message(history: &MetricHistory) -> Option<Value> {
    if history.series.is_empty() {
        return Some(
            json!({"Code": "UnknownMetric", "Value": "Borealis has no metric with this name, unit and dimensions."}),
        );
    }
    let hosts = history.missing_hosts.join(", ");
    (!hosts.is_empty())
        .then(|| json!({"Code": "HostUnavailable", "Value": format!("The samples of {hosts} are missing.")}))
}

fn get_statistics(call: &Call<'_>) -> Result<Value> {
    let (input, (start, end)) = (call.input, range(call.input)?);
    let words = BTreeSet::from_iter(input.texts("Statistics"));
    required(words.first(), "Statistics")?;
    let statistics = words
        .iter()
        .map(|word| STATISTICS.parse(word))
        .collect::<Result<Vec<_>>>()?;
    if STATISTICS_POINTS_MAX < end.0.duration_since(start.0).as_secs() / i64::from(count(input, "Period")?) {
        refuse!(
            "InvalidParameterCombination",
            "The request exceeds the limit of {STATISTICS_POINTS_MAX} data points. Increase Period."
        );
    }
    let (history, mut points) = (
        read(call, &Resource::permitted(call)?, input, input, &statistics)?,
        BTreeMap::new(),
    );
    for (word, series) in words.iter().zip(&history.series) {
        for (time, value) in series.times.iter().zip(&series.values) {
            let new = || json!({"Timestamp": timestamp(*time), "Unit": series.metric.unit()});
            points.entry(time).or_insert_with(new)[word] = json!(value);
        }
    }
    // A period that began between the reads of two statistics lacks one of them.
    let complete = points
        .into_values()
        .filter(|point| words.iter().all(|word| point.get(word).is_some()));
    Ok(json!({"Label": input.text("MetricName"), "Datapoints": Vec::from_iter(complete)}))
}

/// `metric` has the name and the dimensions, and `stat` the period and the unit. An unknown metric has no series.
fn read(
    call: &Call<'_>,
    resources: &[Resource],
    metric: Input<'_>,
    stat: Input<'_>,
    statistics: &[Statistic],
) -> Result<MetricHistory> {
    let ((start, end), period_seconds) = (range(call.input)?, count(stat, "Period")?);
    if let Some(known) = vocabulary::metric(metric, stat.text("Unit"))?
        && let Some(Resource { cluster, subject, .. }) = Resource::find(resources, metric, known)?
    {
        let query = |&statistic| MetricQuery {
            metric: known,
            subject: subject.clone(),
            statistic,
            period_seconds,
        };
        let queries = statistics.iter().map(query).collect();
        return call.host.run(cluster.as_deref(), GetMetrics { start, end, queries });
    }
    Ok(MetricHistory {
        series: Vec::new(),
        missing_hosts: Vec::new(),
    })
}

fn list(call: &Call<'_>) -> Result<Value> {
    let (input, resources) = (call.input, Resource::permitted(call)?);
    let admits = |name, value| input.text(name).is_none_or(|wanted| wanted == value);
    if !admits("RecentlyActive", "PT3H") {
        refuse!("InvalidParameterValue", "RecentlyActive must be PT3H.");
    }
    let metrics = Metric::ALL
        .iter()
        .filter(|one| admits("Namespace", one.namespace()) && admits("MetricName", one.name()));
    let (metrics, filters, mut found) = (Vec::from_iter(metrics), input.list("Dimensions"), Vec::new());
    for resource in &resources {
        let matches = |filter: &Input<'_>| {
            let value = filter.text("Name").and_then(|name| resource.dimensions.get(name));
            value.is_some_and(|value| filter.text("Value").is_none_or(|wanted| wanted == value))
        };
        if filters.iter().all(matches) {
            found.extend(
                metrics
                    .iter()
                    .filter(|metric| resource.lists(***metric))
                    .map(|metric| (metric, &resource.dimensions)),
            );
        }
    }
    let (page, next) = page_after(input.text("NextToken"), METRICS_PER_PAGE, found, |one| {
        format!("{one:?}")
    })?;
    let page = page.into_iter().map(|(metric, own)| json!({"Namespace": metric.namespace(), "MetricName": metric, "Dimensions": dimensions::render(own)}));
    Ok(json!({"Metrics": Vec::from_iter(page), "NextToken": next}))
}

fn range(input: Input<'_>) -> Result<(Time, Time)> {
    let time = |name| required(input.time(name), name).map(Time);
    Ok((time("StartTime")?, time("EndTime")?))
}

fn timestamp(unix_seconds: i64) -> Time {
    Time::of_micros(unix_seconds.max(0).unsigned_abs() * 1_000_000)
}
