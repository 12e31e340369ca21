//! A volume that is larger than the host's memory: does every daemon stay within its memory limit?
//!
//! A cluster with default settings is loaded, serves random reads and updates, and loses a storage node and its writer. A final scan
//! must find every row and every acknowledged update.

mod data;
mod peaks;

use std::fmt::Write;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use clap::Args;
use harness::Cluster;

use crate::machine::Machine;
use data::{DATABASES_COUNT, Data, GIGABYTE};
use peaks::Peaks;

/// Journals and local WAL. The layer files of three full segments take less than the relation data, also during a compaction.
const FIXED_DISK_BYTES: u64 = 5 * GIGABYTE;
const SAMPLE_INTERVAL: Duration = Duration::from_secs(10);

/// How large and how long.
#[derive(Args)]
pub struct Sizes {
    /// Gigabytes of relation data.
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    gigabytes: u64,
    /// How many of the ten databases are filled by `INSERT`. The others are copies, which take a sixth of the WAL.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=DATABASES_COUNT))]
    inserted: u64,
    /// Seconds of each of the three periods of random reads and updates.
    #[arg(long, default_value_t = 15)]
    seconds: u32,
    /// The size of a protection group, in place of the default.
    #[arg(long)]
    group_size: Option<String>,
}

struct Run<'a> {
    cluster: &'a Cluster,
    started: Instant,
    peaks: Peaks,
    /// The rows of the report's table of phases.
    phases: String,
}

/// Publishes the report, also after a failure. It fails if a limit was exceeded or the data is wrong.
pub fn run(sizes: &Sizes) -> Result<()> {
    require_disk_space(sizes.gigabytes * GIGABYTE + FIXED_DISK_BYTES)?;
    let machine = Machine::observe()?;
    let mut cluster = Cluster::prepare("large", &[])?;
    match &sizes.group_size {
        Some(size) => cluster.start_with(&["--group-size", size])?,
        None => cluster.start()?,
    }
    let mut run = Run {
        cluster: &cluster,
        started: Instant::now(),
        peaks: Peaks::new(&cluster)?,
        phases: String::new(),
    };
    let outcome = run.exercise(sizes);
    let body = format!(
        "The cluster has one reader and {DATABASES_COUNT} databases. Each has one table with a primary key, no autovacuum, and two rows \
         of 4 kB on each page. The server generates the rows, and an eighth of each does not compress. `INSERT` fills {} of the databases. \
         The others are copies by `CREATE DATABASE`, which logs compressed page images. Each database has one client, which alternately \
         verifies a random row and updates another.\n\n{}\n\n| Phase | Time |\n|---|---:|\n{}\n{}",
        sizes.inserted,
        outcome.as_deref().unwrap_or("**The run failed.**"),
        run.phases,
        run.peaks.table()?,
    );
    machine.publish(&format!("Memory with {} GB of data", sizes.gigabytes), &body)?;
    outcome.and(run.peaks.check())
}

fn require_disk_space(bytes: u64) -> Result<()> {
    let directory = std::env::temp_dir();
    let disk = rustix::fs::statvfs(&directory)?;
    let free_bytes = disk.f_bavail * disk.f_frsize;
    ensure!(
        bytes <= free_bytes,
        "the run needs {} GB in {}, which has {} GB free: set TMPDIR or --gigabytes",
        bytes / GIGABYTE,
        directory.display(),
        free_bytes / GIGABYTE
    );
    Ok(())
}

impl Run<'_> {
    /// Runs all phases, and describes the result.
    fn exercise(&mut self, sizes: &Sizes) -> Result<String> {
        let cluster = self.cluster;
        let data = Data::new(cluster, sizes.gigabytes);
        let transactions = || data.read_and_update(sizes.seconds);
        self.phase("Load", || data.load(sizes.inserted))?;
        let mut updates_count = self.phase("Random reads and updates", transactions)?;
        updates_count += self.phase("The same after `kill -9` of the fullest storage node", || {
            let footprints = cluster.footprints()?;
            let fullest = footprints.iter().max_by_key(|footprint| footprint.file_bytes);
            cluster.borealis(&["kill", &fullest.context("no storage node")?.name])?;
            let count = transactions()?;
            cluster.wait_until_available().map(|_| count)
        })?;
        updates_count += self.phase("The same after `kill -9` of the writer", || {
            cluster.kill_writer()?;
            transactions()
        })?;
        let rows_count = self.phase("Scan of all rows", || data.verify(updates_count))?;
        let table_bytes = data.bytes()?;
        ensure!(
            sizes.gigabytes * GIGABYTE <= table_bytes,
            "the tables have only {table_bytes} bytes"
        );
        let file_bytes: u64 = cluster
            .footprints()?
            .iter()
            .filter_map(|footprint| footprint.file_bytes)
            .sum();
        Ok(format!(
            "The final scan found all {rows_count} rows and all {updates_count} acknowledged updates. The tables and their indexes have \
             {:.1} GB, and the files of all storage nodes {:.1} GB. The number of protection groups is {}.",
            table_bytes as f64 / GIGABYTE as f64,
            file_bytes as f64 / GIGABYTE as f64,
            cluster.groups_count()?,
        ))
    }

    /// Samples the memory during the work and at its end, so that a kill at the start of the next phase hides no peak.
    fn phase<T: Send>(&mut self, name: &str, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        let (began, (sender, receiver)) = (Instant::now(), mpsc::channel());
        let outcome = std::thread::scope(|scope| {
            scope.spawn(move || sender.send(work()));
            loop {
                let received = receiver.recv_timeout(SAMPLE_INTERVAL);
                self.sample(name);
                match received {
                    Ok(outcome) => return outcome,
                    Err(RecvTimeoutError::Timeout) => {}
                    Err(RecvTimeoutError::Disconnected) => return Err(anyhow!("the phase panicked")),
                }
            }
        });
        writeln!(self.phases, "| {name} | {} s |", began.elapsed().as_secs())?;
        outcome.with_context(|| name.to_owned())
    }

    fn sample(&mut self, phase: &str) {
        self.peaks.sample(self.cluster);
        let peak = |kind| format!("{kind} {} MiB", self.peaks.highest_bytes(kind) >> 20);
        let peaks = ["storage", "instance", "reader", "PostgreSQL"].map(peak).join(", ");
        println!("{:>4} s  {phase}. Peaks: {peaks}", self.started.elapsed().as_secs());
    }
}
