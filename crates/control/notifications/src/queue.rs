//! The notifications that have yet to be delivered.

use anyhow::Result;
use cluster_records::identity::new_id;
use cluster_records::records;
use control_api::time::Time;
use metadata_store::{Store, Transaction};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::topics::{self, Subscriber};

pub(crate) const PREFIX: &str = "notifications/queue/";

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Notification {
    pub(crate) id: String,
    pub(crate) queued_at: Time,
    /// The ARN of the topic, if the destination is one.
    pub(crate) topic: Option<String>,
    pub(crate) subject: String,
    /// JSON text.
    pub(crate) message: String,
    /// The receivers that do not have it yet. The record is deleted with the last one.
    pub(crate) pending: Vec<Subscriber>,
}

/// Makes a notification part of the transaction that causes it, with at most one write.
pub fn enqueue(
    store: &dyn Store,
    transaction: &mut Transaction,
    destination: &str,
    subject: &str,
    message: &Value,
) -> Result<()> {
    let topic = topics::is_arn(destination).then(|| destination.to_owned());
    let pending = match &topic {
        Some(arn) => Vec::from_iter(topics::find(store, arn)?.unwrap_or_default().subscribers.into_values()),
        None => vec![Subscriber {
            url: destination.to_owned(),
            is_raw: true,
        }],
    };
    if pending.is_empty() {
        tracing::warn!(
            topic,
            "notification.discard: the topic is missing or has no subscribers"
        );
        return Ok(());
    }
    let notification = Notification {
        id: new_id()?,
        queued_at: Time::now(),
        topic,
        subject: subject.to_owned(),
        message: message.to_string(),
        pending,
    };
    transaction
        .put
        .push((notification.key(), serde_json::to_string(&notification)?));
    Ok(())
}

impl Notification {
    /// Records that it is no longer to be sent to this URL.
    pub(crate) fn complete(&self, store: &dyn Store, url: &str) -> Result<()> {
        records::update(store, &self.key(), |record: &mut Option<Notification>| {
            record.take_if(|stored| {
                stored.pending.retain(|receiver| receiver.url != url);
                stored.pending.is_empty()
            });
            Ok(())
        })
    }

    fn key(&self) -> String {
        format!("{PREFIX}{}", self.id)
    }
}
