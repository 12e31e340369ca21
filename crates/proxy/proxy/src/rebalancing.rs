//! Moves the existing sessions of the reader endpoint and of the custom ones when their instances change.
//!
//! Each proxy balances the clients that have connected to it, on whichever host their instances run. It asks some sessions to move, and
//! each chooses its destination once it is detached. A session that is pinned or in a long transaction does not react, so the next round
//! asks others in its place.
//!
//! Invariant: the rounds after one change ask each session at most once. Nothing runs after them until the next change.

mod choice;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use metadata_store::message::Instance;
use telemetry::metrics::Scrape;
use tokio::sync::Notify;

use crate::lock::locked;
use crate::metrics::{ENDPOINT_SESSIONS, REBALANCED};
pub use choice::Rebalancing;
use choice::{Counts, evenly_spaced};

/// The time that sessions have to react. A multiplexed group returns its members within a second.
pub(crate) const ROUND_PAUSE: Duration = Duration::from_secs(2);

/// The balancers of a proxy, by the ports of their endpoints.
#[derive(Default)]
pub(crate) struct Balancers(Mutex<BTreeMap<u16, Weak<Balancer>>>);

/// The sessions of one endpoint.
#[derive(Default)]
pub(crate) struct Balancer(Mutex<Table>);

#[derive(Default)]
struct Table {
    wanted: Rebalancing,
    /// By the instance's name, and then in the order of their arrival there. No inner map is empty.
    sessions: BTreeMap<String, BTreeMap<u64, Arc<Request>>>,
    next_id: u64,
    /// The sessions from this id on have chosen their instance after the last change.
    first_settled_id: u64,
}

/// The request to one session to move.
#[derive(Default)]
struct Request {
    is_pending: AtomicBool,
    wakeup: Notify,
}

/// Counts a session on its instance until it is dropped. The default is for a session that this proxy does not balance.
#[derive(Default)]
pub(crate) struct Placement(Option<Box<Row>>);

struct Row {
    balancer: Arc<Balancer>,
    instance: String,
    id: u64,
    request: Arc<Request>,
}

impl Balancers {
    pub(crate) fn add(&self, port: u16) -> Arc<Balancer> {
        let (mut all, balancer) = (locked(&self.0), Arc::default());
        all.retain(|_, known| known.strong_count() != 0);
        all.insert(port, Arc::downgrade(&balancer));
        balancer
    }

    pub(crate) fn sample(&self, scrape: &mut Scrape) {
        for (port, balancer) in &*locked(&self.0) {
            let Some(balancer) = balancer.upgrade() else { continue };
            for (instance, count) in locked(&balancer.0).counts() {
                scrape.set(&ENDPOINT_SESSIONS, &[instance, &port.to_string()], count as u64);
            }
        }
    }
}

impl Balancer {
    pub(crate) fn place(self: &Arc<Balancer>, instance: &Instance) -> Placement {
        let request = Arc::default();
        Placement(Some(Box::new(Row {
            balancer: self.clone(),
            instance: instance.name.clone(),
            id: locked(&self.0).insert(&instance.name, &request),
            request,
        })))
    }

    /// Begins a new series of rounds.
    pub(crate) fn note_change(&self, wanted: Rebalancing) {
        let mut table = locked(&self.0);
        (table.wanted, table.first_settled_id) = (wanted, table.next_id);
    }

    /// Asks as many further sessions to move as the instances have too many. Returns whether it has asked any.
    pub(crate) fn run_round(&self) -> bool {
        let (table, mut has_asked) = (locked(&self.0), false);
        for (instance, surplus) in table.wanted.surpluses(&table.counts()) {
            let unsettled = table.sessions[instance].range(..table.first_settled_id);
            let unasked = Vec::from_iter(unsettled.filter(|(_, request)| !request.is_pending()));
            for index in evenly_spaced(surplus, unasked.len()) {
                unasked[index].1.send();
                has_asked = true;
            }
        }
        has_asked
    }
}

impl Table {
    fn counts(&self) -> Counts<'_> {
        let instances = self.sessions.iter();
        instances.map(|(name, all)| (name.as_str(), all.len())).collect()
    }

    fn insert(&mut self, instance: &str, request: &Arc<Request>) -> u64 {
        // Its login may have begun before the change.
        if self.wanted.empties(instance) {
            request.send();
        }
        let id = self.next_id;
        self.next_id += 1;
        let sessions = self.sessions.entry(instance.to_owned()).or_default();
        sessions.insert(id, request.clone());
        id
    }

    fn remove(&mut self, instance: &str, id: u64) {
        let sessions = self.sessions.get_mut(instance).expect("a row is in its table");
        sessions.remove(&id);
        if sessions.is_empty() {
            self.sessions.remove(instance);
        }
    }
}

impl Request {
    fn is_pending(&self) -> bool {
        self.is_pending.load(Ordering::Acquire)
    }

    fn send(&self) {
        self.is_pending.store(true, Ordering::Release);
        self.wakeup.notify_one();
    }
}

impl Placement {
    /// Returns once the session is asked to move, and at once until [`Placement::choose`] is called. Cancel-safe.
    pub(crate) async fn asked_to_move(&self) {
        let Some(row) = &self.0 else {
            return std::future::pending().await;
        };
        while !row.request.is_pending() {
            row.request.wakeup.notified().await;
        }
    }

    /// Returns a better instance for a session that has no backend, and counts the session there.
    pub(crate) fn choose(&mut self) -> Option<Instance> {
        let destination = self.relocate(|table, from| table.wanted.destination(&table.counts(), from).cloned());
        destination.inspect(|_| REBALANCED.increment())
    }

    /// Counts the session on this instance.
    pub(crate) fn note_instance(&mut self, instance: &Instance) {
        if self.0.as_ref().is_some_and(|row| row.instance != instance.name) {
            self.relocate(|_, _| Some(instance.clone()));
        }
    }

    fn relocate(&mut self, choose: impl FnOnce(&Table, &str) -> Option<Instance>) -> Option<Instance> {
        let row = self.0.as_deref_mut()?;
        let mut table = locked(&row.balancer.0);
        let destination = choose(&table, &row.instance);
        table.remove(&row.instance, row.id);
        if let Some(destination) = &destination {
            row.instance.clone_from(&destination.name);
        }
        row.request.is_pending.store(false, Ordering::Release);
        row.id = table.insert(&row.instance, &row.request);
        destination
    }
}

impl Drop for Row {
    fn drop(&mut self) {
        locked(&self.balancer.0).remove(&self.instance, self.id);
    }
}
