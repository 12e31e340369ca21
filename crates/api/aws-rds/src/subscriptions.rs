//! The actions on event subscriptions, and the threads that serve them.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use api_service::errors::Recode;
use api_service::{Action, Call, Host, listing, refuse};
use control_api::ErrorCode;
use control_api::clusters::SourceKind;
use control_api::notifications::{
    AddSubscription, ChangeSubscription, ListSubscriptions, RemoveSubscription, Subscription,
};
use notifications::Sender;
use serde_json::{Value, json};

use crate::events;
use crate::model::aspect::Aspect;
use crate::model::inventory::Inventory;
use crate::model::names::Kind;
use crate::model::tag_sets;

pub(crate) const ACTIONS: &[Action] = &[
    Action::write(
        "CreateEventSubscription",
        create,
        "SubscriptionName SnsTopicArn SourceType EventCategories SourceIds Enabled Tags",
    )
    .differs("SnsTopicArn can also be an HTTP or HTTPS URL. Notifications have no Event ID."),
    Action::read(
        "DescribeEventSubscriptions",
        describe,
        "SubscriptionName MaxRecords Marker",
    ),
    Action::write(
        "ModifyEventSubscription",
        modify,
        "SubscriptionName SnsTopicArn SourceType EventCategories Enabled",
    ),
    Action::write("DeleteEventSubscription", delete, "SubscriptionName"),
    Action::write(
        "AddSourceIdentifierToSubscription",
        add_source,
        "SubscriptionName SourceIdentifier",
    ),
    Action::write(
        "RemoveSourceIdentifierFromSubscription",
        remove_source,
        "SubscriptionName SourceIdentifier",
    ),
];

/// The pause between two steps of a thread. A step itself waits while there is no work.
const PAUSE: Duration = Duration::from_millis(250);

/// Lets subscriptions be tagged.
pub(crate) struct Subscriptions;

impl Aspect for Subscriptions {
    fn has_resource(&self, host: &Host, kind: Kind, name: &str) -> Result<bool> {
        Ok(kind == Kind::Subscription && host.run(None, ListSubscriptions)?.iter().any(|one| one.name == name))
    }
}

/// Starts one thread that queues events, and one that sends all notifications, including those of alarms.
pub(crate) fn start(host: &Arc<Host>) -> Result<()> {
    host.every("subscriptions", PAUSE, |host| match host.is_coordinator() {
        true => notifications::subscriptions::dispatch(&host.home.store()?, &|event| events::notification(host, event)),
        false => Ok(()),
    })?;
    let mut sender = Sender::default();
    host.every("notifications", PAUSE, move |host| match host.is_coordinator() {
        true => sender.step(&host.home.store()?),
        false => Ok(()),
    })
}

fn create(call: &Call<'_>) -> Result<Value> {
    let (tags, filter) = (
        tag_sets::parse(call.input)?,
        events::filter(call.input, &call.input.texts("SourceIds"))?,
    );
    check_sources(call.host, filter.source_kind, &filter.sources)?;
    let request = AddSubscription {
        name: call.input.required("SubscriptionName")?.to_owned(),
        destination: call.input.required("SnsTopicArn")?.to_owned(),
        filter,
        is_enabled: call.input.flag("Enabled").unwrap_or(true),
    };
    let added = call
        .host
        .run(None, request)
        .recode(ErrorCode::AlreadyExists, "SubscriptionAlreadyExist")
        .recode(ErrorCode::LimitExceeded, "EventSubscriptionQuotaExceeded")
        .recode(ErrorCode::NotFound, "SNSTopicArnNotFound")?;
    tag_sets::replace(call.host, Kind::Subscription, &added.name, &tags)?;
    Ok(response(call.host, &added))
}

fn describe(call: &Call<'_>) -> Result<Value> {
    let found = match call.input.has("SubscriptionName") {
        true => vec![named(call)?],
        false => call.host.run(None, ListSubscriptions)?,
    };
    let (found, marker) = listing::page(call.input, found, |one| one.name.clone())?;
    let described = found.iter().map(|one| description(call.host, one));
    Ok(json!({"EventSubscriptionsList": Value::from_iter(described), "Marker": marker}))
}

fn modify(call: &Call<'_>) -> Result<Value> {
    let (Subscription { name, filter, .. }, source_kind) = (named(call)?, events::source_kind(call.input)?);
    if source_kind.is_some() && source_kind != filter.source_kind {
        check_sources(call.host, source_kind, &filter.sources)?;
    }
    let request = ChangeSubscription {
        name,
        destination: call.input.text("SnsTopicArn").map(str::to_owned),
        source_kind,
        categories: call
            .input
            .has("EventCategories")
            .then_some(events::categories(call.input)?),
        is_enabled: call.input.flag("Enabled"),
        ..ChangeSubscription::default()
    };
    let changed = call
        .host
        .run(None, request)
        .recode(ErrorCode::NotFound, "SNSTopicArnNotFound")?;
    Ok(response(call.host, &changed))
}

fn delete(call: &Call<'_>) -> Result<Value> {
    let subscription = named(call)?;
    let name = subscription.name.clone();
    call.host
        .run(None, RemoveSubscription { name })
        .recode(ErrorCode::NotFound, "SubscriptionNotFound")?;
    tag_sets::delete(call.host, Kind::Subscription, &subscription.name)?;
    let mut response = response(call.host, &subscription);
    response["EventSubscription"]["Status"] = "deleting".into();
    Ok(response)
}

fn add_source(call: &Call<'_>) -> Result<Value> {
    let Subscription { name, filter, .. } = named(call)?;
    let add_source = Some(call.input.required("SourceIdentifier")?.to_owned());
    check_sources(call.host, filter.source_kind, &add_source)?;
    let request = ChangeSubscription {
        name,
        add_source,
        ..ChangeSubscription::default()
    };
    Ok(response(call.host, &call.host.run(None, request)?))
}

fn remove_source(call: &Call<'_>) -> Result<Value> {
    let request = ChangeSubscription {
        name: named(call)?.name,
        remove_source: Some(call.input.required("SourceIdentifier")?.to_owned()),
        ..ChangeSubscription::default()
    };
    let changed = call
        .host
        .run(None, request)
        .recode(ErrorCode::NotFound, "SourceNotFound")?;
    Ok(response(call.host, &changed))
}

fn named(call: &Call<'_>) -> Result<Subscription> {
    let name = call.input.required("SubscriptionName")?;
    let found = call
        .host
        .run(None, ListSubscriptions)?
        .into_iter()
        .find(|one| one.name == name);
    found.ok_or_else(|| Kind::Subscription.not_found(name))
}

/// A snapshot need not exist yet, because its first event is its creation.
fn check_sources<'a>(
    host: &Host,
    kind: Option<SourceKind>,
    sources: impl IntoIterator<Item = &'a String>,
) -> Result<()> {
    let inventory = Inventory::load(host)?;
    let exists = |source: &String| match kind {
        None | Some(SourceKind::Cluster) => inventory.clusters.iter().any(|cluster| cluster.name == *source),
        Some(SourceKind::Instance) => inventory
            .instances()
            .any(|(_, instance)| instance.identifier == *source),
        Some(SourceKind::Snapshot) => true,
    };
    match sources.into_iter().find(|source| !exists(source)) {
        Some(missing) => refuse!("SourceNotFound", "Could not find source: {missing}"),
        None => Ok(()),
    }
}

fn response(host: &Host, subscription: &Subscription) -> Value {
    json!({"EventSubscription": description(host, subscription)})
}

fn description(host: &Host, subscription: &Subscription) -> Value {
    let filter = &subscription.filter;
    json!({
        "CustomerAwsId": host.account.id,
        "CustSubscriptionId": subscription.name,
        "EventSubscriptionArn": Kind::Subscription.arn(host, &subscription.name),
        "SnsTopicArn": subscription.destination,
        "Status": "active",
        "Enabled": subscription.is_enabled,
        "SubscriptionCreationTime": subscription.created_at,
        "SourceType": filter.source_kind.map(events::source_type),
        "SourceIdsList": filter.sources,
        "EventCategoriesList": Value::from_iter(filter.categories.iter().map(events::category_name)),
    })
}
