//! Which hosts an agent reaches, and which hosts those reach, according to the reports that the agents exchange.
//!
//! Invariant: a report is as old as its request, so a delayed answer never makes a host look alive.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How often each host is asked.
pub const REPORT_INTERVAL: Duration = Duration::from_millis(250);
/// A host that has been silent for this long counts as unreachable.
pub const SILENCE_MAX: Duration = Duration::from_secs(3);

/// What one agent has heard. Its times are those of any monotonic clock.
#[derive(Clone, Default, Debug)]
pub struct Reachability {
    own: String,
    peers: BTreeMap<String, Peer>,
}

#[derive(Clone, Debug)]
struct Peer {
    /// When its last report was requested. Without one, when this agent began to ask.
    asked_at: Duration,
    /// The hosts that it cannot reach, if it has reported.
    unreachable: Option<BTreeSet<String>>,
    is_ready: bool,
}

impl Reachability {
    /// Replaces the list of hosts. A new one counts as reachable until it has been silent for long enough.
    pub fn set_hosts(&mut self, own: &str, hosts: &[&str], now: Duration) {
        own.clone_into(&mut self.own);
        self.peers
            .retain(|name, _| name != own && hosts.contains(&name.as_str()));
        for name in hosts.iter().filter(|name| **name != own) {
            let unheard = Peer {
                asked_at: now,
                unreachable: None,
                is_ready: false,
            };
            self.peers.entry((*name).to_owned()).or_insert(unheard);
        }
    }

    /// Records a host's report. It `is_ready` if it can start an instance.
    pub fn note_report(&mut self, host: &str, asked_at: Duration, unreachable: BTreeSet<String>, is_ready: bool) {
        if let Some(peer) = self.peers.get_mut(host) {
            *peer = Peer {
                asked_at,
                unreachable: Some(unreachable),
                is_ready,
            };
        }
    }

    /// The age of a host's last report. A host that was removed has been silent forever.
    pub fn silence_of(&self, host: &str, now: Duration) -> Duration {
        match self.peers.get(host) {
            Some(peer) => now.saturating_sub(peer.asked_at),
            None if host == self.own => Duration::ZERO,
            None => Duration::MAX,
        }
    }

    /// Whether a host has reported recently.
    pub fn reaches(&self, host: &str, now: Duration) -> bool {
        self.silence_of(host, now) < SILENCE_MAX
    }

    /// The hosts that this agent reports as unreachable.
    pub fn unreachable(&self, now: Duration) -> BTreeSet<String> {
        self.peers
            .keys()
            .filter(|host| !self.reaches(host, now))
            .cloned()
            .collect()
    }

    /// Whether another host has recently reported that it can start an instance.
    pub fn is_ready(&self, host: &str, now: Duration) -> bool {
        self.reaches(host, now) && self.peers.get(host).is_some_and(|peer| peer.is_ready)
    }

    /// Whether a host reports that it cannot reach another one that this host reaches.
    pub fn is_partitioned(&self, host: &str, now: Duration) -> bool {
        self.reported_by(host, now)
            .into_iter()
            .flatten()
            .any(|other| self.reaches(other, now))
    }

    /// Whether a host answers, but reports that it cannot reach this one.
    pub fn is_one_way(&self, host: &str, now: Duration) -> bool {
        self.reported_by(host, now)
            .is_some_and(|unreachable| unreachable.contains(&self.own))
    }

    /// The other hosts that this one reaches, and that reach it.
    pub fn connected(&self, now: Duration) -> impl Iterator<Item = &str> {
        let hosts = self.peers.keys().map(String::as_str);
        hosts.filter(move |host| self.reaches(host, now) && !self.is_one_way(host, now))
    }

    /// Whether those hosts and this one are a majority.
    pub fn has_majority(&self, now: Duration) -> bool {
        self.peers.len() <= 2 * self.connected(now).count()
    }

    /// Whether any host that this one reaches reports that it reaches `host`.
    pub fn is_reached_by_others(&self, host: &str, now: Duration) -> bool {
        let mut reports = self.peers.keys().filter_map(|other| self.reported_by(other, now));
        reports.any(|unreachable| !unreachable.contains(host))
    }

    /// The hosts that a host cannot reach, if its report is recent.
    pub(crate) fn reported_by(&self, host: &str, now: Duration) -> Option<&BTreeSet<String>> {
        self.peers
            .get(host)?
            .unreachable
            .as_ref()
            .filter(|_| self.reaches(host, now))
    }
}
