//! Places a cluster's instances on hosts.
//!
//! Invariants:
//! - A reader keeps its name when it moves, so it moves only if its host stops it first or was removed. Two processes of one name
//!   could both be named the writer.
//! - A writer never moves. A failover replaces it.
//! - Moves end: each one leaves a host that is not eligible, or is the instance's only one.

use std::collections::BTreeMap;

/// What the planner knows about a host.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Host {
    /// Its zone.
    pub zone: String,
    /// It has the compute role and is not being drained.
    pub is_eligible: bool,
    /// Its agent answers and is not shutting down.
    pub is_up: bool,
    /// It has failed recently, and gets the writer only if no other host can.
    pub is_avoided: bool,
    /// The instances of all clusters that it runs.
    pub instances_count: usize,
}

/// Where an instance runs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Instance {
    /// Its name.
    pub name: String,
    /// Its host, which may have been removed.
    pub host: String,
    /// The promotion tier of a reader. The writer has none.
    pub tier: Option<u8>,
    /// Its host was chosen by an operator or by the planner. Otherwise it dates from the time of a single host.
    pub is_placed: bool,
}

/// One cluster's instances, and all hosts by name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Placement {
    /// The hosts.
    pub hosts: BTreeMap<String, Host>,
    /// The instances.
    pub instances: Vec<Instance>,
}

/// A step that takes an instance off its host.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Move {
    /// Stop a reader, and assign it to another host.
    Reader {
        /// The reader.
        name: String,
        /// Its next host.
        to: String,
    },
    /// Run a planned failover.
    Writer,
}

/// The host that does the work that one host should do for all: the oldest of those that are up.
pub fn coordinator<'a>(up: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    up.into_iter().min_by_key(|name| (name.len(), *name))
}

impl Placement {
    /// The host for another instance: in the zone and on the host with the fewest of this cluster's, and then of all.
    pub fn best_host(&self) -> Option<&str> {
        self.best_host_without(None)
    }

    /// The same for a new instance that replaces the writer.
    pub fn best_host_for_writer(&self) -> Option<&str> {
        self.available().min_by_key(|name| {
            let host = &self.hosts[*name];
            (host.is_avoided, self.neighbors(name, None), host.instances_count)
        })
    }

    /// The next step that the agent of `own` takes.
    pub fn next_move(&self, own: &str) -> Option<Move> {
        let up = self.hosts.iter().filter(|(_, host)| host.is_up);
        let is_coordinator = coordinator(up.map(|(name, _)| name.as_str())) == Some(own);
        let is_leaving = |instance: &Instance| !self.hosts.get(&instance.host).is_some_and(|host| host.is_eligible);
        for reader in self.instances.iter().filter(|instance| instance.tier.is_some()) {
            let is_responsible = reader.host == own || (is_coordinator && !self.hosts.contains_key(&reader.host));
            let to = self.best_host_without(Some(reader))?;
            let spreads =
                !reader.is_placed && self.neighbors(to, Some(reader)) < self.neighbors(&reader.host, Some(reader));
            if is_responsible && (is_leaving(reader) || spreads) {
                let (name, to) = (reader.name.clone(), to.to_owned());
                return Some(Move::Reader { name, to });
            }
        }
        let writer = self.writer()?;
        (writer.host == own && is_leaving(writer) && self.best_host().is_some()).then_some(Move::Writer)
    }

    /// The writer.
    pub fn writer(&self) -> Option<&Instance> {
        self.instances.iter().find(|instance| instance.tier.is_none())
    }

    /// The hosts that can take an instance now.
    pub(crate) fn available(&self) -> impl Iterator<Item = &str> {
        let available = self.hosts.iter().filter(|(_, host)| host.is_eligible && host.is_up);
        available.map(|(name, _)| name.as_str())
    }

    fn best_host_without(&self, moving: Option<&Instance>) -> Option<&str> {
        self.available()
            .min_by_key(|name| (self.neighbors(name, moving), self.hosts[*name].instances_count))
    }

    /// How many of the cluster's instances, other than `moving`, are in this host's zone, and how many on the host itself.
    fn neighbors(&self, host: &str, moving: Option<&Instance>) -> (usize, usize) {
        let zone_of = |name: &str| self.hosts.get(name).map(|host| &host.zone);
        let others = || self.instances.iter().filter(|instance| Some(*instance) != moving);
        let in_zone = others().filter(|instance| zone_of(&instance.host) == zone_of(host));
        (
            in_zone.count(),
            others().filter(|instance| instance.host == host).count(),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{host, placement};

    /// Carries out the moves of one host's readers, and returns all instances' hosts.
    fn settle(placement: &mut Placement, own: &str) -> Vec<String> {
        while let Some(Move::Reader { name, to }) = placement.next_move(own) {
            let reader = placement.instances.iter_mut().find(|one| one.name == name).unwrap();
            assert_ne!(reader.host, to);
            (reader.host, reader.is_placed) = (to, true);
        }
        placement.instances.iter().map(|one| one.host.clone()).collect()
    }

    #[test]
    fn readers_of_a_single_host_spread_over_the_zones_and_placed_ones_stay() {
        let mut placement = placement(&["a1", "a2", "b1", "c1"], &["a1", "a1", "a1"]);
        assert_eq!(settle(&mut placement, "a1"), ["a1", "a1", "a1"]);
        placement.instances.iter_mut().for_each(|one| one.is_placed = false);
        assert_eq!(settle(&mut placement, "b1"), ["a1", "a1", "a1"]);
        assert_eq!(settle(&mut placement, "a1"), ["a1", "b1", "c1"]);
        assert_eq!(placement.best_host(), Some("a2"));
    }

    #[test]
    fn a_draining_host_moves_its_readers_and_then_its_writer_if_another_host_can_take_them() {
        let mut placement = placement(&["a1", "b1"], &["a1", "a1"]);
        host(&mut placement, "a1").is_eligible = false;
        host(&mut placement, "b1").is_up = false;
        assert_eq!(placement.next_move("a1"), None);
        host(&mut placement, "b1").is_up = true;
        assert_eq!(settle(&mut placement, "a1"), ["a1", "b1"]);
        assert_eq!(placement.next_move("a1"), Some(Move::Writer));
    }

    #[test]
    fn the_reader_of_a_silent_host_moves_only_after_the_removal_of_the_host() {
        let mut placement = placement(&["a1", "b1", "c1"], &["b1", "a1"]);
        host(&mut placement, "a1").is_up = false;
        assert_eq!(settle(&mut placement, "b1"), ["b1", "a1"]);
        placement.hosts.remove("a1");
        assert_eq!(settle(&mut placement, "c1"), ["b1", "a1"]);
        assert_eq!(settle(&mut placement, "b1"), ["b1", "c1"]);
    }

    #[test]
    fn the_coordinator_has_the_lowest_number() {
        assert_eq!(coordinator(["host-10", "host-9"]), Some("host-9"));
    }
}
