//! The simulated shell of one host's agent. Like the real one, it only observes, asks the planner, and carries out the answer.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use planner::failover::{self, Cause, Input, ServingReader, Step};
use planner::hosts::{Host, Instance, Placement};
use planner::progress::{Disk, Probation, Sample, Symptom, Watch, WriterStatus};
use planner::reachability::{REPORT_INTERVAL, Reachability};
use planner::silence::{self, Examination, Verdict};
use planner::{
    Assigned, Change, Daemon, DaemonKind, Desired, Failover, Mode, Observed, Plan, ProcessState, QuorumSurvey, Refusal,
    Unfitness,
};

use super::site::{Defect, Process, Roles, Site, Violation};
use crate::injected_bugs::Broken;
use crate::outcome::Promise;

/// No examination has a reason to replace a writer that has committed without a pause for this long.
const HEALTHY_AFTER: Duration = Duration::from_secs(2);

pub(super) struct Agent {
    host: String,
    /// How far its clock is ahead.
    pub(super) clock_offset: Duration,
    reachability: Reachability,
    assigned: Assigned,
    /// The instances that it has last seen alive.
    alive: BTreeSet<String>,
    /// On its own clock.
    writer_since: Duration,
    examination: Examination,
    watch: Watch,
    probation: Probation,
    /// The last report of each host.
    reports: BTreeMap<String, HostReport>,
    failover: Option<Running>,
    next_reports_at: Duration,
    next_view_at: Duration,
    next_survey_at: Duration,
}

#[derive(Clone)]
pub(super) struct HostReport {
    unreachable: BTreeSet<String>,
    unreachable_writer: Option<String>,
    disk: Disk,
    is_avoided: bool,
}

struct Running {
    symptom: Option<Symptom>,
    failover: Failover,
    /// The writer that was lost.
    lost: String,
    step: Step,
    due_at: Duration,
}

impl Agent {
    pub(super) fn start(host: &str, site: &Site) -> Agent {
        let mut agent = Agent {
            host: host.to_owned(),
            clock_offset: Duration::ZERO,
            reachability: Reachability::default(),
            assigned: Assigned::default(),
            alive: BTreeSet::new(),
            writer_since: site.now,
            examination: Examination::default(),
            watch: Watch::default(),
            probation: Probation::default(),
            reports: BTreeMap::new(),
            failover: None,
            next_reports_at: site.now,
            next_view_at: site.now,
            next_survey_at: site.now,
        };
        agent
            .reachability
            .set_hosts(host, &Vec::from_iter(site.hosts.keys().map(String::as_str)), site.now);
        agent.assign(&site.hosts[host].file);
        agent
    }

    pub(super) fn report(&self, site: &Site) -> HostReport {
        let (own, now) = (&site.hosts[&self.host], self.now(site));
        HostReport {
            unreachable: self.reachability.unreachable(now),
            unreachable_writer: (self.watch.suspicion() == Some(Symptom::Unreachable)).then(|| own.file.writer.clone()),
            disk: self.disk(site),
            is_avoided: self.probation.is_running(now),
        }
    }

    pub(super) fn has_tried(&self) -> bool {
        self.watch.has_tried()
    }

    pub(super) fn has_settled(&self, site: &Site) -> bool {
        let own = &site.hosts[&self.host];
        let serves = |name| own.running.get(name).is_some_and(|process| process.serves_reads);
        self.failover.is_none() && own.file == site.store && self.instances(site).all(serves)
    }

    pub(super) fn tick(&mut self, site: &mut Site, reports: &BTreeMap<String, HostReport>) -> Result<(), Violation> {
        if self.next_view_at <= site.now && site.reaches_store(&self.host) {
            self.next_view_at = site.now + site.store_latency();
            if site.hosts[&self.host].file != site.store {
                self.apply(site.store.clone(), site);
            }
        }
        if self.next_reports_at <= site.now {
            self.next_reports_at = site.now + REPORT_INTERVAL;
            for (host, report) in reports.iter().filter(|(host, _)| site.connects(&self.host, host)) {
                self.reachability.note_report(
                    host,
                    self.now(site),
                    report.unreachable.clone(),
                    report.disk != Disk::Failed,
                );
                self.reports.insert(host.clone(), report.clone());
            }
            self.supervise(site);
            self.watch_progress(site);
        }
        if self.next_survey_at <= site.now {
            self.next_survey_at = site.now + self.examine(site)? + site.store_latency();
        }
        let due = self.failover.take_if(|running| running.due_at <= site.now);
        due.map_or(Ok(()), |running| self.take_step(running, site))
    }

    fn now(&self, site: &Site) -> Duration {
        site.now + self.clock_offset
    }

    fn instances<'a>(&self, site: &'a Site) -> impl Iterator<Item = &'a String> {
        site.hosts[&self.host]
            .file
            .hosts
            .iter()
            .filter(|(_, host)| **host == self.host)
            .map(|(name, _)| name)
    }

    fn assign(&mut self, roles: &Roles) {
        self.assigned.writer = Some(roles.writer.clone());
        self.assigned.readers = roles
            .hosts
            .keys()
            .filter(|name| **name != roles.writer)
            .cloned()
            .collect();
    }

    /// Writes the host's file, and kills a writer that was replaced.
    fn apply(&mut self, roles: Roles, site: &mut Site) {
        let (now, own) = (self.now(site), site.host(&self.host));
        if own.file.writer != roles.writer {
            (self.writer_since, self.examination) = (now, Examination::default());
            self.watch.note_new_writer(None);
            if own.file.writer_host() == self.host && !self.assigned.is_writer_held {
                self.probation.begin(now);
            }
            own.running.remove(&own.file.writer);
        }
        own.running.retain(|name, _| roles.hosts.contains_key(name));
        self.assign(&roles);
        own.file = roles;
    }

    fn desired(&self) -> Desired {
        let daemon = Daemon {
            kind: DaemonKind::Instance,
            is_stopped: false,
            is_paused: false,
            promotion_tier: 1,
        };
        Desired {
            mode: Mode::Serving,
            daemons: self
                .assigned
                .readers
                .iter()
                .chain(&self.assigned.writer)
                .map(|name| (name.clone(), daemon))
                .collect(),
            shuts_down_for_failover: false,
            promotes_readers: true,
        }
    }

    fn is_up(&self, host: &str, site: &Site) -> bool {
        (host == self.host && self.disk(site) != Disk::Failed) || self.reachability.is_ready(host, self.now(site))
    }

    fn placement(&self, site: &Site) -> Placement {
        let file = &site.hosts[&self.host].file;
        let host = |name| Host {
            zone: String::new(),
            is_eligible: true,
            is_up: self.is_up(name, site),
            is_avoided: self.reports.get(name).is_some_and(|report| report.is_avoided),
            instances_count: 0,
        };
        let instance = |(name, host): (&String, &String)| Instance {
            name: name.clone(),
            host: host.clone(),
            tier: (*name != file.writer).then_some(1),
            is_placed: true,
        };
        Placement {
            hosts: site.hosts.keys().map(|name| (name.clone(), host(name))).collect(),
            instances: file.hosts.iter().map(instance).collect(),
        }
    }

    fn commit(&mut self, plan: &Plan) {
        self.assigned.commit(plan).expect("the plan was just made");
    }

    fn supervise(&mut self, site: &mut Site) {
        let state = |name| match (
            site.hosts[&self.host].running.contains_key(name),
            self.alive.contains(name),
        ) {
            (true, _) => ProcessState::Alive,
            (false, true) => ProcessState::Died,
            (false, false) => ProcessState::Down,
        };
        let observed = Observed::from_iter(self.instances(site).map(|name| (name.clone(), state(name))));
        let plan = planner::plan(&self.desired(), &self.assigned, &observed);
        self.commit(&plan);
        for change in plan.changes {
            match change {
                Change::Start(name) => _ = site.host(&self.host).running.insert(name, Process::default()),
                Change::BeginFailover => self.begin(Cause::of_death(&self.assigned, true), None, site),
                other => unreachable!("no observation leads to {other:?}"),
            }
        }
        self.alive = site.hosts[&self.host].running.keys().cloned().collect();
    }

    fn disk(&self, site: &Site) -> Disk {
        match site.hosts[&self.host].defect {
            Some(Defect::Disk) => Disk::Failed,
            _ => Disk::Working,
        }
    }

    fn watch_progress(&mut self, site: &Site) {
        let (file, now, disk) = (&site.hosts[&self.host].file, self.now(site), self.disk(site));
        self.probation.observe(disk, self.reachability.has_majority(now), now);
        let host = file.writer_host();
        let (cannot_start, has_quorum) = (
            site.hosts[host].defect == Some(Defect::Start),
            site.is_quorum(|other| site.connects(host, other)),
        );
        let is_agent_silent = silence::SUSPECT_AFTER <= self.reachability.silence_of(host, now);
        let symptom = self.watch.diagnose(Sample {
            status: site.connects(&self.host, host).then_some(WriterStatus {
                is_available: !cannot_start,
                stalled_for: if has_quorum { Duration::ZERO } else { Duration::MAX },
                failed_starts_count: if cannot_start { u32::MAX } else { 0 },
                durable: 0,
            }),
            is_agent_silent,
            is_one_way: self.reachability.is_one_way(host, now),
            disk: self
                .reports
                .get(host)
                .filter(|_| !is_agent_silent)
                .map_or(Disk::Working, |report| report.disk),
            ..Sample::default()
        });
        let lacks_quorum = symptom.is_some_and(Symptom::may_follow_writer) && self.confirm_quorum(site).is_err();
        self.watch.record(
            symptom,
            host != self.host && !lacks_quorum && disk == Disk::Working,
            now,
        );
        let reports = self
            .reachability
            .connected(now)
            .filter_map(|host| self.reports.get(host));
        let seconders = reports.filter(|report| report.unreachable_writer.as_ref() == Some(&file.writer));
        if symptom.is_some()
            && let Some((symptom, cause)) = self.watch.verdict(&self.placement(site), &self.host, seconders.count())
            && let Ok(plan) = failover::admit(&self.assigned)
        {
            self.commit(&plan);
            self.begin(cause, Some(symptom), site);
        }
    }

    /// Returns the pause before the next examination.
    fn examine(&mut self, site: &Site) -> Result<Duration, Violation> {
        let (file, now) = (&site.hosts[&self.host].file, self.now(site));
        let is_suspect = silence::is_suspect(
            &self.reachability,
            file.writer_host(),
            now - self.writer_since,
            || true,
            now,
        );
        let may_survey = is_suspect && site.reaches_store(&self.host);
        if !may_survey || site.broken == Some(Broken::TurnsNeverPass) {
            self.examination = Examination::default();
        }
        if !may_survey {
            return Ok(REPORT_INTERVAL);
        }
        let unheard = match site.broken {
            Some(Broken::SilentAgentDecides) => self.reachability.silence_of(file.writer_host(), now),
            _ => self.survey(file.writer_host(), site),
        };
        let cause = match self.examination.step(unheard, &self.placement(site), &self.host, now) {
            Verdict::Wait(pause) => return Ok(pause),
            Verdict::TakeOver(cause) => cause,
        };
        // The failover of a host without a write quorum ends at its first step.
        if file.writer == site.store.writer
            && self.confirm_quorum(site).is_ok()
            && site
                .committing_since
                .is_some_and(|since| since + HEALTHY_AFTER < site.now)
        {
            return Err(Promise::CommittingWriterStays.broken(format!(
                "{} takes over from {}",
                self.host,
                site.describe()
            )));
        }
        if let Ok(plan) = failover::admit(&self.assigned) {
            self.commit(&plan);
            self.begin(cause, None, site);
        }
        Ok(REPORT_INTERVAL)
    }

    fn survey(&self, writer_host: &str, site: &Site) -> Duration {
        let group = &site.volume.groups[0];
        let claims_quorum = site.committing_since.is_some() && site.connects(&self.host, writer_host);
        let silence_of = |host: &str| match site.connects(&self.host, host) {
            true => Some(site.now - site.hosts[host].heard_at),
            false => silence::presumed_silence(&self.reachability, writer_host, host, claims_quorum, self.now(site)),
        };
        let asked = group.members.iter().filter(|member| member.node != writer_host);
        let silences = asked.filter_map(|member| Some((member.segment, silence_of(&member.node)?)));
        silence::unheard_for(group, &silences.collect())
    }

    fn begin(&mut self, cause: Cause, symptom: Option<Symptom>, site: &Site) {
        let (failover, step) = Failover::begin(cause);
        self.failover = Some(Running {
            symptom,
            failover,
            lost: site.hosts[&self.host].file.writer.clone(),
            step,
            due_at: site.now,
        });
    }

    fn take_step(&mut self, mut running: Running, site: &mut Site) -> Result<(), Violation> {
        let has_store = site.reaches_store(&self.host);
        let input = match running.step {
            Step::ConfirmQuorum if has_store => Some(Input::Quorum(self.confirm_quorum(site))),
            Step::ConfirmQuorum => Some(Input::Quorum(Err(Refusal::StoreUnavailable(String::new())))),
            Step::AskReader(name) => Some(Input::Reader(self.ask_reader(&name, site))),
            Step::ConfigureInstance => {
                has_store.then(|| Input::Configured(format!("{}-{}", self.host, site.now.as_millis())))
            }
            Step::ReadWriter { .. } | Step::NameWriter { .. } if !has_store => Some(Input::StoreFailed(String::new())),
            Step::ReadWriter { .. } => Some(Input::Named(Some(site.store.writer.clone()))),
            Step::NameWriter { name, replaces } => Some(self.name_writer(&name, replaces, &running.lost, site)?),
            Step::Commit(plan) => {
                let [Change::Promote(name) | Change::ReplaceWriter(name)] = &plan.changes[..] else {
                    unreachable!("a failover names one writer")
                };
                let mut roles = site.hosts[&self.host].file.clone();
                roles.name_writer(name, &self.host);
                self.apply(roles, site);
                self.watch.note_new_writer(running.symptom);
                site.takeovers_count += usize::from(running.symptom.is_some());
                None
            }
            Step::Abandon(refusal) => {
                site.report.planner.failovers_withheld += u64::from(matches!(refusal, Refusal::NoWriteQuorum { .. }));
                site.report.planner.stale_plans += u64::from(matches!(refusal, Refusal::Superseded(_)));
                None
            }
            Step::Drain(_) | Step::ShutDown(_) => unreachable!("no failover is planned"),
        };
        let Some(input) = input else {
            self.commit(&Plan::of(&self.assigned, Change::EndFailover));
            return Ok(());
        };
        running.step = running
            .failover
            .step(&self.desired(), &self.assigned, input, self.now(site));
        running.due_at = site.now + site.store_latency();
        self.failover = Some(running);
        Ok(())
    }

    fn confirm_quorum(&self, site: &Site) -> Result<(), Refusal> {
        let mut survey = QuorumSurvey::new(std::slice::from_ref(&site.volume), site.hosts.keys().cloned());
        for host in site.hosts.keys() {
            survey.note_answer(
                host,
                site.connects(&self.host, host)
                    .then(|| site.segments(|other| other == host)),
            );
        }
        survey.verdict().expect("no answer is outstanding")
    }

    fn ask_reader(&self, name: &str, site: &Site) -> Result<ServingReader, Unfitness> {
        let host = site.hosts[&self.host]
            .file
            .hosts
            .get(name)
            .filter(|host| self.is_up(host, site) && site.connects(&self.host, host));
        let process = host
            .and_then(|host| site.hosts[host].running.get(name))
            .ok_or(Unfitness::Silent)?;
        process
            .serves_reads
            .then(ServingReader::default)
            .ok_or(Unfitness::Starting)
    }

    fn name_writer(
        &self,
        name: &str,
        replaces: Option<String>,
        lost: &str,
        site: &mut Site,
    ) -> Result<Input, Violation> {
        let named = &site.store.writer;
        if replaces.as_ref() != Some(named) && site.broken != Some(Broken::NameWithoutCompare) {
            return Ok(Input::StoreFailed(String::new()));
        }
        if named != lost && named != name {
            return Err(
                Promise::OneFailoverWins.broken(format!("{} replaces {named}, the successor of {lost}", self.host))
            );
        }
        match site.store.hosts.contains_key(name) {
            true => site.report.planner.promotions += 1,
            false => site.report.planner.new_instances += 1,
        }
        site.store.name_writer(name, &self.host);
        site.committing_since = None;
        let is_unknown = site.random.chance(100);
        site.report.planner.unknown_outcomes += u64::from(is_unknown);
        Ok(if is_unknown {
            Input::StoreFailed(String::new())
        } else {
            Input::Done
        })
    }
}
