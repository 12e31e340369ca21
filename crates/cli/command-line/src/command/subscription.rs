//! `borealis subscription`: sends events to URLs.

use std::process::ExitCode;

use anyhow::Result;
use clap::Subcommand;
use control_api::notifications::{
    AddSubscription, Category, ChangeSubscription, EventFilter, ListSubscriptions, RemoveSubscription, Subscription,
};
use control_api::word;

use crate::session::Session;

/// The help of `subscription`.
pub const HELP: &str = "\
The API process sends each event as JSON in a POST request, and retries for an hour. A URL's path and password are never shown.
The categories are availability, backtrack, backup, configuration-change, creation, deletion, failover, failure, maintenance,
notification and restoration.

Examples:
  borealis subscription add audit https://example.com/events
  borealis subscription add pager https://example.com/page --category failover,failure --source main";

/// The subcommands of `borealis subscription`.
#[derive(Subcommand)]
pub enum SubscriptionCommand {
    /// List the subscriptions.
    List,
    /// Send future events to a URL.
    Add {
        /// Its name, of letters, digits, `-` and `_`.
        name: String,
        /// An HTTP or HTTPS URL, or the ARN of an SNS topic.
        url: String,
        /// Send only the events of these categories.
        #[arg(long, value_delimiter = ',', value_parser = category)]
        category: Vec<Category>,
        /// Send only the events of these clusters, and of their instances and snapshots.
        #[arg(long, value_name = "CLUSTER", value_delimiter = ',')]
        source: Vec<String>,
    },
    /// Stop sending events, and keep the subscription.
    Disable {
        /// Its name.
        name: String,
    },
    /// Send future events again.
    Enable {
        /// Its name.
        name: String,
    },
    /// Remove a subscription.
    Remove {
        /// Its name.
        name: String,
    },
}

/// Runs the command.
pub fn run(session: &Session, command: SubscriptionCommand) -> Result<ExitCode> {
    let switch = |name, is_enabled| ChangeSubscription {
        name,
        is_enabled: Some(is_enabled),
        ..ChangeSubscription::default()
    };
    match command {
        SubscriptionCommand::List => session.run(ListSubscriptions, |all| all.iter().for_each(print_row)),
        SubscriptionCommand::Add {
            name,
            url,
            category,
            source,
        } => {
            let filter = EventFilter {
                source_kind: None,
                sources: source.into_iter().collect(),
                categories: category.into_iter().collect(),
            };
            session.run(
                AddSubscription {
                    name,
                    destination: url,
                    filter,
                    is_enabled: true,
                },
                print_row,
            )
        }
        SubscriptionCommand::Disable { name } => session.run(switch(name, false), print_row),
        SubscriptionCommand::Enable { name } => session.run(switch(name, true), print_row),
        SubscriptionCommand::Remove { name } => session.run(RemoveSubscription { name }, |removed| {
            println!("subscription {} is removed", removed.name);
        }),
    }
}

fn category(name: &str) -> serde_json::Result<Category> {
    serde_json::from_value(name.into())
}

fn print_row(subscription: &Subscription) {
    let Subscription {
        name,
        destination,
        filter,
        ..
    } = subscription;
    let listed = |names: Vec<String>| {
        if names.is_empty() {
            "all".to_owned()
        } else {
            names.join(", ")
        }
    };
    let state = if subscription.is_enabled { "enabled" } else { "disabled" };
    let categories = listed(filter.categories.iter().map(word).collect());
    let kind = filter.source_kind.as_ref().map_or("source".to_owned(), word);
    let sources = listed(filter.sources.iter().cloned().collect());
    println!("{name:<16} {state:<8} {destination}  categories: {categories}; {kind}s: {sources}");
}
