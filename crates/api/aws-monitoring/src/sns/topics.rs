//! The actions on topics.

use anyhow::Result;
use api_service::{Action, ApiError, Call, Host, Input, listing, refuse, tagging};
use cluster_records::records;
use notifications::config::TOPICS_MAX;
use notifications::topics::{self, Topic};
use serde_json::{Value, json};

pub(super) const ACTIONS: &[Action] = &[
    Action::write("CreateTopic", create, "Name Attributes Tags")
        .differs("Only event subscriptions and alarms publish to a topic."),
    Action::write("DeleteTopic", delete, "TopicArn"),
    Action::read("ListTopics", list, "NextToken"),
    Action::read("GetTopicAttributes", get_attributes, "TopicArn"),
    Action::write(
        "SetTopicAttributes",
        set_attribute,
        "TopicArn AttributeName AttributeValue",
    )
    .differs("Only DisplayName can be set."),
    Action::read("ListTagsForResource", list_tags, "ResourceArn"),
    Action::write("TagResource", change_tags, "ResourceArn Tags"),
    Action::write("UntagResource", change_tags, "ResourceArn TagKeys"),
];

pub(super) const PAGE_ITEMS: usize = 100;
const DISPLAY_NAME_CHARACTERS_MAX: usize = 100;
/// It grants nothing. Terraform cannot read a topic that has no policy.
const EMPTY_POLICY: &str = r#"{"Version":"2008-10-17","Statement":[]}"#;

fn create(call: &Call<'_>) -> Result<Value> {
    let (store, name) = (call.host.home.store()?, call.input.required("Name")?);
    notifications::check_name("topic", name)?;
    let (account, all) = (&call.host.account, topics::list(&store)?);
    // A topic keeps the region of its first creation.
    let existing = all
        .iter()
        .find(|topic| account.resource("sns", &topic.arn) == Some(name));
    let arn = existing.map_or_else(|| account.arn("sns", name), |topic| topic.arn.clone());
    if existing.is_none() && TOPICS_MAX <= all.len() {
        refuse!("TopicLimitExceeded", "A directory has at most {TOPICS_MAX} topics.");
    }
    records::update(&store, &topics::key(&arn), |record| {
        let topic = record.get_or_insert_with(|| Topic {
            arn: arn.clone(),
            ..Topic::default()
        });
        apply_attributes(topic, call.input)?;
        tagging::change(&mut topic.tags, call.input)
    })?;
    Ok(json!({"TopicArn": arn}))
}

fn delete(call: &Call<'_>) -> Result<Value> {
    records::delete(
        &call.host.home.store()?,
        &[topics::key(call.input.required("TopicArn")?)],
    )?;
    Ok(json!({}))
}

fn list(call: &Call<'_>) -> Result<Value> {
    let all = topics::list(&call.host.home.store()?)?;
    let (page, token) = listing::page_after(call.input.text("NextToken"), PAGE_ITEMS, all, |topic| topic.arn.clone())?;
    Ok(json!({"Topics": Value::from_iter(page.iter().map(|topic| json!({"TopicArn": topic.arn}))), "NextToken": token}))
}

fn get_attributes(call: &Call<'_>) -> Result<Value> {
    let topic = get(call.host, call.input.required("TopicArn")?)?;
    Ok(json!({"Attributes": {
        "TopicArn": topic.arn,
        "Owner": call.host.account.id,
        "DisplayName": topic.display_name,
        "Policy": EMPTY_POLICY,
        "SubscriptionsConfirmed": topic.subscribers.len().to_string(),
        "SubscriptionsPending": "0",
    }}))
}

fn set_attribute(call: &Call<'_>) -> Result<Value> {
    change(call.host, call.input.required("TopicArn")?, &|topic| {
        apply_attributes(topic, call.input).map(|()| json!({}))
    })
}

fn list_tags(call: &Call<'_>) -> Result<Value> {
    Ok(json!({"Tags": tagging::list(&get(call.host, call.input.required("ResourceArn")?)?.tags)}))
}

fn change_tags(call: &Call<'_>) -> Result<Value> {
    change(call.host, call.input.required("ResourceArn")?, &|topic| {
        tagging::change(&mut topic.tags, call.input).map(|()| json!({}))
    })
}

fn apply_attributes(topic: &mut Topic, input: Input<'_>) -> Result<()> {
    if let Some(name) = attribute(input, "DisplayName")? {
        if DISPLAY_NAME_CHARACTERS_MAX < name.chars().count() {
            refuse!(
                "InvalidParameter",
                "DisplayName has at most {DISPLAY_NAME_CHARACTERS_MAX} characters."
            );
        }
        name.clone_into(&mut topic.display_name);
    }
    Ok(())
}

/// The value that a request gives the one supported attribute. Any other is refused unless it is off.
pub(super) fn attribute<'a>(input: Input<'a>, supported: &str) -> Result<Option<&'a str>> {
    let map = input.0["Attributes"].as_object().into_iter().flatten();
    let single = input
        .text("AttributeName")
        .map(|name| (name, input.text("AttributeValue")));
    let mut found = None;
    for (name, value) in map.map(|(name, value)| (name.as_str(), value.as_str())).chain(single) {
        match value.unwrap_or_default() {
            value if name == supported => found = Some(value),
            "" | "0" | "false" => {}
            _ => refuse!("InvalidParameter", "Borealis does not support the attribute {name}."),
        }
    }
    Ok(found)
}

pub(super) fn get(host: &Host, arn: &str) -> Result<Topic> {
    Ok(topics::find(&host.home.store()?, arn)?.ok_or_else(missing)?)
}

/// Changes an existing topic, and returns the response that `change` gives.
pub(super) fn change(host: &Host, arn: &str, change: &dyn Fn(&mut Topic) -> Result<Value>) -> Result<Value> {
    records::update(&host.home.store()?, &topics::key(arn), |record| {
        change(record.as_mut().ok_or_else(missing)?)
    })
}

fn missing() -> ApiError {
    ApiError::new("NotFound", "Topic does not exist.")
}
