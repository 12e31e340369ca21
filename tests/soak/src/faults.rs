//! The faults. Each function injects one, and repairs what the cluster cannot repair itself.

use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use chaos::random::Random;
use harness::hosts::{Host, Ledger};

use crate::bucket::Outage;
use crate::command::{self, borealis};
use crate::journal::Journal;
use crate::processes::{self, AGENT, Daemon, STORAGE};
use crate::site::Site;

/// This many commits must succeed while a fault lasts.
const COMMITS_COUNT: usize = 10;

pub struct Faults<'a> {
    pub site: &'a mut Site,
    pub ledger: &'a Ledger,
    pub journal: &'a Journal,
    pub random: &'a mut Random,
    pub outages: Range<Duration>,
}

impl Faults<'_> {
    pub fn kill_writer(&mut self) -> Result<()> {
        let host = self.site.network.writer_host()?;
        self.journal
            .event(format_args!("kill -9 the writer on {}", host.name()?))?;
        borealis(&host, "kill writer").map(drop)
    }

    pub fn planned_failover(&mut self) -> Result<()> {
        let outcome = borealis(self.site.any_host(self.random), "failover")?;
        self.journal.event(format_args!("planned failover: {outcome}"))
    }

    pub fn kill_storage_node(&mut self) -> Result<()> {
        self.kill(|daemon| daemon.kind == STORAGE)
    }

    pub fn kill_daemon(&mut self) -> Result<()> {
        crash_check::expect_restart(crash_check::INSTANCES);
        self.kill(|daemon| daemon.kind != STORAGE)
    }

    fn kill(&mut self, is_candidate: fn(&Daemon) -> bool) -> Result<()> {
        let host = &self.site.exposed[self.random.below(2) as usize];
        let mut candidates = processes::daemons(host)?;
        candidates.retain(is_candidate);
        let victim = self.random.pick(&candidates).context("the host runs no such daemon")?;
        self.journal
            .event(format_args!("kill -9 {} on {}", victim.name, host.name()?))?;
        crash_check::expect_kill(victim.pid);
        host.shell(&format!("kill -9 {}", victim.pid))?;
        if victim.kind == AGENT {
            // On a real host, systemd does this.
            borealis(host, "up")?;
        }
        self.site.network.wait_for(&format!("{} to restart", victim.name), || {
            let is_successor = |daemon: &Daemon| daemon.name == victim.name && daemon.pid != victim.pid;
            // An instance may be replaced by one with another name.
            Ok(victim.kind == processes::INSTANCE || processes::daemons(host)?.iter().any(is_successor))
        })
    }

    pub fn kill_host(&mut self) -> Result<()> {
        let (host, outage) = (self.victim()?, self.outage());
        self.journal
            .event(format_args!("{} dies for {outage:.0?}", host.name()?))?;
        host.kill()?;
        self.endure(outage)?;
        host.reboot()
    }

    pub fn partition(&mut self) -> Result<()> {
        let (host, outage) = (self.victim()?, self.outage());
        let (network, spared) = (&self.site.network, &self.site.spared);
        let effect = match self.random.below(4) {
            0 => host.cut().map(|()| "is cut off from all hosts and clients"),
            1 => host.isolate().map(|()| "is cut off from the other hosts"),
            2 => network
                .partition(&host, spared)
                .map(|()| "is cut off from the spared host"),
            _ => network.block(&host, spared).map(|()| "cannot send to the spared host"),
        }?;
        self.journal
            .event(format_args!("{} {effect} for {outage:.0?}", host.name()?))?;
        self.endure(outage)?;
        network.heal()
    }

    pub fn bucket_outage(&mut self) -> Result<()> {
        let kind = if self.random.percent(50) {
            Outage::Killed
        } else {
            Outage::Silent
        };
        let (outage, started) = (self.outage(), Instant::now());
        self.journal
            .event(format_args!("the bucket fails ({kind:?}) for {outage:.0?}"))?;
        self.site.bucket.fail(kind)?;
        // The command makes the backup meet even an outage that is shorter than its interval.
        self.ledger.wait_for_more(COMMITS_COUNT)?;
        let attempt = command::output_within(&self.site.spared.borealis_command(&["backup", "now"]), outage)?;
        ensure!(
            !attempt.status.success(),
            "`backup now` has succeeded without the bucket"
        );
        self.endure(outage.saturating_sub(started.elapsed()))?;
        self.site.bucket.recover()?;
        self.site.network.wait_for("the backup to continue", || {
            borealis(&self.site.spared, "backup now").map(|_| true)
        })
    }

    /// One of the exposed hosts. In three of four cases it is the writer's, unless that is spared.
    fn victim(&mut self) -> Result<Host> {
        let (writer, any) = (
            self.site.network.writer_host()?,
            &self.site.exposed[self.random.below(2) as usize],
        );
        Ok(if self.random.percent(50) && writer != self.site.spared {
            writer
        } else {
            any.clone()
        })
    }

    fn outage(&mut self) -> Duration {
        self.random.duration(self.outages.clone())
    }

    fn endure(&self, outage: Duration) -> Result<()> {
        std::thread::sleep(outage);
        self.ledger
            .wait_for_more(COMMITS_COUNT)
            .map(drop)
            .context("commits must continue during the fault")
    }
}
