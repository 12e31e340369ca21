//! What one control process has of the store, and what it knows about the other hosts.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use super::files::{self, Files, Record, etcd_program};
use super::membership::MEMBERS_COUNT;
use crate::error::StoreError;
use crate::etcd::EtcdStore;
use crate::file::{RedbStore, io, sync_name};
use crate::incarnation::Incarnation;
use crate::keys;
use crate::kv::{Snapshot, Store};
use crate::report::{Backend, MemberStatus, Report, StoreStatus};

/// How long a starting process waits for silent hosts, one of which may know that its store has been superseded.
const STARTUP_WAIT: Duration = Duration::from_secs(5);

/// The hosts that share the store.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Topology {
    /// The name of this host.
    pub own: String,
    /// All hosts, including this one.
    pub hosts: BTreeMap<String, Peer>,
}

/// One of the hosts.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Peer {
    /// Its zone.
    pub zone: String,
    /// It is to leave the store.
    pub is_draining: bool,
    /// The local socket that leads to its control process.
    pub socket: PathBuf,
}

/// The state that all threads share. The lock order is `record`, `file`, `known`.
pub(crate) struct Host {
    pub(crate) files: Files,
    /// Held while the host's part in the store changes.
    record: Mutex<Record>,
    /// Held during each request to the file, so that none overlaps the seal.
    file: Mutex<Option<RedbStore>>,
    /// Never held during I/O.
    known: Mutex<Known>,
}

/// What routing needs.
#[derive(Default)]
pub(crate) struct Known {
    pub(crate) topology: Topology,
    /// A copy of the stored record.
    pub(crate) record: Record,
    pub(crate) own: Report,
    /// The reports of the other hosts whose last poll succeeded.
    pub(crate) reports: BTreeMap<String, Report>,
    /// The incarnation of the file, if there is one.
    pub(crate) file: Option<Incarnation>,
    pub(crate) is_sealed: bool,
    /// The local member, if it is a voter that answers.
    pub(crate) etcd: Option<Arc<EtcdStore>>,
    /// Until then the process serves only if all other hosts have reported.
    waits_until: Option<Instant>,
}

/// Where a request goes.
pub(crate) enum Route {
    File,
    Etcd(Arc<EtcdStore>),
    /// The file is being copied to etcd.
    Moving,
    /// The hosts that serve the store, which may be none.
    Peers(Vec<String>),
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no thread panics with the lock")
}

impl Host {
    /// Opens what the host has. Only a single host creates a missing file.
    pub(crate) fn open(files: Files, topology: Option<Topology>) -> Result<Host, StoreError> {
        let record: Record = files::load(&files.record())?.unwrap_or_default();
        let exists = |path: &Path| path.try_exists().map_err(io(path));
        let is_alone = topology.is_none() && record == Record::default();
        let is_sealed = !exists(&files.redb)? && exists(&files.sealed())?;
        let file = match is_sealed {
            true => Some(RedbStore::open(&files.sealed())?),
            false if is_alone || exists(&files.redb)? => Some(RedbStore::open(&files.redb)?),
            false => None,
        };
        let header = file.as_ref().map(|file| file.read(keys::HEADER)).transpose()?;
        let mut known = Known {
            waits_until: topology.as_ref().map(|_| Instant::now() + STARTUP_WAIT),
            topology: topology.unwrap_or_default(),
            record: record.clone(),
            file: header.map(|header| Incarnation::of_revision(header.revision)),
            is_sealed,
            ..Known::default()
        };
        known.own.incarnation = record.incarnation.max(known.file.unwrap_or_default());
        known.own.has_program = etcd_program().is_some();
        Ok(Host {
            files,
            record: Mutex::new(record),
            file: Mutex::new(file),
            known: Mutex::new(known),
        })
    }

    pub(crate) fn record(&self) -> MutexGuard<'_, Record> {
        lock(&self.record)
    }

    pub(crate) fn file(&self) -> MutexGuard<'_, Option<RedbStore>> {
        lock(&self.file)
    }

    pub(crate) fn known(&self) -> MutexGuard<'_, Known> {
        lock(&self.known)
    }

    /// Uses the file, unless it is absent or sealed.
    pub(crate) fn with_file<T>(&self, work: impl FnOnce(&RedbStore) -> T) -> Option<T> {
        let file = self.file();
        let is_sealed = self.known().is_sealed;
        file.as_ref().filter(|_| !is_sealed).map(work)
    }

    /// Changes the record, on disk first.
    pub(crate) fn change(&self, record: &mut Record, change: impl FnOnce(&mut Record)) -> Result<(), StoreError> {
        let mut next = record.clone();
        change(&mut next);
        if next != *record {
            files::save(&self.files.record(), &next)?;
            self.known().record = next.clone();
            *record = next;
        }
        Ok(())
    }

    /// Ends all changes of the file, and returns its final content. No other process looks for it under its new name.
    pub(crate) fn seal(&self) -> Result<Snapshot, StoreError> {
        let (file, sealed) = (self.file(), self.files.sealed());
        if !self.known().is_sealed {
            std::fs::rename(&self.files.redb, &sealed).map_err(io(&sealed))?;
            self.known().is_sealed = true;
        }
        sync_name(&sealed)?;
        file.as_ref().expect("only the host with the file seals it").read("")
    }

    /// Sets the file aside, if there is one.
    pub(crate) fn retire_file(&self) -> Result<(), StoreError> {
        let mut file = self.file();
        if file.is_some() {
            let path = if self.known().is_sealed {
                self.files.sealed()
            } else {
                self.files.redb.clone()
            };
            std::fs::rename(&path, path.with_extension("superseded")).map_err(io(&path))?;
            *file = None;
            let mut known = self.known();
            (known.file, known.is_sealed) = (None, false);
        }
        Ok(())
    }

    /// Begins a new incarnation in a file with this content. The file's creation is the commit point.
    pub(crate) fn install(&self, incarnation: Incarnation, entries: &[(String, String)]) -> Result<(), StoreError> {
        let _record = self.record();
        if incarnation <= self.known().own.incarnation {
            return Err(StoreError::Failed("the store has been recovered meanwhile".to_owned()));
        }
        self.retire_file()?;
        let store = RedbStore::create_with(&self.files.redb, incarnation.base_revision() + 1, entries)?;
        *self.file() = Some(store);
        let mut known = self.known();
        known.file = Some(incarnation);
        known.note_incarnation(incarnation);
        tracing::warn!(incarnation = incarnation.0, keys = entries.len(), "metadata.recover");
        Ok(())
    }
}

impl Known {
    /// Stops serving an earlier incarnation at once, even if the disk cannot record that.
    pub(crate) fn note_incarnation(&mut self, incarnation: Incarnation) {
        if self.own.incarnation < incarnation {
            self.own = Report {
                incarnation,
                has_program: self.own.has_program,
                ..Report::default()
            };
        }
    }

    /// The reports of all reachable hosts that follow the current incarnation, including this one.
    pub(crate) fn current(&self) -> impl Iterator<Item = (&String, &Report)> {
        let all = std::iter::once((&self.topology.own, &self.own)).chain(&self.reports);
        all.filter(|(_, report)| report.incarnation == self.own.incarnation)
    }

    pub(crate) fn report_of(&self, host: &str) -> Option<&Report> {
        self.current().find(|(name, _)| *name == host).map(|(_, report)| report)
    }

    /// Whether the process has just started, and some host has not reported yet.
    pub(crate) fn is_starting(&mut self) -> bool {
        let has_all = self.topology.hosts.len() <= self.reports.len() + 1;
        self.waits_until.take_if(|until| has_all || *until <= Instant::now());
        self.waits_until.is_some()
    }

    pub(crate) fn route(&mut self, may_forward: bool) -> Route {
        let (is_starting, incarnation) = (self.is_starting(), self.own.incarnation);
        let serving = self
            .current()
            .skip(1)
            .filter(|(_, report)| may_forward && report.is_serving);
        let peers = Vec::from_iter(serving.map(|(name, _)| name.clone()));
        match self.etcd.as_ref().filter(|etcd| etcd.incarnation == incarnation) {
            _ if is_starting => Route::Peers(peers),
            Some(etcd) if self.own.is_serving || peers.is_empty() => Route::Etcd(etcd.clone()),
            _ if self.file != Some(incarnation) => Route::Peers(peers),
            _ if self.is_sealed => Route::Moving,
            _ => Route::File,
        }
    }

    pub(crate) fn status(&mut self) -> StoreStatus {
        let incarnation = self.own.incarnation;
        let is_available =
            matches!(self.route(false), Route::File) || self.current().any(|(_, report)| report.is_serving);
        let leader = self
            .current()
            .find_map(|(name, report)| Some((name, report.leads.as_ref()?)));
        let members = leader.map_or(&self.record.members, |(_, members)| members);
        let members = Vec::from_iter(members.iter().map(|member| MemberStatus {
            host: member.host.clone(),
            is_voter: member.is_voter,
            is_reachable: self.report_of(&member.host).is_some_and(|report| report.is_running),
        }));
        let zone_of = |host: &str| self.topology.hosts.get(host).map(|peer| &peer.zone);
        let zones = BTreeSet::from_iter(self.topology.hosts.values().map(|peer| &peer.zone));
        let mut problems = Vec::new();
        for (name, report) in self.current() {
            let is_covered = members
                .iter()
                .any(|member| member.host != *name && zone_of(&member.host) == zone_of(name));
            if !report.has_program && MEMBERS_COUNT <= zones.len() && !is_covered {
                problems.push(format!(
                    "etcd is not installed on {name}; install the package etcd-server there"
                ));
            }
            problems.extend(report.problem.iter().map(|problem| format!("{name}: {problem}")));
        }
        StoreStatus {
            backend: if incarnation == incarnation.in_etcd() {
                Backend::Etcd
            } else {
                Backend::Redb
            },
            incarnation,
            leader: leader.map(|(name, _)| name.clone()),
            members,
            is_available,
            problems,
        }
    }
}
