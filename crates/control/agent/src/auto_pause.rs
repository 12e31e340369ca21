//! Lets the agent's periodic tasks visit paused clusters rarely.
//!
//! Invariant: the first cluster is visited in every round, because its state includes the daemons of the host.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use daemon_clients::auto_pause::{is_paused_here, refresh_proxy};

use super::state::{Agent, Shared, all};

/// How often most tasks visit a paused cluster.
const VISIT_INTERVAL: Duration = Duration::from_secs(60);

/// Chooses the clusters for each round of one periodic task.
pub(crate) struct Rounds {
    interval: Duration,
    completed_at: Instant,
    /// The present round includes the paused clusters.
    is_complete: bool,
}

impl Default for Rounds {
    fn default() -> Rounds {
        Rounds::new(VISIT_INTERVAL)
    }
}

impl Rounds {
    /// The paused clusters are included once in `interval`.
    pub(crate) fn new(interval: Duration) -> Rounds {
        Rounds {
            interval,
            completed_at: Instant::now(),
            is_complete: false,
        }
    }

    /// Begins a round, and returns its clusters.
    pub(crate) fn begin(&mut self, first: &Shared) -> Vec<Shared> {
        self.begin_including(first, |_| false)
    }

    /// The same, with the paused clusters that `is_wanted` selects.
    pub(crate) fn begin_including(&mut self, first: &Shared, is_wanted: impl Fn(&Agent) -> bool) -> Vec<Shared> {
        self.is_complete = self.interval <= self.completed_at.elapsed();
        if self.is_complete {
            self.completed_at = Instant::now();
        }
        let mut clusters = all(first);
        clusters.retain(|agent| self.is_complete || !agent.borrow().may_be_skipped() || is_wanted(&agent.borrow()));
        clusters
    }

    /// Keeps the entries that this round has not visited. A complete round drops them, because their subjects are gone.
    pub(crate) fn carry_over<K: Ord, V>(&self, unvisited: BTreeMap<K, V>, entries: &mut BTreeMap<K, V>) {
        if !self.is_complete {
            entries.extend(unvisited);
        }
    }
}

impl Agent {
    /// Whether all of the cluster's instances on this host are paused. It wakes no process.
    pub(crate) fn is_auto_paused(&self) -> bool {
        is_paused_here(&self.layout, &self.cluster, self.hosts.as_ref())
    }

    /// Notices a pause or a resume.
    pub(crate) fn follow_pause(&mut self) {
        let is_paused = self.is_auto_paused();
        if std::mem::replace(&mut self.was_auto_paused, is_paused) && !is_paused {
            self.is_settled = false;
            refresh_proxy(&self.layout);
        }
    }

    fn may_be_skipped(&self) -> bool {
        self.was_auto_paused && self.is_settled && self.unrecorded.is_empty() && !self.layout.is_home()
    }
}
