//! Operations on event subscriptions.

use anyhow::{Context as _, Result};
use cluster_records::records;
use control_api::instances::Named;
use control_api::notifications::{
    AddSubscription, ChangeSubscription, EventFilter, ListSubscriptions, NotificationRequest, RemoveSubscription,
    Subscription, redacted,
};
use control_api::time::Time;
use control_api::{Error, Plan, error, require};
use metadata_store::Store;
use notifications::config::{SOURCES_MAX, SUBSCRIPTIONS_MAX};
use notifications::subscriptions::{self, key};
use notifications::{check_destination, check_name};
use serde_json::Value;

use crate::context::{Change, Context, Query};

const SOURCE_BYTES_MAX: usize = 255;

pub(crate) fn dispatch(context: &Context<'_>, request: NotificationRequest) -> Result<Value> {
    match request {
        NotificationRequest::ListSubscriptions(request) => context.query(*request),
        NotificationRequest::AddSubscription(request) => context.change(*request),
        NotificationRequest::ChangeSubscription(request) => context.change(*request),
        NotificationRequest::RemoveSubscription(request) => context.change(*request),
    }
}

impl Query for ListSubscriptions {
    fn run(self, context: &Context<'_>) -> Result<Vec<Subscription>> {
        Ok(subscriptions::list(&context.home.store()?)?.iter().map(shown).collect())
    }
}

impl Change for AddSubscription {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let store = context.home.store()?;
        check_name("subscription", &self.name)?;
        check_destination(&store, &self.destination)?;
        check_filter(&self.filter)?;
        let existing = subscriptions::list(&store)?;
        if existing.iter().any(|one| one.name == self.name) {
            return Err(taken(&self.name).into());
        }
        require!(
            existing.len() < SUBSCRIPTIONS_MAX,
            LimitExceeded,
            "a directory has at most {SUBSCRIPTIONS_MAX} subscriptions"
        );
        Ok(Plan::new(format!("send events to {}", redacted(&self.destination))))
    }

    fn apply(self, context: &Context<'_>) -> Result<Subscription> {
        self.plan(context)?;
        let added = Subscription {
            name: self.name,
            destination: self.destination,
            filter: self.filter,
            is_enabled: self.is_enabled,
            created_at: Time::now(),
        };
        records::update(&context.home.store()?, &key(&added.name), |record| match record {
            Some(_) => Err(taken(&added.name).into()),
            None => Ok(shown(record.insert(added.clone()))),
        })
    }
}

impl Change for ChangeSubscription {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let store = context.home.store()?;
        change(&store, self, &mut find(&store, &self.name)?)?;
        Ok(Plan::new(format!("change the subscription {}", self.name)))
    }

    fn apply(self, context: &Context<'_>) -> Result<Subscription> {
        let store = context.home.store()?;
        records::update(&store, &key(&self.name), |record| {
            let subscription = record.as_mut().context(missing(&self.name))?;
            change(&store, &self, subscription)?;
            Ok(shown(subscription))
        })
    }
}

impl Change for RemoveSubscription {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        find(&context.home.store()?, &self.name)?;
        Ok(Plan::new(format!("remove the subscription {}", self.name)))
    }

    fn apply(self, context: &Context<'_>) -> Result<Named> {
        self.plan(context)?;
        records::delete(&context.home.store()?, &[key(&self.name)])?;
        Ok(Named { name: self.name })
    }
}

fn change(store: &dyn Store, request: &ChangeSubscription, subscription: &mut Subscription) -> Result<()> {
    if let Some(destination) = &request.destination {
        check_destination(store, destination)?;
        subscription.destination.clone_from(destination);
    }
    subscription.is_enabled = request.is_enabled.unwrap_or(subscription.is_enabled);
    let filter = &mut subscription.filter;
    filter.source_kind = request.source_kind.or(filter.source_kind);
    filter.sources.extend(request.add_source.clone());
    if let Some(source) = &request.remove_source {
        require!(
            filter.sources.remove(source),
            NotFound,
            "{source:?} is no source of this subscription"
        );
    }
    if let Some(categories) = &request.categories {
        filter.categories.clone_from(categories);
    }
    check_filter(filter)
}

fn check_filter(filter: &EventFilter) -> Result<()> {
    require!(
        filter.sources.len() <= SOURCES_MAX,
        InvalidArgument,
        "a subscription has at most {SOURCES_MAX} sources"
    );
    let is_name =
        |source: &String| (1..=SOURCE_BYTES_MAX).contains(&source.len()) && !source.contains(char::is_control);
    require!(
        filter.sources.iter().all(is_name),
        InvalidArgument,
        "a source's name has 1 to {SOURCE_BYTES_MAX} bytes, and no control characters"
    );
    Ok(())
}

fn find(store: &dyn Store, name: &str) -> Result<Subscription> {
    Ok(records::get(store, &key(name))?.context(missing(name))?.0)
}

fn shown(subscription: &Subscription) -> Subscription {
    Subscription {
        destination: redacted(&subscription.destination),
        ..subscription.clone()
    }
}

fn missing(name: &str) -> Error {
    error!(NotFound, "there is no subscription {name:?}"; "`borealis subscription list` shows them")
}

fn taken(name: &str) -> Error {
    error!(AlreadyExists, "the subscription {name} exists already")
}
