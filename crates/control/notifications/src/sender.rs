//! Empties the queue. Each URL is served by a thread of its own, so a receiver that hangs delays no other.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use cluster_records::records;
use control_api::notifications::redacted;
use control_api::time::Time;
use metadata_store::{Connection, Entry, Store};

use crate::config::{IDLE_WAIT, QUEUED_MAX, REQUESTS_MAX, RETRY_PAUSE_MAX, RETRY_PERIOD};
use crate::queue::{self, Notification};
use crate::topics::Subscriber;
use crate::webhook::{Response, Webhook};

/// How soon the end of a running attempt is noticed.
const ATTEMPT_POLL: Duration = Duration::from_millis(500);

/// The notifications for one URL, oldest first.
type Backlog = Vec<(Arc<Notification>, Subscriber)>;

/// The attempts that are running or have failed, by URL. Only one host should run a sender.
#[derive(Default)]
pub struct Sender {
    running: BTreeMap<String, JoinHandle<Result<()>>>,
    failing: BTreeMap<String, Retry>,
}

struct Retry {
    pause: Duration,
    due: Instant,
}

impl Sender {
    /// Starts the attempts that are due, and then waits until there may be more to do.
    pub fn step(&mut self, store: &Connection) -> Result<()> {
        // This precedes the read, which therefore lacks what the ended attempts have delivered.
        self.collect_ended();
        let queued = store.read(queue::PREFIX).map_err(records::explain)?;
        let backlogs = backlogs(store, queued.entries)?;
        self.failing.retain(|url, _| backlogs.contains_key(url));
        let mut wait = IDLE_WAIT;
        for (url, backlog) in backlogs {
            let pause = self
                .failing
                .get(&url)
                .and_then(|retry| retry.due.checked_duration_since(Instant::now()));
            wait = wait.min(pause.unwrap_or(ATTEMPT_POLL));
            if pause.is_none() && !self.running.contains_key(&url) && self.running.len() < REQUESTS_MAX {
                let (store, own) = (store.clone(), url.clone());
                let thread = std::thread::Builder::new().name("webhook".to_owned());
                self.running
                    .insert(url, thread.spawn(move || attempt(&store, &own, &backlog))?);
            }
        }
        store
            .wait(queue::PREFIX, queued.revision, wait)
            .map_err(records::explain)?;
        Ok(())
    }

    fn collect_ended(&mut self) {
        let ended: BTreeMap<_, _>;
        (ended, self.running) = std::mem::take(&mut self.running)
            .into_iter()
            .partition(|(_, thread)| thread.is_finished());
        for (url, thread) in ended {
            let previous = self.failing.remove(&url);
            if let Err(error) = thread
                .join()
                .unwrap_or_else(|_| Err(anyhow!("the thread has panicked")))
            {
                let pause = previous.map_or(Duration::from_secs(1), |retry| RETRY_PAUSE_MAX.min(retry.pause * 2));
                tracing::warn!(url = redacted(&url), "notification.retry: {error:#}");
                let due = Instant::now() + pause;
                self.failing.insert(url, Retry { pause, due });
            }
        }
    }
}

/// Groups the queue by URL, after discarding what exceeds its limit.
fn backlogs(store: &dyn Store, mut entries: Vec<Entry>) -> Result<BTreeMap<String, Backlog>> {
    let surplus = Vec::from_iter(
        entries
            .drain(..entries.len().saturating_sub(QUEUED_MAX))
            .map(|entry| entry.key),
    );
    if !surplus.is_empty() {
        tracing::warn!(count = surplus.len(), "notification.discard: the queue is full");
        records::delete(store, &surplus)?;
    }
    let mut backlogs = BTreeMap::<_, Backlog>::new();
    for entry in entries {
        let notification = Arc::new(records::parse::<Notification>(&entry)?);
        for receiver in &notification.pending {
            let backlog = backlogs.entry(receiver.url.clone()).or_default();
            backlog.push((Arc::clone(&notification), receiver.clone()));
        }
    }
    Ok(backlogs)
}

/// Notifications expire only after a failure, so those that were queued before a long shutdown get one attempt.
fn attempt(store: &dyn Store, url: &str, backlog: &Backlog) -> Result<()> {
    let mut rest = backlog.iter().peekable();
    let outcome = Webhook::new(url).and_then(|webhook| {
        while let Some((notification, receiver)) = rest.peek() {
            if let Response::Rejected(status) = webhook.post(notification, receiver)? {
                tracing::warn!(
                    url = redacted(url),
                    "notification.discard: the receiver responded with {status}"
                );
            }
            notification.complete(store, url)?;
            rest.next();
        }
        Ok(())
    });
    for (expired, _) in rest.filter(|(notification, _)| notification.queued_at.0 + RETRY_PERIOD < Time::now().0) {
        tracing::warn!(url = redacted(url), "notification.discard: its retry period has ended");
        expired.complete(store, url)?;
    }
    outcome
}

#[cfg(test)]
mod tests {
    use metadata_store::{MemoryStore, Transaction};

    use super::*;

    #[test]
    fn a_full_queue_loses_its_oldest_notifications() -> Result<()> {
        let (store, url) = (MemoryStore::default(), "http://receiver.invalid/");
        for number in 0..QUEUED_MAX + 2 {
            let mut transaction = Transaction::default();
            queue::enqueue(&store, &mut transaction, url, "test", &number.into())?;
            records::commit(&store, &transaction)?;
        }
        let (oldest, _) = &backlogs(&store, records::read(&store, queue::PREFIX)?)?[url][0];
        assert_eq!(oldest.message, "2");
        oldest.complete(&store, url)?;
        assert_eq!(records::read(&store, queue::PREFIX)?.len(), QUEUED_MAX - 1);
        Ok(())
    }
}
