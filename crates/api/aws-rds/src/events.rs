//! The actions on events, and RDS's names for their sources and categories.

use std::collections::BTreeSet;

use anyhow::Result;
use api_service::{Action, ApiError, Call, Host, Input, listing, refuse};
use control_api::clusters::{Event, ListEvents, SourceKind};
use control_api::notifications::{Category, EventFilter};
use control_api::time::Time;
use control_api::word;
use jiff::{SignedDuration, Timestamp};
use notifications::matching;
use serde_json::{Value, json};

use crate::model::names::Kind;

pub(crate) const ACTIONS: &[Action] = &[
    Action::read(
        "DescribeEvents",
        describe,
        "SourceIdentifier SourceType StartTime EndTime Duration EventCategories MaxRecords Marker",
    )
    .differs("The messages are those of `borealis events`. The sources are clusters, instances and cluster snapshots."),
    Action::read("DescribeEventCategories", describe_categories, "SourceType"),
];

const SOURCE_KINDS: [SourceKind; 3] = [SourceKind::Cluster, SourceKind::Instance, SourceKind::Snapshot];
const DEFAULT_MINUTES: i64 = 60;

fn describe(call: &Call<'_>) -> Result<Value> {
    let input = call.input;
    let filter = filter(input, input.text("SourceIdentifier").as_slice())?;
    let minutes = input.integer_within("Duration", 0, cluster_records::events::RETENTION.as_mins())?;
    let (start, end) = period(input, minutes.map(SignedDuration::from_mins))?;
    let mut events = call.host.run(
        None,
        ListEvents {
            since: Some(Time(start)),
        },
    )?;
    events.retain(|event| {
        event.time.0 <= end && call.limits.permits_cluster(&event.cluster) && matching::admits(&filter, event)
    });
    let (events, marker) = listing::page(input, events, |event| {
        format!("{:.9} {} {}", event.time.0, event.cluster, event.kind)
    })?;
    let described = events.iter().map(|event| {
        let (kind, name) = matching::source(event);
        json!({
            "Date": event.time,
            "SourceType": source_type(kind),
            "SourceIdentifier": name,
            "SourceArn": resource_kind(kind).arn(call.host, name),
            "EventCategories": [category_name(&matching::category(event))],
            "Message": event.message,
        })
    });
    Ok(json!({"Events": Value::from_iter(described), "Marker": marker}))
}

fn period(input: Input<'_>, duration: Option<SignedDuration>) -> Result<(Timestamp, Timestamp)> {
    Ok(match (input.time("StartTime"), input.time("EndTime"), duration) {
        (Some(_), Some(_), Some(_)) => refuse!(
            "InvalidParameterCombination",
            "Give at most two of StartTime, EndTime and Duration."
        ),
        (Some(start), None, Some(duration)) => (start, start.saturating_add(duration)?),
        (Some(start), end, None) => (start, end.unwrap_or(Timestamp::MAX)),
        (None, end, duration) => {
            let duration = duration.unwrap_or(SignedDuration::from_mins(DEFAULT_MINUTES));
            (
                end.unwrap_or_else(Timestamp::now).saturating_sub(duration)?,
                end.unwrap_or(Timestamp::MAX),
            )
        }
    })
}

fn describe_categories(call: &Call<'_>) -> Result<Value> {
    use Category::*;
    let wanted = source_kind(call.input)?;
    let maps = SOURCE_KINDS.into_iter().filter(|kind| wanted.is_none_or(|wanted| wanted == *kind)).map(|kind| {
        let categories: &[Category] = match kind {
            SourceKind::Cluster => &Category::ALL,
            SourceKind::Instance => &[Availability, ConfigurationChange, Creation, Deletion, Failure],
            SourceKind::Snapshot => &[Backup, Deletion, Failure],
        };
        json!({"SourceType": source_type(kind), "EventCategories": Value::from_iter(categories.iter().map(category_name))})
    });
    Ok(json!({"EventCategoriesMapList": Value::from_iter(maps)}))
}

/// What subscribers get. The first five members are those that RDS publishes.
pub(crate) fn notification(host: &Host, event: &Event) -> Value {
    let (kind, name) = matching::source(event);
    json!({
        "Event Source": source_type(kind),
        "Event Time": event.time.0.strftime("%F %T%.3f").to_string(),
        "Source ID": name,
        "Source ARN": resource_kind(kind).arn(host, name),
        "Event Message": event.message,
        "Event Category": category_name(&matching::category(event)),
        "Event Kind": event.kind,
        "Cluster": event.cluster,
    })
}

/// The filter for these sources and the parameters `SourceType` and `EventCategories`.
pub(crate) fn filter(input: Input<'_>, sources: &[&str]) -> Result<EventFilter> {
    let source_kind = source_kind(input)?;
    if source_kind.is_none() && !sources.is_empty() {
        refuse!(
            "InvalidParameterCombination",
            "Cannot specify a source identifier without a source type."
        );
    }
    let sources = sources.iter().map(|source| (*source).to_owned()).collect();
    Ok(EventFilter {
        source_kind,
        sources,
        categories: categories(input)?,
    })
}

pub(crate) fn source_kind(input: Input<'_>) -> Result<Option<SourceKind>> {
    let found = input.text("SourceType").filter(|name| !name.is_empty()).map(|name| {
        let kind = SOURCE_KINDS.into_iter().find(|kind| source_type(*kind) == name);
        kind.ok_or_else(|| {
            ApiError::invalid(format!(
                "The source types are {}.",
                SOURCE_KINDS.map(source_type).join(", ")
            ))
        })
    });
    Ok(found.transpose()?)
}

pub(crate) fn categories(input: Input<'_>) -> Result<BTreeSet<Category>> {
    let parse = |name| match Category::ALL
        .into_iter()
        .find(|category| category_name(category) == name)
    {
        Some(category) => Ok(category),
        None => refuse!(
            "SubscriptionCategoryNotFound",
            "Borealis has no events of the category {name}. See DescribeEventCategories."
        ),
    };
    input.texts("EventCategories").into_iter().map(parse).collect()
}

pub(crate) fn category_name(category: &Category) -> String {
    word(category).replace('-', " ")
}

pub(crate) fn source_type(kind: SourceKind) -> &'static str {
    match kind {
        SourceKind::Cluster => "db-cluster",
        SourceKind::Instance => "db-instance",
        SourceKind::Snapshot => "db-cluster-snapshot",
    }
}

fn resource_kind(kind: SourceKind) -> Kind {
    match kind {
        SourceKind::Cluster => Kind::Cluster,
        SourceKind::Instance => Kind::Instance,
        SourceKind::Snapshot => Kind::Snapshot,
    }
}
