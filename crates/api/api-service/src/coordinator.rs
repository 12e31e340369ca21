//! Elects the one host whose API process does the shared background work.
//!
//! The coordinator rewrites a record at intervals. Another host takes over once it has seen one revision for a whole term by its own
//! clock, so the hosts' clocks need not agree. A single host is the coordinator without any record.

use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use anyhow::Result;
use cluster_records::hosts::Hosts;
use cluster_records::layout::Layout;
use cluster_records::records;
use metadata_store::Transaction;

const KEY: &str = "api-coordinator";
const TERM: Duration = Duration::from_secs(15);

#[derive(Default)]
pub(crate) struct Coordinator(Mutex<Lease>);

#[derive(Default)]
struct Lease {
    /// When this host began its last successful renewal.
    renewed_at: Option<Instant>,
    /// The record's revision, and when this host first saw it.
    seen: Option<(u64, Instant)>,
}

impl Coordinator {
    pub(crate) const RENEWAL: Duration = Duration::from_secs(4);

    pub(crate) fn is_held(&self) -> bool {
        self.lease().renewed_at.is_some_and(|at| at.elapsed() < TERM)
    }

    pub(crate) fn renew(&self, home: &Layout) -> Result<()> {
        let began = Instant::now();
        let is_held = Hosts::load(home)?.map_or(Ok(true), |hosts| self.claim(home, &hosts.own))?;
        self.lease().renewed_at = is_held.then_some(began);
        Ok(())
    }

    fn claim(&self, home: &Layout, own: &str) -> Result<bool> {
        let store = home.store()?;
        let (holder, revision) = records::get::<String>(&store, KEY)?.unwrap_or((own.to_owned(), 0));
        if holder != own && !self.lease().has_expired(revision, Instant::now()) {
            return Ok(false);
        }
        let mut transaction = Transaction::default();
        transaction.expect.push((KEY.to_owned(), revision));
        transaction.put.push((KEY.to_owned(), serde_json::to_string(own)?));
        Ok(records::try_commit(&store, &transaction)?.is_some())
    }

    fn lease(&self) -> MutexGuard<'_, Lease> {
        self.0.lock().expect("no holder of the lease has panicked")
    }
}

impl Lease {
    fn has_expired(&mut self, revision: u64, now: Instant) -> bool {
        self.seen.take_if(|(seen, _)| *seen != revision);
        let (_, since) = *self.seen.get_or_insert((revision, now));
        TERM <= now - since
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_expires_only_after_a_term_without_renewal() {
        let (mut lease, start) = (Lease::default(), Instant::now());
        assert!(!lease.has_expired(7, start));
        assert!(!lease.has_expired(8, start + TERM));
        assert!(!lease.has_expired(8, start + TERM + TERM / 2));
        assert!(lease.has_expired(8, start + TERM * 2));
    }
}
