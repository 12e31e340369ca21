//! Operations on event subscriptions.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::clusters::SourceKind;
use crate::instances::Named;
use crate::time::Time;

operations! {
    /// An operation on event subscriptions.
    NotificationRequest {
        Query ListSubscriptions -> Vec<Subscription>;
        Change AddSubscription -> Subscription;
        Change ChangeSubscription -> Subscription;
        Change RemoveSubscription -> Named;
    }
}

/// Lists the subscriptions by name.
#[derive(Clone, Serialize, Deserialize)]
pub struct ListSubscriptions;

/// Sends future events to a destination.
#[derive(Clone, Serialize, Deserialize)]
pub struct AddSubscription {
    /// Up to 255 letters, digits, hyphens and underscores.
    pub name: String,
    /// An HTTP or HTTPS URL, or the ARN of a topic.
    pub destination: String,
    /// The events that it gets.
    pub filter: EventFilter,
    /// Whether events are sent.
    pub is_enabled: bool,
}

/// Changes what is given, and keeps the rest of a subscription.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ChangeSubscription {
    /// The subscription.
    pub name: String,
    /// Its new destination.
    pub destination: Option<String>,
    /// Its new kind of sources.
    pub source_kind: Option<SourceKind>,
    /// A source to add.
    pub add_source: Option<String>,
    /// A source to remove.
    pub remove_source: Option<String>,
    /// Its new categories.
    pub categories: Option<BTreeSet<Category>>,
    /// Whether events are sent.
    pub is_enabled: Option<bool>,
}

/// Removes a subscription. Notifications that are already queued are still sent.
#[derive(Clone, Serialize, Deserialize)]
pub struct RemoveSubscription {
    /// The subscription.
    pub name: String,
}

/// Where some of the events are sent.
#[derive(Clone, Serialize, Deserialize)]
pub struct Subscription {
    /// Its name.
    pub name: String,
    /// A URL or the ARN of a topic. In the result of an operation it is [`redacted`].
    pub destination: String,
    /// The events that it gets.
    pub filter: EventFilter,
    /// Whether events are sent. Those that happen while it is disabled are never sent.
    pub is_enabled: bool,
    /// When it was added.
    pub created_at: Time,
}

/// The conditions that an event must meet. An empty one admits every event.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct EventFilter {
    /// The kind of its source.
    pub source_kind: Option<SourceKind>,
    /// The names of sources of that kind. Without a kind they are clusters, each with its instances and snapshots.
    pub sources: BTreeSet<String>,
    /// Its possible categories.
    pub categories: BTreeSet<Category>,
}

/// The categories of events, which are those of RDS.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Category {
    /// A start, a stop or a restart.
    Availability,
    /// A backtrack.
    Backtrack,
    /// A backup, a snapshot or an export.
    Backup,
    /// A changed setting, password or endpoint.
    ConfigurationChange,
    /// A new cluster or instance.
    Creation,
    /// A removed cluster, instance or snapshot.
    Deletion,
    /// A new writer.
    Failover,
    /// A job or a change that has failed.
    Failure,
    /// An upgrade or other maintenance.
    Maintenance,
    /// Anything else.
    Notification,
    /// A restore or a clone.
    Restoration,
}

impl Category {
    /// Every category.
    pub const ALL: [Category; 11] = {
        use Category::*;
        [
            Availability,
            Backtrack,
            Backup,
            ConfigurationChange,
            Creation,
            Deletion,
            Failover,
            Failure,
            Maintenance,
            Notification,
            Restoration,
        ]
    };
}

/// A destination without the parts of a URL that can hold a token: its credentials, its path and its query.
pub fn redacted(destination: &str) -> String {
    let Some((scheme, rest)) = destination.split_once("://") else {
        return destination.to_owned();
    };
    let (authority, path) = rest.split_at(rest.find(['/', '\\', '?', '#']).unwrap_or(rest.len()));
    let host = authority.rsplit_once('@').map_or(authority, |(_, host)| host);
    format!("{scheme}://{host}{}", if path.len() <= 1 { path } else { "/***" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_scheme_and_the_host_of_a_url_are_shown() {
        assert_eq!(
            redacted("https://me:p@ss@example.com:8443/a@b"),
            "https://example.com:8443/***"
        );
        assert_eq!(redacted("http://[::1]?token=1"), "http://[::1]/***");
        for destination in ["http://example.com/", "arn:aws:sns:us-east-1:000000000000:ops"] {
            assert_eq!(redacted(destination), destination);
        }
    }
}
