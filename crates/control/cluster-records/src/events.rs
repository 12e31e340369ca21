//! The event log: what has happened to the clusters of a directory.

use anyhow::Result;
use control_api::clusters::Event;
use control_api::time::Time;
use jiff::SignedDuration;
use metadata_store::{Store, Transaction};

use crate::identity::{id_prefix, new_id};
use crate::layout::Layout;
use crate::records;

/// What the keys of events begin with. They sort by the time at which they were chosen.
pub const PREFIX: &str = "events/";
/// How long an event is kept, as in RDS.
pub const RETENTION: SignedDuration = SignedDuration::from_hours(14 * 24);
/// Beyond this number, the oldest events expire early.
pub const EVENTS_MAX: usize = 10_000;

/// Makes an event part of the transaction that causes it.
pub fn add(transaction: &mut Transaction, event: &Event) -> Result<()> {
    let key = format!("{PREFIX}{}", new_id()?);
    transaction.put.push((key, serde_json::to_string(event)?));
    Ok(())
}

/// Records an event by itself.
pub fn record(store: &dyn Store, event: &Event) -> Result<()> {
    let mut transaction = Transaction::default();
    add(&mut transaction, event)?;
    records::commit(store, &transaction).map(drop)
}

/// Records an event of a cluster from a task that must not wait for the metadata store. A failure is logged.
pub fn record_in_background(layout: &Layout, kind: &'static str, message: String) {
    let (layout, event) = (layout.clone(), Event::now(layout.name(), kind, message));
    tokio::task::spawn_blocking(move || {
        if let Err(error) = layout.store().and_then(|store| record(&store, &event)) {
            tracing::warn!(kind, "event.record: {error:#}");
        }
    });
}

/// All events, oldest first.
pub fn read(store: &dyn Store) -> Result<Vec<Event>> {
    let entries = records::read(store, PREFIX)?;
    let mut events = entries.iter().map(records::parse).collect::<Result<Vec<Event>>>()?;
    events.sort_by_key(|event| event.time);
    Ok(events)
}

/// Deletes the events that are too old or too many.
pub fn expire(store: &dyn Store, now: Time) -> Result<()> {
    let oldest_kept = format!("{PREFIX}{}", id_prefix(Time(now.0 - RETENTION)));
    let keys = Vec::from_iter(records::read(store, PREFIX)?.into_iter().map(|entry| entry.key));
    let expired_count = keys.partition_point(|key| *key < oldest_kept);
    records::delete(store, &keys[..expired_count.max(keys.len().saturating_sub(EVENTS_MAX))])
}

#[cfg(test)]
mod tests {
    use metadata_store::MemoryStore;

    use super::*;

    #[test]
    fn events_expire_after_their_retention_period() -> Result<()> {
        let store = MemoryStore::default();
        record(&store, &Event::now("main", "test", "something happened"))?;
        let later = |hours| Time(Time::now().0 + RETENTION + SignedDuration::from_hours(hours));
        expire(&store, later(-1))?;
        assert_eq!(read(&store)?.len(), 1);
        expire(&store, later(1))?;
        assert!(read(&store)?.is_empty());
        Ok(())
    }
}
