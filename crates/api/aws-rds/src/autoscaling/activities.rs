//! The actions on past and scheduled scaling activities.

use anyhow::Result;
use api_service::{Action, Call};
use control_api::clusters::ListEvents;
use control_api::scaling::Activity;
use jiff::Timestamp;
use serde_json::{Value, json};

use crate::autoscaling::resource;

const SCHEDULES: &str = "There are no scheduled actions. Call RegisterScalableTarget from a scheduler of your own.";

pub(super) const ACTIONS: &[Action] = &[
    Action::read(
        "DescribeScalingActivities",
        describe,
        "ServiceNamespace ResourceId ScalableDimension MaxResults NextToken",
    )
    .differs("An activity is listed once it has ended."),
    Action::read(
        "DescribeScheduledActions",
        |call| resource::check_dimension(call.input).map(|()| json!({"ScheduledActions": []})),
        "ScheduledActionNames ServiceNamespace ResourceId ScalableDimension MaxResults NextToken",
    )
    .differs(SCHEDULES),
    Action::refused("PutScheduledAction", SCHEDULES),
    Action::refused("DeleteScheduledAction", SCHEDULES),
];

fn describe(call: &Call<'_>) -> Result<Value> {
    let clusters = resource::selected(call)?;
    let events = call.host.run(None, ListEvents { since: None })?;
    let activities = events.iter().filter_map(|event| {
        let (description, status) = match Activity::ALL.into_iter().find(|one| one.event_kind() == event.kind)? {
            Activity::ScaledOut => ("Adding 1 read replica(s).", "Successful"),
            Activity::ScaledIn => ("Removing 1 read replica(s).", "Successful"),
            Activity::ScaleInCancelled => ("Removing 1 read replica(s).", "Overridden"),
        };
        // An older event belongs to a deleted cluster of the same name.
        let cluster = clusters
            .iter()
            .find(|one| one.name == event.cluster && one.record.created_at <= Some(event.time))?;
        // The IDs count down, so that the newest activity is listed first.
        let number = Timestamp::MAX.as_nanosecond() - event.time.0.as_nanosecond();
        let members = json!({
            "ActivityId": format!("{number:018x}-{}", cluster.name),
            "Description": description,
            "Cause": event.message,
            "StartTime": event.time,
            "EndTime": event.time,
            "StatusCode": status,
        });
        Some(resource::describe(cluster, members))
    });
    resource::page(call.input, "ScalingActivities", activities.collect(), "ActivityId")
}
