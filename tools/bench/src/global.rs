//! Two regions of a global database, beside a standalone cluster on the same machine.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use harness::hosts::{self, Host, Ledger, PORT};
use harness::regions::{ROUND_TRIP, Region, Regions};
use harness::{SOON, Session};

use crate::clients::transactions_a_second;
use crate::cpu;
use crate::hosts::pgbench;
use crate::machine::Machine;
use crate::spread::{distribution, in_turns, median, ratios};

const LOAD: [&str; 5] = ["-n", "-c", "8", "-j", "2"];
const LEDGER_CLIENTS_COUNT: usize = 8;
const PROBE: &str = "UPDATE probe SET n = n + 1 RETURNING n";
/// The pause between two timed commits. It does not depend on the lag, so a stall delays as many of them as it would delay users.
const PROBE_PAUSE: Duration = Duration::from_millis(20);
/// The pause between two queries of the reader, which is the resolution of the lag.
const POLL_PAUSE: Duration = Duration::from_millis(4);
/// The kinds of processes that make up the writer.
const WRITER: [&str; 2] = ["postgres", "instance"];

#[derive(Args)]
pub struct Sizes {
    /// The `pgbench` scale, about 15 MB each.
    #[arg(long, default_value_t = 20)]
    scale: u32,
    /// The number of rounds of each measurement, and of switchovers.
    #[arg(long, default_value_t = 8)]
    rounds: usize,
    /// The duration of a round.
    #[arg(long, default_value_t = 4)]
    seconds: usize,
}

struct Run<'a> {
    sizes: &'a Sizes,
    regions: Regions,
    us: Region,
    eu: Region,
    standalone: Host,
}

/// Measures, and publishes the report.
pub fn run(sizes: &Sizes) -> Result<()> {
    hosts::isolated_program("bench-global", |network| {
        let machine = Machine::observe()?;
        let (regions, [us, eu]) = Regions::boot(network)?;
        let run = Run {
            sizes,
            regions,
            us,
            eu,
            standalone: network.add_host("a")?,
        };
        for host in [&run.us.host(), &run.standalone] {
            host.up(&[])?;
            pgbench(&["-i", "-q", "-s", &sizes.scale.to_string(), &url(host)?])?;
        }
        run.us.sql("CREATE TABLE probe AS SELECT 0 n")?;
        let seeding = run.seed()?;
        // Both writers get the same warm-up.
        load(&run.standalone, 2 * sizes.seconds, &[])?;
        let rate = format!("{:.0}", load(&run.us.host(), 2 * sizes.seconds, &[])? / 2.0);
        let costs = run.costs(&rate)?;
        run.standalone.destroy()?;
        let lag = distribution(&run.lags_ms(&rate)?);
        let (stalls, failover) = run.change_primaries()?;
        let text = format!(
            "Two regions with one host and one reader each share this machine's CPUs and disk, with a round trip of {ROUND_TRIP:?} \
             between them. The load is `pgbench {}` at scale {} and {rate} transactions a second, which is half of the maximum with \
             both regions running. {LEDGER_CLIENTS_COUNT} clients insert rows during the switchovers and until the failover.\n\n\
             | Time in ms | p50 | p99 | max |\n|---|---|---|---|\n\
             | Lag from an acknowledged commit until the other region's reader shows it | {lag} |\n\
             | Write stall of a switchover, {} trials | {} |\n\n\
             | Measurement | Result |\n|---|---|\n\
             | From the failover command to the first commit, one trial | {:.1} s |\n{costs}{seeding}",
            LOAD.join(" "),
            sizes.scale,
            stalls.len(),
            distribution(&stalls),
            failover.as_secs_f64()
        );
        machine.publish("Global database", &text)
    })
}

impl Run<'_> {
    /// Adds the second region, and returns rows of the report.
    fn seed(&self) -> Result<String> {
        let bytes: f64 = self
            .us
            .sql("SELECT sum(pg_database_size(oid)) FROM pg_database")?
            .parse()?;
        let (invitation, began) = (self.us.invite(&self.eu)?, Instant::now());
        self.eu.join_with(&invitation, &[])?;
        self.eu.wait_until_caught_up(&self.us)?;
        Ok(format!(
            "| Seeding {:.0} MB, from `global join` until the region streams | {:.1} MB/s |\n\
             | Bytes on the link for each byte seeded | {:.2} |\n",
            bytes / 1e6,
            bytes / 1e6 / began.elapsed().as_secs_f64(),
            self.regions.carried_bytes(&self.us, &self.eu)? as f64 / bytes
        ))
    }

    /// Loads the primary and the standalone cluster in turns, and returns rows of the report.
    fn costs(&self, rate: &str) -> Result<String> {
        let counters = || -> Result<[f64; 2]> {
            self.eu.wait_until_caught_up(&self.us)?;
            let wal = self.us.sql("SELECT pg_current_wal_flush_lsn() - '0/0'")?;
            Ok([self.regions.carried_bytes(&self.us, &self.eu)? as f64, wal.parse()?])
        };
        let [link_before, wal_before] = counters()?;
        let rounds = in_turns(self.sizes.rounds, [&self.us.host(), &self.standalone], |host| {
            let before = cpu::used_on(host)?;
            let transactions = load(host, self.sizes.seconds, &["-R", rate])? * self.sizes.seconds as f64;
            let used = cpu::difference(&before, &cpu::used_on(host)?);
            Ok(1e6 * WRITER.iter().map(|kind| used[*kind]).sum::<f64>() / transactions)
        })?;
        let [link, wal] = counters()?;
        let [primary, standalone] = [0, 1].map(|side| median(&Vec::from_iter(rounds.iter().map(|round| round[side]))));
        Ok(format!(
            "| CPU time of the writer's server and instance process for a transaction, standalone | {standalone:.0} µs |\n\
             | The same with a secondary region | {primary:.0} µs |\n\
             | Their ratio, median and range of {} rounds | {} |\n\
             | Bytes on the link for each byte of WAL, with IP, TCP and TLS headers at an MTU of 9,000 | {:.2} |\n",
            rounds.len(),
            ratios(&Vec::from_iter(rounds.iter().map(|[with, without]| with / without)))?,
            (link - link_before) / (wal - wal_before)
        ))
    }

    fn lags_ms(&self, rate: &str) -> Result<Vec<f64>> {
        self.eu.wait_until_equal(&self.us, "probe")?;
        let (primary, seconds) = (self.us.host(), self.sizes.rounds * self.sizes.seconds);
        let reader = Session::open(&self.eu.host().url_at(PORT + 1)?)?;
        let mut sightings = Vec::new();
        let mut poll = || -> Result<u64> {
            let value: u64 = reader.sql("TABLE probe")?.parse()?;
            sightings.push((value, Instant::now()));
            std::thread::sleep(POLL_PAUSE);
            Ok(value)
        };
        let commits = std::thread::scope(|scope| {
            let probing = scope.spawn(|| commit_during(&primary, || load(&primary, seconds, &["-R", rate])));
            while !probing.is_finished() {
                poll()?;
            }
            probing.join().expect("it does not panic")
        })?;
        let (last, committed_at) = *commits.last().context("a commit")?;
        while poll()? < last {
            ensure!(committed_at.elapsed() < SOON, "the reader does not catch up");
        }
        let lag_ms = |(value, committed_at): (u64, Instant)| {
            let (_, seen_at) = sightings[sightings.partition_point(|(seen, _)| *seen < value)];
            (seen_at - committed_at).as_secs_f64() * 1e3
        };
        Ok(commits.into_iter().map(lag_ms).collect())
    }

    /// The longest gap between two commits during each switchover, in milliseconds, and the duration of a failover.
    fn change_primaries(&self) -> Result<(Vec<f64>, Duration)> {
        let (mut primary, mut secondary, mut stalls_ms) = (&self.us, &self.eu, Vec::new());
        let ledger = Ledger::start(primary, LEDGER_CLIENTS_COUNT)?;
        for _ in 0..self.sizes.rounds {
            let switchover = || primary.borealis(&["global", "switchover", secondary.name()]);
            let commits = commit_during(&primary.host(), switchover)?;
            let gaps = commits.windows(2).map(|pair| pair[1].1 - pair[0].1);
            stalls_ms.push(gaps.max().context("two commits")?.as_secs_f64() * 1e3);
            (primary, secondary) = (secondary, primary);
            secondary.wait_until_equal(primary, "probe")?;
            ledger.wait_for_more(100)?;
        }
        primary.kill()?;
        let began = Instant::now();
        secondary.borealis(&["global", "failover", secondary.name(), "--allow-data-loss"])?;
        secondary.wait_for("a commit", || secondary.host().sql(PROBE).map(|_| true))?;
        Ok((stalls_ms, began.elapsed()))
    }
}

fn url(host: &Host) -> Result<String> {
    let url = host.borealis(&["connection-string"])?;
    Ok(format!(
        "{}?sslmode=disable",
        url.trim().split('?').next().unwrap_or_default()
    ))
}

/// Runs the load, and returns its transactions a second.
fn load(host: &Host, seconds: usize, options: &[&str]) -> Result<f64> {
    transactions_a_second(&pgbench(
        &[&LOAD, options, &["-T", &seconds.to_string(), &url(host)?]].concat(),
    )?)
}

/// Commits before, during and after `work`. Returns each value of the probe with the time of its acknowledgement.
fn commit_during<T: Send>(host: &Host, work: impl FnOnce() -> Result<T> + Send) -> Result<Vec<(u64, Instant)>> {
    let (url, mut kept) = (host.url()?, None);
    let mut attempt = || -> Result<(u64, Instant)> {
        std::thread::sleep(PROBE_PAUSE);
        let session = kept.take().map_or_else(|| Session::open(&url), Ok)?;
        let value = session.sql(PROBE)?.parse()?;
        kept = Some(session);
        Ok((value, Instant::now()))
    };
    let mut commits = vec![attempt()?];
    std::thread::scope(|scope| {
        let working = scope.spawn(work);
        while !working.is_finished() {
            // A failed attempt shows as a gap.
            commits.extend(attempt());
        }
        working.join().expect("it does not panic")
    })?;
    // The first attempt may only find that the session has ended.
    commits.push(attempt().or_else(|_| attempt())?);
    Ok(commits)
}
