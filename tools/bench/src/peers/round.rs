//! One measurement of one system: a warm-up, a measured interval, and the work that they have deferred.

use std::time::Instant;

use anyhow::{Result, ensure};

use super::client::{Client, Interval, Program};
use super::deployment::Deployment;
use super::figures::{Figure, Figures};
use super::usage::{self, Processes, Traffic};

/// How the report explains the figures of a round.
pub const METHOD: &str = "Throughput and p99 are measured after a warm-up, on sessions that are already connected. After each round, \
    the system finishes its deferred work (exits of backends, replay, purge, compaction and the kernel's writeback) before the next one begins. That work \
    counts towards its costs, but not against its throughput. CPU time includes processes that exit, and excludes the client and kernel \
    threads. The writer's host has every process but the storage nodes and the reader or replicas. A wake-up is a voluntary context \
    switch, read from each thread before the sessions end. Disk writes are those of the block devices, where a sync can count as a \
    request too. Network bytes are the TCP payload between the servers; they omit the one copy of the WAL that Borealis's reader gets \
    over a Unix socket.";

/// A round whose client is running.
pub struct Round {
    client: Client,
    traffic: Traffic,
    /// As of the end of the warm-up.
    processes: Processes,
    /// Those of the warm-up.
    transactions: f64,
}

/// A round after its measured interval. Its client is still running.
pub struct Measured {
    client: Client,
    interval: Interval,
    traffic: Traffic,
    /// All transactions up to `reported_at`.
    transactions: f64,
    reported_at: Instant,
    pub figures: Figures,
}

impl Round {
    /// Returns after the warm-up. `seconds` has the lengths of the warm-up and of the measured interval.
    pub fn warm_up(system: &Deployment, program: Program, clients_count: u32, seconds: [u32; 2]) -> Result<Round> {
        let traffic = Traffic::read(system)?;
        // The last two intervals are for counting system calls.
        let mut client = Client::start(program, clients_count, &[seconds, [1, 1]].concat())?;
        let transactions = client.next_interval()?.transactions;
        Ok(Round {
            client,
            traffic,
            processes: Processes::read(system),
            transactions,
        })
    }

    /// Returns after the measured interval.
    pub fn measure(mut self, system: &Deployment) -> Result<Measured> {
        let interval = self.client.next_interval()?;
        ensure!(0.0 < interval.rate, "no transaction has committed");
        let (processes, mut figures) = (Processes::read(system), Figures::default());
        let seconds = (processes.read_at - self.processes.read_at).as_secs_f64();
        processes.charge(&self.processes, interval.rate * seconds, &mut figures);
        figures.add(Figure::Rate, interval.rate);
        Ok(Measured {
            client: self.client,
            traffic: self.traffic,
            transactions: self.transactions + interval.transactions,
            reported_at: processes.read_at,
            interval,
            figures,
        })
    }
}

impl Measured {
    /// Counts system calls in an interval of their own, because tracing slows them down.
    pub fn count_system_calls(&mut self, system: &Deployment) -> Result<()> {
        let count = usage::system_calls(system, || {
            let interval = self.client.next_interval()?;
            self.transactions += interval.transactions;
            self.reported_at = Instant::now();
            Ok(interval.rate)
        })?;
        self.figures.add(Figure::SystemCalls, count);
        Ok(())
    }

    /// Stops the client, calls `after_stop`, and waits for the deferred work, which is divided among all transactions of the round.
    pub fn finish(
        self,
        system: &mut Deployment,
        after_stop: impl FnOnce(&mut Deployment) -> Result<()>,
    ) -> Result<Figures> {
        let (stopped, mut figures) = (Processes::read(system), self.figures);
        let transactions = self.transactions + self.interval.rate * self.reported_at.elapsed().as_secs_f64();
        drop(self.client);
        after_stop(system)?;
        system.settle()?;
        let measured_cpu = figures.get(Figure::Cpu);
        Processes::read(system).charge(&stopped, transactions, &mut figures);
        if let Some((total, measured)) = figures.get(Figure::Cpu).zip(measured_cpu) {
            figures.add(Figure::DeferredCpu, total - measured);
        }
        Traffic::read(system)?.charge(&self.traffic, transactions, &mut figures);
        figures.add(Figure::P99, self.interval.p99_ms()?);
        system.check()?;
        Ok(figures)
    }
}
