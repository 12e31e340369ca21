//! The limit on simultaneous requests to one service.
//!
//! Invariant: slots are granted in the order of arrival, so a large batch cannot starve another session.

use std::collections::BTreeSet;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};

use service_messages::Failure;

use crate::config::CANCEL_INTERVAL;

pub(crate) struct Slots {
    count: usize,
    /// The lowest `count` tickets hold the slots, and the others wait.
    tickets: Mutex<BTreeSet<u64>>,
    released: Condvar,
}

/// A slot, until it is dropped.
pub(crate) struct Slot<'a> {
    slots: &'a Slots,
    ticket: u64,
}

impl Slots {
    pub(crate) fn new(count: usize) -> Slots {
        Slots {
            count,
            tickets: Mutex::default(),
            released: Condvar::new(),
        }
    }

    /// Waits for a slot while `check` succeeds.
    pub(crate) fn acquire(&self, check: impl Fn() -> Result<(), Failure>) -> Result<Slot<'_>, Failure> {
        let slot = self.enqueue();
        let mut tickets = self.lock();
        while tickets.range(..slot.ticket).take(self.count).count() == self.count {
            check()?;
            let waited = self.released.wait_timeout(tickets, CANCEL_INTERVAL);
            tickets = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
        Ok(slot)
    }

    fn enqueue(&self) -> Slot<'_> {
        let mut tickets = self.lock();
        let ticket = tickets.last().map_or(0, |last| last + 1);
        tickets.insert(ticket);
        Slot { slots: self, ticket }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeSet<u64>> {
        self.tickets.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        self.slots.lock().remove(&self.ticket);
        self.slots.released.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_that_gives_up_keeps_no_slot() {
        let slots = Slots::new(2);
        let try_once = || slots.acquire(|| Err(crate::peer::cancelled())).ok();
        let (first, second) = (try_once(), try_once());
        assert!(first.is_some() && second.is_some() && try_once().is_none());
        drop(first);
        let third = try_once();
        assert!(third.is_some() && try_once().is_none());
    }
}
