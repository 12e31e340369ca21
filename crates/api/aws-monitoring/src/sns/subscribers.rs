//! The actions on the subscriptions of topics.

use anyhow::Result;
use api_service::{Access, Action, ApiError, Call, Input, listing, refuse};
use cluster_records::identity::new_id;
use control_api::notifications::redacted;
use notifications::config::SUBSCRIBERS_MAX;
use notifications::topics::Subscriber;
use serde_json::{Value, json};

use super::topics::{self, PAGE_ITEMS};

pub(super) const ACTIONS: &[Action] = &[
    Action::write(
        "Subscribe",
        subscribe,
        "TopicArn Protocol Endpoint Attributes ReturnSubscriptionArn",
    )
    .differs("The protocols are http and https. A subscription needs no confirmation, and messages are not signed."),
    Action::write("Unsubscribe", unsubscribe, "SubscriptionArn"),
    Action::read("ListSubscriptions", list, "NextToken"),
    Action::read("ListSubscriptionsByTopic", list, "TopicArn NextToken"),
    Action::read("GetSubscriptionAttributes", get_attributes, "SubscriptionArn"),
    Action::write(
        "SetSubscriptionAttributes",
        set_attribute,
        "SubscriptionArn AttributeName AttributeValue",
    )
    .differs("Only RawMessageDelivery can be set."),
];

fn subscribe(call: &Call<'_>) -> Result<Value> {
    let url = call.input.required("Endpoint")?;
    notifications::check_url(url)?;
    if call.input.required("Protocol")? != protocol(url) {
        refuse!(
            "InvalidParameter",
            "Protocol must be the scheme of Endpoint, which is http or https."
        );
    }
    topics::change(call.host, call.input.required("TopicArn")?, &|topic| {
        let arn = match topic.subscribers.iter().find(|(_, subscriber)| subscriber.url == url) {
            Some((arn, _)) => arn.clone(),
            None if topic.subscribers.len() < SUBSCRIBERS_MAX => format!("{}:{}", topic.arn, new_id()?),
            None => refuse!(
                "SubscriptionLimitExceeded",
                "A topic has at most {SUBSCRIBERS_MAX} subscriptions."
            ),
        };
        let new = Subscriber {
            url: url.to_owned(),
            is_raw: false,
        };
        apply_attributes(topic.subscribers.entry(arn.clone()).or_insert(new), call.input)?;
        Ok(json!({"SubscriptionArn": arn}))
    })
}

fn unsubscribe(call: &Call<'_>) -> Result<Value> {
    let arn = call.input.required("SubscriptionArn")?;
    topics::change(call.host, topic_of(arn), &|topic| {
        topic.subscribers.remove(arn);
        Ok(json!({}))
    })
}

fn list(call: &Call<'_>) -> Result<Value> {
    let topics = match call.input.text("TopicArn") {
        Some(arn) => vec![topics::get(call.host, arn)?],
        None => notifications::topics::list(&call.host.home.store()?)?,
    };
    let all = Vec::from_iter(topics.into_iter().flat_map(|topic| topic.subscribers));
    let (page, token) = listing::page_after(call.input.text("NextToken"), PAGE_ITEMS, all, |(arn, _)| arn.clone())?;
    let described = page.iter().map(|(arn, subscriber)| description(call, arn, subscriber));
    Ok(json!({"Subscriptions": Value::from_iter(described), "NextToken": token}))
}

fn get_attributes(call: &Call<'_>) -> Result<Value> {
    let arn = call.input.required("SubscriptionArn")?;
    let subscriber = topics::get(call.host, topic_of(arn))?
        .subscribers
        .remove(arn)
        .ok_or_else(missing)?;
    let mut attributes = description(call, arn, &subscriber);
    attributes["RawMessageDelivery"] = subscriber.is_raw.to_string().into();
    attributes["PendingConfirmation"] = "false".into();
    Ok(json!({"Attributes": attributes}))
}

fn set_attribute(call: &Call<'_>) -> Result<Value> {
    let arn = call.input.required("SubscriptionArn")?;
    topics::change(call.host, topic_of(arn), &|topic| {
        apply_attributes(topic.subscribers.get_mut(arn).ok_or_else(missing)?, call.input)?;
        Ok(json!({}))
    })
}

fn apply_attributes(subscriber: &mut Subscriber, input: Input<'_>) -> Result<()> {
    if let Some(text) = topics::attribute(input, "RawMessageDelivery")? {
        subscriber.is_raw = text
            .parse()
            .map_err(|_| ApiError::invalid("RawMessageDelivery must be true or false."))?;
    }
    Ok(())
}

/// Terraform compares `Endpoint` with its configuration, so an administrator gets the complete URL.
fn description(call: &Call<'_>, arn: &str, Subscriber { url, .. }: &Subscriber) -> Value {
    json!({
        "SubscriptionArn": arn,
        "TopicArn": topic_of(arn),
        "Owner": call.host.account.id,
        "Protocol": protocol(url),
        "Endpoint": if call.access == Access::Write { url.clone() } else { redacted(url) },
    })
}

fn topic_of(subscription_arn: &str) -> &str {
    subscription_arn.rsplit_once(':').unwrap_or_default().0
}

fn protocol(url: &str) -> &str {
    url.split_once(':').unwrap_or_default().0
}

fn missing() -> ApiError {
    ApiError::new("NotFound", "Subscription does not exist.")
}
