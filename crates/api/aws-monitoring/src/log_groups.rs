//! The log groups of CloudWatch Logs. They stay empty, because no log is exported.

use std::collections::BTreeMap;

use anyhow::Result;
use api_service::{Action, ApiError, Call, Input, listing, refuse, tagging};
use cluster_records::records;
use control_api::time::Time;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

const NO_EVENTS: &str =
    "No log is exported. Read the logs with DownloadDBLogFilePortion of RDS, or with `borealis logs`.";

/// The actions of CloudWatch Logs.
pub const ACTIONS: &[Action] = &[
    Action::write("CreateLogGroup", create, "logGroupName tags")
        .records("logGroupClass")
        .differs("A log group stays empty."),
    Action::read("DescribeLogGroups", describe, "logGroupNamePrefix limit nextToken"),
    Action::write("DeleteLogGroup", delete, "logGroupName"),
    Action::write("PutRetentionPolicy", set_retention, "logGroupName").records("retentionInDays"),
    Action::write("DeleteRetentionPolicy", set_retention, "logGroupName"),
    Action::read("ListTagsForResource", list_tags, "resourceArn"),
    Action::write(
        "TagResource",
        |call| change(call, &|group| change_tags(call.input, group)),
        "resourceArn tags",
    ),
    Action::write(
        "UntagResource",
        |call| change(call, &|group| change_tags(call.input, group)),
        "resourceArn tagKeys",
    ),
    Action::refused("DescribeLogStreams", NO_EVENTS),
    Action::refused("FilterLogEvents", NO_EVENTS),
    Action::refused("GetLogEvents", NO_EVENTS),
];

const PREFIX: &str = "api/logs/groups/";
const GROUPS_MAX: usize = 500;
const NAME_BYTES_MAX: usize = 512;
const PAGE_ITEMS_MAX: usize = 50;
const RETENTION_DAYS_MAX: u16 = 3653;
const CLASSES: [&str; 2] = ["STANDARD", "INFREQUENT_ACCESS"];

#[derive(Clone, Serialize, Deserialize)]
struct Group {
    name: String,
    class: String,
    created_at: Time,
    retention_days: Option<u16>,
    tags: BTreeMap<String, String>,
}

fn create(call: &Call<'_>) -> Result<Value> {
    let (store, name) = (call.host.home.store()?, call.input.required("logGroupName")?);
    let class = call
        .input
        .text("logGroupClass")
        .filter(|class| !class.is_empty())
        .unwrap_or(CLASSES[0]);
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "._-/#".contains(letter);
    if NAME_BYTES_MAX < name.len() || !name.chars().all(is_plain) {
        refuse!(
            "InvalidParameterValue",
            "logGroupName has up to {NAME_BYTES_MAX} letters, digits and ._-/#."
        );
    }
    if !CLASSES.contains(&class) {
        refuse!(
            "InvalidParameterValue",
            "logGroupClass must be {}.",
            CLASSES.join(" or ")
        );
    }
    if GROUPS_MAX <= records::read(&store, PREFIX)?.len() {
        refuse!(
            "LimitExceededException",
            "A directory has at most {GROUPS_MAX} log groups."
        );
    }
    let mut group = Group {
        name: name.to_owned(),
        class: class.to_owned(),
        created_at: Time::now(),
        retention_days: None,
        tags: BTreeMap::new(),
    };
    change_tags(call.input, &mut group)?;
    records::update(&store, &key(call)?, |record| match record.replace(group.clone()) {
        Some(_) => refuse!(
            "ResourceAlreadyExistsException",
            "The specified log group already exists."
        ),
        None => Ok(json!({})),
    })
}

fn describe(call: &Call<'_>) -> Result<Value> {
    let mut groups: Vec<Group> = records::list(&call.host.home.store()?, PREFIX)?;
    groups.retain(|group| {
        group
            .name
            .starts_with(call.input.text("logGroupNamePrefix").unwrap_or_default())
    });
    let count = call
        .input
        .integer_within("limit", 1, PAGE_ITEMS_MAX)?
        .unwrap_or(PAGE_ITEMS_MAX);
    let (page, token) = listing::page_after(call.input.text("nextToken"), count, groups, |group| group.name.clone())?;
    let described = page.iter().map(|group| {
        let arn = call.host.account.arn("logs", &format!("log-group:{}", group.name));
        json!({
            "logGroupName": group.name, "logGroupArn": arn, "arn": format!("{arn}:*"), "logGroupClass": group.class,
            "creationTime": group.created_at.0.as_millisecond(), "retentionInDays": group.retention_days, "storedBytes": 0,
        })
    });
    Ok(json!({"logGroups": Value::from_iter(described), "nextToken": token}))
}

fn delete(call: &Call<'_>) -> Result<Value> {
    records::update(&call.host.home.store()?, &key(call)?, |record: &mut Option<Group>| {
        Ok(record.take().map(|_| json!({})).ok_or_else(missing)?)
    })
}

fn set_retention(call: &Call<'_>) -> Result<Value> {
    change(call, &|group| {
        group.retention_days = call.input.integer_within("retentionInDays", 1, RETENTION_DAYS_MAX)?;
        Ok(())
    })
}

fn list_tags(call: &Call<'_>) -> Result<Value> {
    let (group, _): (Group, _) = records::get(&call.host.home.store()?, &key(call)?)?.ok_or_else(missing)?;
    Ok(json!({"tags": group.tags}))
}

/// This service has a map of tags where the others have a list.
fn change_tags(input: Input<'_>, group: &mut Group) -> Result<()> {
    let tags = input.0["tags"].as_object().into_iter().flatten();
    let tags = Value::from_iter(tags.map(|(key, value)| json!({"Key": key, "Value": value})));
    tagging::change(
        &mut group.tags,
        Input(&json!({"Tags": tags, "TagKeys": input.0["tagKeys"]})),
    )
}

fn change(call: &Call<'_>, change: &dyn Fn(&mut Group) -> Result<()>) -> Result<Value> {
    records::update(&call.host.home.store()?, &key(call)?, |record| {
        change(record.as_mut().ok_or_else(missing)?).map(|()| json!({}))
    })
}

/// The record of the group that a request names, or whose ARN it has.
fn key(call: &Call<'_>) -> Result<String> {
    let in_arn = || {
        call.host
            .account
            .resource("logs", call.input.text("resourceArn")?)?
            .strip_prefix("log-group:")
    };
    let name = call.input.text("logGroupName").or_else(in_arn).ok_or_else(missing)?;
    Ok(format!("{PREFIX}{}", name.trim_end_matches(":*")))
}

fn missing() -> ApiError {
    ApiError::new("ResourceNotFoundException", "The specified log group does not exist.")
}
