//! What surrounds the agents: the hosts and their links, the metadata store, the instances and the segments.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use units::{EngineId, SegmentId, SegmentKind, VolumeId, Zone};
use volume::VolumeDescriptor;
use volume::descriptor::MemberDescriptor;
use wire_format::lease::GRANT_TERM;

use crate::injected_bugs::Broken;
use crate::outcome::{Promise, Report};
use crate::random::Random;

/// How long a connection keeps delivering in one direction after the other one was cut.
const HALF_OPEN_TIME: Duration = Duration::from_secs(3);
const STORE_LATENCY_USUAL: Duration = Duration::from_millis(10);
/// The first hosts have the members of the metadata store.
const STORE_MEMBERS_COUNT: usize = 3;

pub(super) type Violation = (Promise, String);

pub(super) struct Site {
    pub(super) now: Duration,
    pub(super) random: Random,
    pub(super) broken: Option<Broken>,
    pub(super) report: Report,
    pub(super) hosts: BTreeMap<String, Host>,
    /// Since when the packets from one host to another are dropped.
    cuts: BTreeMap<String, BTreeMap<String, Duration>>,
    pub(super) store: Roles,
    store_leader: Option<String>,
    pub(super) store_latency_max: Duration,
    pub(super) store_returns_at: Duration,
    /// The name of each segment's node is that of its host.
    pub(super) volume: VolumeDescriptor,
    /// The latest epoch that an instance has taken.
    epoch: u64,
    /// Since when the named writer has committed without a pause.
    pub(super) committing_since: Option<Duration>,
    /// The writers that were replaced for a symptom since the last fault.
    pub(super) takeovers_count: usize,
}

/// The instances, as the store or a host's file has them.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Roles {
    pub(super) writer: String,
    /// The host of the writer and of each reader.
    pub(super) hosts: BTreeMap<String, String>,
}

pub(super) struct Host {
    pub(super) is_on: bool,
    pub(super) defect: Option<Defect>,
    pub(super) agent_starts_at: Duration,
    pub(super) file: Roles,
    pub(super) running: BTreeMap<String, Process>,
    /// The epoch that its segments have promised, and when they last heard its writer.
    promised: u64,
    pub(super) heard_at: Duration,
}

/// A fault with which a host's writer still renews its lease, but serves no client of the other hosts.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Defect {
    Disk,
    /// No server starts.
    Start,
    /// The host accepts no connections, but can make them.
    ClosedPort,
}

/// A running instance.
#[derive(Clone, Copy, Default)]
pub(super) struct Process {
    /// A reader serves once it has reached a writer.
    pub(super) serves_reads: bool,
    /// The epoch of a writer, and when it has taken it.
    epoch: Option<(u64, Duration)>,
}

impl Roles {
    pub(super) fn writer_host(&self) -> &str {
        &self.hosts[&self.writer]
    }

    /// A new instance, which runs on `host`, takes the place of the writer. A reader changes places with it.
    pub(super) fn name_writer(&mut self, name: &str, host: &str) {
        if !self.hosts.contains_key(name) {
            self.hosts.remove(&self.writer);
            self.hosts.insert(name.to_owned(), host.to_owned());
        }
        name.clone_into(&mut self.writer);
    }
}

impl Site {
    pub(super) fn new(mut random: Random, broken: Option<Broken>) -> Site {
        let names = Vec::from_iter((1..=3 + random.below(4)).map(|number| format!("host-{number}")));
        let instances = (0..=random.below(4)).map(|number| {
            (
                format!("instance-{number}"),
                names[random.below(names.len() as u64) as usize].clone(),
            )
        });
        let store = Roles {
            writer: "instance-0".to_owned(),
            hosts: instances.collect(),
        };
        let member = |index: usize| MemberDescriptor {
            segment: SegmentId::from_bytes([index as u8 + 1; 16]),
            node: names.get(index).unwrap_or(&names[index % 3]).clone(),
            address: String::new(),
            zone: Zone::ALL[index % 3],
            kind: SegmentKind::Full,
        };
        let host = || Host {
            is_on: true,
            defect: None,
            agent_starts_at: Duration::ZERO,
            file: store.clone(),
            running: BTreeMap::new(),
            promised: 0,
            heard_at: Duration::ZERO,
        };
        Site {
            now: Duration::ZERO,
            random,
            broken,
            report: Report::default(),
            hosts: names.iter().map(|name| (name.clone(), host())).collect(),
            cuts: BTreeMap::new(),
            store,
            store_leader: None,
            store_latency_max: STORE_LATENCY_USUAL,
            store_returns_at: Duration::ZERO,
            volume: volume::creation::descriptor(
                VolumeId::from_bytes([7; 16]),
                EngineId::POSTGRESQL_15,
                (0..6).map(member).collect(),
            ),
            epoch: 0,
            committing_since: None,
            takeovers_count: 0,
        }
    }

    pub(super) fn host(&mut self, name: &str) -> &mut Host {
        self.hosts.get_mut(name).expect("no host is removed")
    }

    pub(super) fn any_host(&mut self) -> String {
        format!("host-{}", 1 + self.random.below(self.hosts.len() as u64))
    }

    pub(super) fn power_off(&mut self, name: &str) {
        self.host(name).is_on = false;
        self.host(name).running.clear();
    }

    /// Cuts some of a host's links, each in one direction or in both.
    pub(super) fn partition(&mut self, name: &str) {
        for other in self.hosts.keys().filter(|other| *other != name) {
            for (from, to) in [(name, other.as_str()), (other, name)] {
                if self.random.chance(350) {
                    self.cuts
                        .entry(from.to_owned())
                        .or_default()
                        .entry(to.to_owned())
                        .or_insert(self.now);
                }
            }
        }
    }

    pub(super) fn heal(&mut self) {
        self.cuts.clear();
        self.hosts.values_mut().for_each(|host| host.defect = None);
        self.store_latency_max = STORE_LATENCY_USUAL;
        for host in self.hosts.values_mut().filter(|host| !host.is_on) {
            (host.is_on, host.heard_at) = (true, self.now);
        }
    }

    /// Whether a request gets its answer.
    pub(super) fn connects(&self, from: &str, to: &str) -> bool {
        self.delivers(from, to) && self.cut_since(to, from).is_none()
    }

    pub(super) fn reaches_store(&self, host: &str) -> bool {
        let serves = |member: &str| {
            self.store_leader
                .as_ref()
                .is_some_and(|leader| self.connects(member, leader))
        };
        let is_member = self.store_members().any(|member| member == host);
        let mut usable = self.store_members().filter(|member| *member == host || !is_member);
        self.store_returns_at <= self.now && usable.any(|member| self.connects(host, member) && serves(member))
    }

    pub(super) fn store_latency(&mut self) -> Duration {
        self.random.micros(0, self.store_latency_max.as_micros() as u64)
    }

    /// The segments of the hosts that meet a condition.
    pub(super) fn segments(&self, is_wanted: impl Fn(&str) -> bool) -> BTreeSet<SegmentId> {
        let members = self.volume.groups[0].members.iter();
        members
            .filter(|member| is_wanted(&member.node))
            .map(|member| member.segment)
            .collect()
    }

    /// Whether some hosts all reach each other and the metadata store, and have a write quorum among them.
    pub(super) fn has_connected_majority(&self) -> bool {
        (0..1_u32 << self.hosts.len()).any(|bits| {
            let chosen = Vec::from_iter(
                self.hosts
                    .keys()
                    .zip(0..)
                    .filter(|(_, bit)| bits >> bit & 1 == 1)
                    .map(|(name, _)| name.as_str()),
            );
            let is_connected =
                |one: &&str| self.reaches_store(one) && chosen.iter().all(|other| self.connects(one, other));
            let is_sound = |one: &&str| self.hosts[*one].defect.is_none();
            let may_outvote = self.hosts.len() < 2 * chosen.len() || self.writer_defect().is_none();
            may_outvote
                && chosen.iter().all(is_sound)
                && chosen.iter().all(is_connected)
                && self.is_quorum(|host| chosen.contains(&host))
        })
    }

    pub(super) fn writer_defect(&self) -> Option<Defect> {
        self.hosts[self.store.writer_host()].defect
    }

    pub(super) fn describe(&self) -> String {
        let off = Vec::from_iter(self.hosts.iter().filter(|(_, host)| !host.is_on).map(|(name, _)| name));
        format!(
            "{:?} on {} hosts, with {off:?} off and the cuts {:?}; the defects are {:?}",
            self.store,
            self.hosts.len(),
            self.cuts,
            Vec::from_iter(self.hosts.values().map(|host| host.defect))
        )
    }

    /// Lets time pass for the metadata store and the instances.
    pub(super) fn advance(&mut self, time: Duration) {
        self.now += time;
        let has_majority = |leader: &&str| {
            STORE_MEMBERS_COUNT
                < 2 * self
                    .store_members()
                    .filter(|member| self.connects(leader, member) && self.connects(member, leader))
                    .count()
        };
        let leader = self
            .store_leader
            .as_deref()
            .into_iter()
            .chain(self.store_members())
            .find(has_majority);
        self.store_leader = leader.map(str::to_owned);
        let mut commits = false;
        for host in Vec::from_iter(self.hosts.keys().cloned()) {
            let mut running = std::mem::take(&mut self.host(&host).running);
            for (name, process) in &mut running {
                commits |= self.run_instance(&host, name, process) && *name == self.store.writer;
            }
            self.host(&host).running = running;
        }
        self.committing_since = commits.then(|| self.committing_since.unwrap_or(self.now));
        self.report.flushes += usize::from(commits);
        self.report.events += 1;
        self.report.history = self
            .report
            .history
            .wrapping_mul(31)
            .wrapping_add(2 * self.epoch + u64::from(commits));
    }

    /// Returns whether the instance commits.
    fn run_instance(&mut self, host: &str, name: &str, process: &mut Process) -> bool {
        process.serves_reads |= self.committing_since.is_some() && self.connects(host, self.store.writer_host());
        if process.epoch.is_none() && name == self.store.writer && self.reaches_store(host) {
            self.epoch += 1;
            process.epoch = Some((self.epoch, self.now));
        }
        let Some((epoch, taken_at)) = process.epoch else {
            return false;
        };
        for other in Vec::from_iter(self.hosts.keys().filter(|other| self.delivers(host, other)).cloned()) {
            if self.hosts[&other].promised <= epoch {
                (self.host(&other).promised, self.host(&other).heard_at) = (epoch, self.now);
            } else if self.connects(host, &other) {
                // It is fenced, and starts again.
                *process = Process::default();
                return false;
            }
        }
        self.hosts[host].defect.is_none()
            && taken_at + GRANT_TERM <= self.now
            && self.is_quorum(|other| self.connects(host, other))
    }

    pub(super) fn is_quorum(&self, has_host: impl Fn(&str) -> bool) -> bool {
        self.volume.groups[0].membership().writable(&self.segments(has_host))
    }

    fn store_members(&self) -> impl Iterator<Item = &str> {
        self.hosts.keys().take(STORE_MEMBERS_COUNT).map(String::as_str)
    }

    fn cut_since(&self, from: &str, to: &str) -> Option<Duration> {
        self.cuts.get(from)?.get(to).copied()
    }

    fn delivers(&self, from: &str, to: &str) -> bool {
        let is_open = self
            .cut_since(to, from)
            .is_none_or(|since| self.now < since + HALF_OPEN_TIME);
        let is_accepted = from == to || self.hosts[to].defect != Some(Defect::ClosedPort);
        is_accepted && self.hosts[from].is_on && self.hosts[to].is_on && self.cut_since(from, to).is_none() && is_open
    }
}
