//! Topics: named lists of URLs, to which the AWS APIs refer by ARN.

use std::collections::BTreeMap;

use anyhow::Result;
use cluster_records::records;
use metadata_store::Store;
use serde::{Deserialize, Serialize};

const PREFIX: &str = "notifications/topics/";

/// A destination that stands for its subscribers.
#[derive(Default, Serialize, Deserialize)]
pub struct Topic {
    /// Its ARN.
    pub arn: String,
    /// A description.
    pub display_name: String,
    /// The operator's labels.
    pub tags: BTreeMap<String, String>,
    /// Its subscribers, by the ARNs of their subscriptions.
    pub subscribers: BTreeMap<String, Subscriber>,
}

/// A receiver of notifications.
#[derive(Clone, Serialize, Deserialize)]
pub struct Subscriber {
    /// Where they are posted.
    pub url: String,
    /// Whether it gets only the message, without SNS's envelope.
    pub is_raw: bool,
}

/// All topics.
pub fn list(store: &dyn Store) -> Result<Vec<Topic>> {
    records::list(store, PREFIX)
}

/// The topic with this ARN.
pub fn find(store: &dyn Store, arn: &str) -> Result<Option<Topic>> {
    Ok(records::get(store, &key(arn))?.map(|(topic, _)| topic))
}

/// The key of a topic's record.
pub fn key(arn: &str) -> String {
    format!("{PREFIX}{arn}")
}

pub(crate) fn is_arn(destination: &str) -> bool {
    destination.starts_with("arn:")
}
