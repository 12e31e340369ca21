//! The course of a run: the setup, the two phases of events, the final checks and the report.

use std::io::Write;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use chaos::random::Random;
use harness::hosts::Network;

use crate::faults::Faults;
use crate::journal::Journal;
use crate::maintenance::Maintenance;
use crate::plan::{Event, Phase, Plan};
use crate::processes::{self, BACKUP, INSTANCE};
use crate::report::Report;
use crate::site::{CLONE, Site};
use crate::subscriber::Subscriber;
use crate::worker::Worker;
use crate::workloads::Workloads;
use crate::{command, ending, sampler};

const WRITER_IDENTITY: &str = "SELECT pg_postmaster_start_time()";
/// Clients give up a connection to a dead host after 10 s, so the last fault can cause errors for this long.
const LATE_ERRORS: Duration = Duration::from_secs(12);

struct Run<'a> {
    plan: Plan,
    random: Random,
    journal: &'a Journal,
    report: &'a mut Report,
    site: Site,
    workloads: Workloads,
    subscriber: Subscriber,
    maintenance: Maintenance,
}

/// Runs the soak, and writes its report to `out` whether it passes or not.
pub fn run(network: &Network, seed: u64, length: Duration, out: &Path) -> Result<()> {
    let (journal, plan) = (Journal::start(out)?, Plan { length });
    let program = harness::program();
    let version = command::run(
        "`borealis --version`",
        std::process::Command::new(&program).arg("--version"),
    )?;
    let title = format!(
        "{version} ({}), --minutes {} --seed {seed}, with retention periods of {:?}",
        program.display(),
        length.as_secs_f64() / 60.0,
        plan.retention()
    );
    journal.event(&title)?;
    let mut report = Report::start(title, &journal)?;
    if let Err(error) = Run::start(network, plan, seed, &journal, &mut report).and_then(Run::complete) {
        report.failures.push(format!("{error:#}"));
    }
    // All disks are in one folder, with the logs of destroyed hosts and removed clones.
    if let Some(host) = network.hosts().first() {
        let findings = crash_check::findings(&host.disk().with_file_name("")).context("read the hosts' logs")?;
        report.failures.extend(
            findings
                .iter()
                .map(|line| format!("a crash or an unexplained restart: {line}")),
        );
    }
    report.finish(&journal)
}

impl<'a> Run<'a> {
    fn start(
        network: &Network,
        plan: Plan,
        seed: u64,
        journal: &'a Journal,
        report: &'a mut Report,
    ) -> Result<Run<'a>> {
        let mut random = Random::new(seed);
        let site = Site::start(network, plan.retention(), &mut random).context("form the cluster")?;
        journal.event(format_args!(
            "three hosts are up, and {} is spared",
            site.spared.name()?
        ))?;
        let workloads = Workloads::start(&site, journal, seed).context("start the workloads")?;
        let subscriber = Subscriber::start(network, &site.writer, journal).context("start the subscriber")?;
        Ok(Run {
            plan,
            random,
            journal,
            report,
            site,
            workloads,
            subscriber,
            maintenance: Maintenance::new(journal),
        })
    }

    fn complete(mut self) -> Result<()> {
        let mut sampler = sampler::start(&self.site, &self.workloads.meters, self.journal, &self.report.samples)?;
        let outcome = self.run_phases(&mut sampler).and(sampler.stop());
        // The bucket and the subscriber end with the run, so a later status would report their absence instead of a failure's cause.
        let status = self
            .site
            .describe()
            .and_then(|text| Ok(self.journal.create_file("status.txt")?.write_all(text.as_bytes())?));
        outcome.and(status)?;
        for meter in &self.workloads.meters {
            let (name, successes, errors) = (meter.name, meter.successes_count(), meter.errors_count());
            self.journal.event(format_args!(
                "{name}: {successes} requests have succeeded, and {errors} have failed"
            ))?;
        }
        self.workloads.settle()?;
        self.journal
            .event("the ledger and the applications have every acknowledged commit")?;
        ending::compare_and_restore(&self.site, self.subscriber, self.journal)
    }

    fn run_phases(&mut self, sampler: &mut Worker) -> Result<()> {
        self.workloads.wait_for_progress()?;
        let (started, spared) = (self.journal.now(), self.spared_daemons()?);
        self.journal.event("the workloads and the subscriber are running")?;
        // The first round is always completed, so that every kind of event occurs.
        for event in Phase::Failovers.round(&mut self.random) {
            self.perform(event)?;
        }
        self.run_phase(
            Phase::Failovers,
            started + self.plan.length_of(Phase::Failovers),
            sampler,
        )?;

        std::thread::sleep(LATE_ERRORS);
        self.journal
            .event("from now on the writer must keep running, and clients must see no error")?;
        self.report.one_writer_since = Some(self.journal.now());
        let (writer, errors_count) = (self.site.writer.sql(WRITER_IDENTITY)?, self.workloads.errors_count());
        let end = self.journal.now() + self.plan.length_of(Phase::OneWriter);
        self.run_phase(Phase::OneWriter, end, sampler)?;

        // These failures do not end the run, because the comparisons that follow are still meaningful.
        let mut failures = Vec::new();
        if self.site.writer.sql(WRITER_IDENTITY)? != writer {
            failures.push("the writer was replaced although no event called for it".to_owned());
        }
        if let count @ 1.. = self.workloads.errors_count() - errors_count {
            let ledger = self.workloads.ledger.last_error();
            failures.push(format!(
                "clients saw {count} errors while the writer was spared; see client-errors.log, and the ledger's last error: {ledger:?}"
            ));
        }
        let survivors = self.spared_daemons()?;
        let restarted = spared.iter().filter(|daemon| !survivors.contains(daemon));
        failures.extend(restarted.map(|(name, _)| format!("{name} of the spared host has restarted")));
        self.report.failures.extend(failures);

        self.maintenance.remove_clone(&self.site, &self.site.spared)?;
        self.maintenance.finish_rotation(&self.site).map(drop)
    }

    /// The names and process IDs of those that must last. Instances and the backup process follow the writer's failovers.
    fn spared_daemons(&self) -> Result<Vec<(String, u32)>> {
        let mut daemons = processes::daemons(&self.site.spared)?;
        daemons.retain(|daemon| ![INSTANCE, BACKUP].contains(&daemon.kind.as_str()) && !daemon.name.contains(CLONE));
        ensure!(!daemons.is_empty(), "no daemon was found on the spared host");
        Ok(daemons.into_iter().map(|daemon| (daemon.name, daemon.pid)).collect())
    }

    fn run_phase(&mut self, phase: Phase, end: Duration, sampler: &mut Worker) -> Result<()> {
        let mut round = Vec::new();
        while self.journal.now() < end {
            match round.pop() {
                Some(event) => self.perform(event)?,
                None => round = phase.round(&mut self.random),
            }
            sampler.check()?;
        }
        Ok(())
    }

    /// Pauses, causes the event, and checks that everything has recovered.
    fn perform(&mut self, event: Event) -> Result<()> {
        std::thread::sleep(self.random.duration(self.plan.pauses()));
        self.report.event_times.push(self.journal.now());
        self.cause(event).with_context(|| format!("during {event:?}"))?;
        self.check_recovery().with_context(|| format!("after {event:?}"))
    }

    fn cause(&mut self, event: Event) -> Result<()> {
        let (host, ledger) = (self.site.any_host(&mut self.random).clone(), &self.workloads.ledger);
        let mut faults = Faults {
            site: &mut self.site,
            ledger,
            journal: self.journal,
            random: &mut self.random,
            outages: self.plan.outages(),
        };
        match event {
            Event::KillWriter => faults.kill_writer(),
            Event::KillDaemon => faults.kill_daemon(),
            Event::KillStorageNode => faults.kill_storage_node(),
            Event::KillHost => faults.kill_host(),
            Event::Partition => faults.partition(),
            Event::PlannedFailover => faults.planned_failover(),
            Event::BucketOutage => faults.bucket_outage(),
            Event::Migration => self
                .maintenance
                .apply_or_revert_migrations(&self.site, &self.subscriber),
            Event::Clone => self.maintenance.create_or_remove_clone(&self.site, &host, ledger),
            Event::RotateDataKey => self.maintenance.rotate_data_key(&self.site, &host),
            Event::RotateMasterKey => self.maintenance.rotate_master_key(&mut self.site, &host),
        }
    }

    fn check_recovery(&mut self) -> Result<()> {
        self.workloads.wait_for_progress()?;
        self.site.network.wait_until_redundant()?;
        self.workloads.check_and_trim(2 * self.plan.retention())?;
        self.subscriber.catch_up()
    }
}
