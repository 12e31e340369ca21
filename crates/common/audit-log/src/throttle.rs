//! Limits the rate of refusals. Anyone who reaches a port can cause them, and must not be able to push the history out of the log.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::config::REFUSALS_BURST_MAX;
use crate::entry::Entry;

const REFUSAL_INTERVAL: Duration = Duration::from_secs(1);
/// The addresses whose refusals are counted separately in one summary.
const CLIENTS_MAX: usize = 8;

/// A token bucket, and the refusals that found it empty.
pub(crate) struct Throttle {
    /// When the bucket is full again.
    full_at: Instant,
    /// By the client's address. The empty text stands for all others.
    suppressed: BTreeMap<String, u64>,
}

impl Throttle {
    pub(crate) fn new(now: Instant) -> Throttle {
        Throttle {
            full_at: now,
            suppressed: BTreeMap::new(),
        }
    }

    /// Whether a refusal gets its own entry. Otherwise it is counted.
    pub(crate) fn admit(&mut self, refusal: &Entry, now: Instant) -> bool {
        let full_at = self.full_at.max(now) + REFUSAL_INTERVAL;
        if full_at <= now + REFUSALS_BURST_MAX * REFUSAL_INTERVAL {
            self.full_at = full_at;
            return true;
        }
        let has_room = |client: &String| self.suppressed.len() < CLIENTS_MAX || self.suppressed.contains_key(client);
        let client = refusal.client.clone().filter(has_room).unwrap_or_default();
        *self.suppressed.entry(client).or_default() += 1;
        false
    }

    /// The entries that report the refusals counted since the previous call.
    pub(crate) fn summarize(&mut self) -> Vec<Entry> {
        let summary = |(client, count)| {
            let reason = format!("{count} further refusals were only counted");
            Entry::of_log("suppress", count).client(client).refused(reason)
        };
        std::mem::take(&mut self.suppressed).into_iter().map(summary).collect()
    }
}
