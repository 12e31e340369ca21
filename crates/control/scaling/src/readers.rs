//! Decides how many readers a cluster has, by target tracking.
//!
//! A reader is removed in two steps. First it is drained: the endpoints move its sessions away. Then it is removed, or kept after all.
//!
//! Invariants:
//! - Only a reader that autoscaling has added is removed, and only when it is known to have no session.
//! - One reader is drained at a time.
//! - A new autoscaler, after a restart or a failover, ends no cooldown early.

mod observation;
#[cfg(test)]
mod tests;
mod tracker;

use std::collections::BTreeMap;
use std::time::Duration;

use control_api::scaling::AutoscalingPolicy;

pub use observation::{Load, Metric, Observation, Reader};
use tracker::Tracker;

/// The time between two observations.
pub const INTERVAL: Duration = Duration::from_secs(1);
/// A reader is kept if it still has sessions after it was drained for this long.
pub const DRAIN_TIMEOUT: Duration = Duration::from_secs(300);
/// It is not drained again for this long, unless its sessions end.
const DRAIN_RETRY_PAUSE: Duration = Duration::from_secs(1800);
/// The time for all proxies to stop sending new clients to a draining reader.
const DRAIN_TIME_MIN: Duration = Duration::from_secs(2);
/// After a longer gap between two observations, the earlier samples are discarded.
const GAP_MAX: Duration = Duration::from_secs(30);

/// What is to be done.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Action {
    /// Adds this many readers.
    Add(usize),
    /// Begins to drain this reader.
    Drain(String),
    /// Removes this drained reader.
    Remove(String),
    /// Returns this draining reader to its endpoints.
    Keep(String),
}

/// An action and its cause.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Decision {
    /// What is to be done.
    pub action: Action,
    /// A clause that can follow "because".
    pub cause: String,
}

/// The autoscaler of one cluster. It learns the outcome of a decision from the next observation.
#[derive(Default)]
pub struct Autoscaler {
    /// The policy, and the readers with their availability, for which the trackers' samples were taken.
    basis: (AutoscalingPolicy, Vec<(String, bool)>),
    observed_at: Duration,
    trackers: Vec<Tracker>,
    /// The reader that is draining, and when that was first observed.
    drain: Option<(String, Duration)>,
    drain_cause: Option<String>,
    /// When the drain of each of these readers has timed out.
    timed_out: BTreeMap<String, Duration>,
}

impl Action {
    fn because(self, cause: impl Into<String>) -> Decision {
        let cause = cause.into();
        Decision { action: self, cause }
    }
}

impl Autoscaler {
    /// Takes the next observation. There is none while the cluster is paused, stopped or without a writer.
    pub fn step(&mut self, now: Duration, seen: Option<&Observation>) -> Option<Decision> {
        let Some(seen) = seen else {
            (self.basis, self.trackers, self.drain) = Default::default();
            return None;
        };
        self.record(now, seen);
        let decision = match seen.readers.iter().find(|reader| reader.is_draining) {
            Some(reader) => self.continue_drain(now, seen, reader),
            None => {
                (self.drain, self.drain_cause) = (None, None);
                self.scale_out(seen).or_else(|| self.scale_in(now, seen))
            }
        };
        self.check(seen, decision.as_ref());
        decision
    }

    fn record(&mut self, now: Duration, seen: &Observation) {
        let readers = seen.readers.iter().map(|one| (one.name.clone(), one.is_available));
        let basis = (seen.policy, Vec::from_iter(readers));
        if self.basis != basis || self.observed_at + GAP_MAX < now {
            self.trackers = Tracker::all_of(&seen.policy);
        }
        (self.basis, self.observed_at) = (basis, now);
        self.trackers.iter_mut().for_each(|tracker| tracker.record(now, seen));
        self.timed_out.retain(|name, at| {
            now < *at + DRAIN_RETRY_PAUSE && seen.reader(name).is_some_and(|reader| !reader.is_empty())
        });
    }

    fn scale_out(&self, seen: &Observation) -> Option<Decision> {
        let (count, (min, max)) = (seen.readers.len(), seen.bounds());
        if count < min {
            return Some(Action::Add(min - count).because(format!("the minimum number of readers is {min}")));
        }
        let mut added = seen.readers.iter().filter(|reader| reader.added_ago.is_some());
        if seen.policy.is_scale_out_suspended || added.any(|reader| !reader.is_available) {
            return None;
        }
        let last_added_ago = seen.readers.iter().filter_map(|reader| reader.added_ago).min();
        let ready = self.trackers.iter().filter(|one| one.may_scale_out(last_added_ago));
        let tracker = ready.max_by_key(|one| one.readers_needed(seen))?;
        let needed = tracker.readers_needed(seen).min(max);
        (count < needed).then(|| Action::Add(needed - count).because(tracker.describe_high(seen)))
    }

    fn scale_in(&mut self, now: Duration, seen: &Observation) -> Option<Decision> {
        let (count, (min, max)) = (seen.readers.len(), seen.bounds());
        let cause = if max < count {
            format!("the maximum number of readers is {max}")
        } else if min < count && self.may_scale_in(seen) && self.trackers.iter().all(|one| one.has_been_low(now)) {
            Vec::from_iter(self.trackers.iter().map(|one| one.describe_low(seen))).join(", and ")
        } else {
            return None;
        };
        let candidates =
            (seen.readers.iter()).filter(|one| one.is_removable() && !self.timed_out.contains_key(&one.name));
        // The newest reader has the coldest cache.
        let reader = candidates.min_by_key(|one| (one.is_available, !one.is_empty(), one.added_ago))?;
        self.drain_cause = Some(cause.clone());
        Some(Action::Drain(reader.name.clone()).because(cause))
    }

    fn may_scale_in(&self, seen: &Observation) -> bool {
        !seen.policy.is_scale_in_suspended && self.trackers.iter().any(Tracker::may_scale_in)
    }

    fn continue_drain(&mut self, now: Duration, seen: &Observation, reader: &Reader) -> Option<Decision> {
        let name = reader.name.clone();
        self.drain.take_if(|(other, _)| *other != name);
        let since = self.drain.get_or_insert((name.clone(), now)).1;
        // An interrupted removal may have stopped the reader already, and is completed.
        let is_stopped = !reader.is_available && reader.is_empty() && reader.added_ago.is_some();
        if let Some(cause) = self.reason_to_keep(seen, reader).filter(|_| !is_stopped) {
            self.trackers.iter_mut().for_each(Tracker::restart_cooldown);
            return Some(Action::Keep(name).because(cause));
        }
        if reader.is_empty() && since + DRAIN_TIME_MIN <= now {
            let cause = self.drain_cause.as_deref().unwrap_or("it was no longer needed");
            return Some(Action::Remove(name).because(cause));
        }
        (since + DRAIN_TIMEOUT <= now).then(|| {
            self.timed_out.insert(name.clone(), now);
            let minutes = DRAIN_TIMEOUT.as_secs() / 60;
            Action::Keep(name).because(format!("its sessions did not all leave within {minutes} minutes"))
        })
    }

    fn reason_to_keep(&self, seen: &Observation, reader: &Reader) -> Option<&'static str> {
        let (count, (min, max)) = (seen.readers.len(), seen.bounds());
        if !reader.is_removable() {
            Some("an endpoint needs it, or its tag was removed")
        } else if max < count {
            None
        } else if count <= min || !self.may_scale_in(seen) {
            Some("the policy no longer allows its removal")
        } else if seen
            .readers
            .iter()
            .any(|other| !other.is_available && !other.is_draining)
        {
            Some("another reader is unavailable")
        } else {
            (self.trackers.iter().any(Tracker::needs_all_readers)).then_some("the load has risen again")
        }
    }

    fn check(&self, seen: &Observation, decision: Option<&Decision>) {
        let (count, (min, max)) = (seen.readers.len(), seen.bounds());
        assert!(self.timed_out.len() <= count);
        assert_eq!(self.drain.is_some(), seen.readers.iter().any(|one| one.is_draining));
        let reader = |name| seen.reader(name).expect("a decision concerns an observed reader");
        match decision.map(|decision| &decision.action) {
            Some(Action::Add(added)) => assert!(0 < *added && count + added <= max),
            Some(Action::Drain(name)) => assert!(min < count && reader(name).is_removable()),
            Some(Action::Remove(name)) => assert!(reader(name).is_empty() && reader(name).added_ago.is_some()),
            Some(Action::Keep(name)) => assert!(reader(name).is_draining),
            None => {}
        }
    }
}
