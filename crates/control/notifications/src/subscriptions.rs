//! The stored subscriptions, and the step that queues new events for them.

use std::collections::BTreeSet;

use anyhow::Result;
use cluster_records::{events, records};
use control_api::clusters::Event;
use control_api::notifications::Subscription;
use metadata_store::{Store, Transaction};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::config::IDLE_WAIT;
use crate::{matching, queue};

const PREFIX: &str = "notifications/subscriptions/";
const CURSOR: &str = "notifications/cursor";
const SUBJECT: &str = "RDS Notification Message";
/// The number of later events that may be committed before an event without hiding it.
const RECENT_MAX: usize = 256;
/// A transaction with this many notifications takes no further event, and so stays within the store's limit.
const BATCH_MAX: usize = 50;

/// The events that have been queued.
///
/// One key would not suffice, because events are not committed in the order of their keys. Nor would a revision, because revisions begin
/// again when the store moves to etcd or is recovered.
#[derive(Default, Serialize, Deserialize)]
struct Cursor {
    /// All events up to this key.
    through: String,
    /// The keys of the later ones.
    recent: BTreeSet<String>,
}

/// All subscriptions, with their complete URLs.
pub fn list(store: &dyn Store) -> Result<Vec<Subscription>> {
    records::list(store, PREFIX)
}

/// The key of a subscription's record.
pub fn key(name: &str) -> String {
    format!("{PREFIX}{name}")
}

/// Queues the new events with the text that `message` gives them, and then waits until there may be more.
pub fn dispatch(store: &dyn Store, message: &dyn Fn(&Event) -> Value) -> Result<()> {
    let stored = store.read(PREFIX).map_err(records::explain)?;
    let awaited = if stored.entries.is_empty() {
        PREFIX
    } else {
        events::PREFIX
    };
    if stored.entries.is_empty() || queue_batch(store, message)? {
        store
            .wait(awaited, stored.revision, IDLE_WAIT)
            .map_err(records::explain)?;
    }
    Ok(())
}

/// Returns whether no event is left.
fn queue_batch(store: &dyn Store, message: &dyn Fn(&Event) -> Value) -> Result<bool> {
    let (mut cursor, revision) = records::get::<Cursor>(store, CURSOR)?.unwrap_or_default();
    let mut entries = records::read(store, events::PREFIX)?;
    entries.retain(|entry| cursor.through < entry.key && !cursor.recent.contains(&entry.key));
    if entries.is_empty() {
        return Ok(true);
    }
    // Subscriptions are read after the events, so that none is missed that is older than one of them.
    let (subscriptions, mut entries) = (list(store)?, entries.into_iter());
    let mut transaction = Transaction::default();
    while transaction.put.len() < BATCH_MAX
        && let Some(entry) = entries.next()
    {
        let event: Event = records::parse(&entry)?;
        let wants = |one: &&Subscription| {
            one.is_enabled && one.created_at <= event.time && matching::admits(&one.filter, &event)
        };
        for subscription in subscriptions.iter().filter(wants) {
            queue::enqueue(
                store,
                &mut transaction,
                &subscription.destination,
                SUBJECT,
                &message(&event),
            )?;
        }
        cursor.add(entry.key);
    }
    transaction.expect.push((CURSOR.to_owned(), revision));
    transaction
        .put
        .push((CURSOR.to_owned(), serde_json::to_string(&cursor)?));
    Ok(records::try_commit(store, &transaction)?.is_some() && entries.next().is_none())
}

impl Cursor {
    fn add(&mut self, key: String) {
        self.recent.insert(key);
        if RECENT_MAX < self.recent.len()
            && let Some(oldest) = self.recent.pop_first()
        {
            self.through = oldest;
        }
    }
}

#[cfg(test)]
mod tests {
    use control_api::time::Time;
    use metadata_store::MemoryStore;

    use super::*;

    #[test]
    fn each_later_event_is_queued_once_even_if_it_is_committed_out_of_order() -> Result<()> {
        let (store, event) = (MemoryStore::default(), || {
            Event::now("main", "test", "something happened")
        });
        let queued_count = || {
            while !queue_batch(&store, &|_| Value::Null)? {}
            records::read(&store, queue::PREFIX).map(|entries| entries.len())
        };
        events::record(
            &store,
            &Event {
                time: Time::of_micros(1),
                ..event()
            },
        )?;
        let subscription = Subscription {
            name: "all".to_owned(),
            destination: "http://receiver.invalid/".to_owned(),
            filter: Default::default(),
            is_enabled: true,
            created_at: Time::of_micros(2),
        };
        records::update(&store, &key("all"), |record| Ok(record.replace(subscription.clone())))?;
        (0..RECENT_MAX).try_for_each(|_| events::record(&store, &event()))?;
        let mut late = Transaction::default();
        events::add(&mut late, &event())?;
        events::record(&store, &event())?;
        assert_eq!(queued_count()?, RECENT_MAX + 1);
        records::commit(&store, &late)?;
        assert_eq!([queued_count()?, queued_count()?], [RECENT_MAX + 2; 2]);
        Ok(())
    }
}
