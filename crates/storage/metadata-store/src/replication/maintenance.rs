//! The thread that observes this host's member, moves the store to etcd, and changes etcd's membership.
//!
//! Each round derives its step from the files and the reports, so a process that was killed continues where it was.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use super::files::{LocalMember, Record, etcd_program};
use super::host::Host;
use super::membership::{self, Candidate, Step};
use crate::error::StoreError;
use crate::etcd::EtcdStore;
use crate::etcd::api::{Api, Status};
use crate::file::io;
use crate::keys;
use crate::kv::{Snapshot, Store, TRANSACTION_BYTES_MAX, TRANSACTION_OPERATIONS_MAX};
use crate::report::{Member, Report};

const INTERVAL: Duration = Duration::from_millis(500);
/// The same once the host's member has served without a failure or a change of the members for [`SETTLING_TIME`].
const SETTLED_INTERVAL: Duration = Duration::from_secs(1);
const SETTLING_TIME: Duration = Duration::from_secs(10);
/// A failure is reported after this many rounds. Shorter ones are normal while a member starts or a leader is elected.
const FAILURES_MIN: u32 = 10;

#[derive(Default)]
struct Maintenance {
    /// The local member's store.
    etcd: Option<Arc<EtcdStore>>,
    /// Since when each member has been disconnected, while this host has had the leader.
    absent_since: BTreeMap<u64, Instant>,
    /// How often this process has added each host.
    attempts: BTreeMap<String, u32>,
}

/// Runs until the host is dropped.
pub(crate) fn run(host: &Weak<Host>) {
    let (mut maintenance, mut failures_count) = (Maintenance::default(), 0_u32);
    let (mut members, mut changed_at) = (None, Instant::now());
    while let Some(host) = host.upgrade() {
        let failure = maintenance.round(&host).err().map(|error| match error {
            StoreError::Unavailable(why) => why,
            error => error.to_string(),
        });
        failures_count = if failure.is_some() {
            failures_count.saturating_add(1)
        } else {
            0
        };
        let problem = failure.filter(|_| FAILURES_MIN <= failures_count);
        let previous = std::mem::replace(&mut host.known().own.problem, problem.clone());
        if let Some(problem) = problem.filter(|problem| Some(problem) != previous.as_ref()) {
            tracing::warn!("metadata.maintain: {problem}");
        }
        let own = host.known().own.clone();
        drop(host);
        if std::mem::replace(&mut members, own.leads) != members || 0 < failures_count || !own.is_connected {
            changed_at = Instant::now();
        }
        std::thread::sleep(if changed_at.elapsed() < SETTLING_TIME {
            INTERVAL
        } else {
            SETTLED_INTERVAL
        });
    }
}

impl Maintenance {
    fn round(&mut self, host: &Host) -> Result<(), StoreError> {
        // Routing depends on the observation, so that is made even if the disk refuses the record.
        let followed = follow(host, &mut host.record());
        let observed = self.observe(host);
        followed?;
        let (status, mut record) = (observed?, host.record());
        let (file, own, is_starting) = {
            let mut known = host.known();
            (known.file, known.own.clone(), known.is_starting())
        };
        if is_starting || own.incarnation != record.incarnation {
            return Ok(());
        }
        let Some((status, etcd)) = status.zip(self.etcd.clone()) else {
            let is_due = host.known().is_sealed || membership::is_ready_for_etcd(&self.candidates(host, &[]));
            if file.is_some() && own.has_program && is_due {
                let name = host.known().topology.own.clone();
                start_member(host, &mut record, None, vec![name])?;
            }
            return Ok(());
        };
        host.change(&mut record, |record| {
            record.own.iter_mut().for_each(|own| own.started_as = Some(status.id))
        })?;
        if file.is_some() {
            return move_to_etcd(host, &mut record, &etcd);
        }
        drop(record);
        if status.is_over_quota && !status.is_learner {
            tracing::warn!("etcd.compact: a member has exceeded its quota");
            etcd.api.reclaim_space(&status)?;
        }
        own.leads.map_or(Ok(()), |members| {
            self.change_members(host, &etcd.api, &members, status.id)
        })
    }

    /// Updates the host's report. Returns the status of its member, if it has one.
    fn observe(&mut self, host: &Host) -> Result<Option<Status>, StoreError> {
        let mut known = host.known();
        let (incarnation, name) = (known.own.incarnation, known.topology.own.clone());
        let (has_file, is_starting) = (known.file == Some(incarnation), known.is_starting());
        let member = known
            .record
            .own
            .clone()
            .filter(|member| incarnation <= member.incarnation);
        drop(known);
        self.etcd = member.as_ref().map(|member| {
            let kept = self.etcd.take().filter(|etcd| etcd.incarnation == member.incarnation);
            kept.unwrap_or_else(|| EtcdStore::new(Api::new(host.files.client_socket()), member.incarnation).watched())
        });
        let id = member.and_then(|member| member.id());
        let mut report = Report {
            incarnation,
            has_program: etcd_program().is_some(),
            member: id,
            ..Report::default()
        };
        let mut status = self.etcd.as_ref().map(|etcd| member_status(&etcd.api, id)).transpose();
        let mut voter = None;
        if has_file {
            let header = host.with_file(|file| file.read(keys::HEADER)).transpose()?;
            (report.is_running, report.is_serving) = (true, header.is_some());
            report.revision = header.map_or(0, |header| header.revision);
            report.leads = Some(vec![Member {
                id: 0,
                host: name,
                is_voter: true,
                has_started: true,
            }]);
        } else if let (Ok(Some(found)), Some(etcd)) = (&status, &self.etcd)
            && etcd.incarnation == incarnation
        {
            (report.is_running, report.is_connected) = (true, found.leader != 0);
            if !found.is_learner {
                voter = Some(etcd.clone());
                status = observe_voter(etcd, found, &mut report).and(status);
            }
        }
        if report.leads.is_none() {
            self.absent_since.clear();
        }
        report.is_serving &= !is_starting;
        let mut known = host.known();
        known.etcd = voter;
        if known.own.incarnation == incarnation {
            known.own = Report {
                problem: known.own.problem.take(),
                ..report
            };
        }
        status
    }

    fn candidates(&mut self, host: &Host, members: &[Member]) -> BTreeMap<String, Candidate> {
        let (known, previous) = (host.known(), std::mem::take(&mut self.absent_since));
        let mut candidates = BTreeMap::new();
        for (name, peer) in &known.topology.hosts {
            let report = known.report_of(name);
            let is_connected = |id| report.is_some_and(|report| report.is_connected && report.member == Some(id));
            let absent = members
                .iter()
                .find(|member| member.host == *name && !is_connected(member.id));
            let since = absent.map(|member| {
                (
                    member.id,
                    previous.get(&member.id).copied().unwrap_or_else(Instant::now),
                )
            });
            self.absent_since.extend(since);
            let candidate = Candidate {
                zone: peer.zone.clone(),
                is_draining: peer.is_draining,
                is_able: report.is_some_and(|report| report.has_program),
                member: report.and_then(|report| report.member),
                absence: since.map(|(_, since)| since.elapsed()),
                attempts_count: self.attempts.get(name).copied().unwrap_or(0),
            };
            candidates.insert(name.clone(), candidate);
        }
        candidates
    }

    fn change_members(&mut self, host: &Host, api: &Api, members: &[Member], own: u64) -> Result<(), StoreError> {
        let Some(step) = membership::plan(&self.candidates(host, members), members, own) else {
            return Ok(());
        };
        match &step {
            Step::AddLearner(name) => {
                api.add_learner(name)?;
                *self.attempts.entry(name.clone()).or_default() += 1;
            }
            Step::Promote(id) => api.promote(*id)?,
            Step::Remove(id) => api.remove(*id)?,
            Step::TransferLeadership(id) => api.transfer_leadership(*id)?,
        }
        tracing::info!(?step, ?members, "etcd.reconfigure");
        Ok(())
    }
}

/// The socket may still belong to the host's previous member. A first member has no ID yet, but it is empty.
fn member_status(api: &Api, id: Option<u64>) -> Result<Status, StoreError> {
    let status = api.status()?;
    match id.map_or(status.revision <= 1 && !status.is_learner, |id| id == status.id) {
        true => Ok(status),
        false => Err(StoreError::Unavailable(
            "etcd: an earlier member is still running".to_owned(),
        )),
    }
}

fn observe_voter(etcd: &EtcdStore, status: &Status, report: &mut Report) -> Result<(), StoreError> {
    let is_leader = status.leader == status.id;
    // The member list must not be that of a deposed leader.
    report.revision = etcd
        .view(if is_leader { Duration::ZERO } else { INTERVAL })
        .read(keys::HEADER)?
        .revision;
    report.is_serving = true;
    report.leads = is_leader.then(|| etcd.api.members()).transpose()?;
    Ok(())
}

/// Brings the host's record and its files into line with the latest incarnation and the leader's member list.
fn follow(host: &Host, record: &mut Record) -> Result<(), StoreError> {
    let known = host.known();
    let (own, name, file) = (known.own.clone(), known.topology.own.clone(), known.file);
    let listed = known.current().find_map(|(_, report)| report.leads.clone());
    drop(known);
    host.change(record, |record| {
        record.incarnation = own.incarnation;
        listed.iter().for_each(|listed| record.members.clone_from(listed));
    })?;
    if file.is_some_and(|file| file < own.incarnation) {
        host.retire_file()?;
    }
    if let Some(member) = &record.own {
        let data = host.files.etcd.join(member.data_directory()).join("member/wal");
        let is_lost = member.started_as.is_some() && !data.try_exists().map_err(io(&data))?;
        let is_unlisted = listed.is_some_and(|listed| listed.iter().all(|other| Some(other.id) != member.id()));
        let is_removed = member.incarnation == own.incarnation && is_unlisted && !own.is_connected;
        if is_lost || is_removed || member.incarnation < own.incarnation {
            tracing::warn!(is_lost, is_removed, incarnation = member.incarnation.0, "etcd.leave");
            host.change(record, |record| record.own = None)?;
        }
    } else if let Some(listed) = listed
        && let Some(added) = listed
            .iter()
            .find(|member| member.host == name && !member.has_started && !member.is_voter)
    {
        start_member(
            host,
            record,
            Some(added.id),
            listed.iter().map(|member| member.host.clone()).collect(),
        )?;
    }
    Ok(())
}

/// Records the member, which the agent then starts.
fn start_member(
    host: &Host,
    record: &mut Record,
    added_as: Option<u64>,
    initial_hosts: Vec<String>,
) -> Result<(), StoreError> {
    tracing::info!(?initial_hosts, "etcd.join");
    let member = LocalMember {
        incarnation: record.incarnation.in_etcd(),
        host: host.known().topology.own.clone(),
        added_as,
        started_as: None,
        initial_hosts,
    };
    host.change(record, |record| record.own = Some(member))
}

/// The file is sealed only once etcd works, so it stays in service if etcd cannot start.
fn move_to_etcd(host: &Host, record: &mut Record, etcd: &Arc<EtcdStore>) -> Result<(), StoreError> {
    etcd.view(Duration::ZERO).read(keys::HEADER)?;
    import(etcd, host.seal()?)?;
    host.change(record, |record| record.incarnation = etcd.incarnation)?;
    tracing::info!(incarnation = etcd.incarnation.0, "metadata.move: etcd has the store");
    let mut known = host.known();
    known.note_incarnation(etcd.incarnation);
    known.own.is_serving = known.own.incarnation == etcd.incarnation;
    known.etcd = Some(etcd.clone());
    Ok(())
}

/// Copies all entries. The last commit writes a marker whose absence is a condition of all of them, so a repeated or a late commit
/// overwrites nothing.
pub(crate) fn import(etcd: &EtcdStore, content: Snapshot) -> Result<(), StoreError> {
    let commit = |batch: &[(String, String)]| etcd.api.commit(&[(keys::IMPORTED, 0)], batch, &[]).map(drop);
    let (mut batch, mut bytes) = (Vec::new(), 0);
    for entry in content.entries.into_iter().filter(|entry| entry.key != keys::IMPORTED) {
        let entry_bytes = entry.key.len() + entry.value.len();
        if batch.len() == TRANSACTION_OPERATIONS_MAX || TRANSACTION_BYTES_MAX < bytes + entry_bytes {
            commit(&std::mem::take(&mut batch))?;
            bytes = 0;
        }
        bytes += entry_bytes;
        batch.push((entry.key, entry.value));
    }
    commit(&batch)?;
    commit(&[(keys::IMPORTED.to_owned(), content.revision.to_string())])?;
    // No later read may find the empty copy in memory.
    etcd.view(Duration::ZERO).read(keys::IMPORTED).map(drop)
}
