//! Side by side with stock PostgreSQL: one run, one machine, one disk, results as ratios.
//!
//! - `ours`: Borealis, six storage nodes, through its cluster endpoint, and `ours-128` with stock's `shared_buffers`;
//! - `local` (a): stock PostgreSQL on the local disk, no copy anywhere;
//! - `receivers` (b): stock PostgreSQL with six `pg_receivewal --synchronous`, `ANY 4`;
//! - `standbys` (c), but for tmpfs, where they do not fit: stock PostgreSQL with six synchronous hot standbys, `ANY 4`: as
//!   many page copies as ours.
//!
//! Every system lives under the temporary directory.

mod clients;
mod cpu;
mod disk;
mod failovers;
mod global;
mod hosts;
mod large;
mod latency;
mod machine;
mod mariadb;
mod mariadb_writers;
mod memory;
mod models;
mod opening;
mod peers;
mod plan;
mod readers;
mod repair;
mod report;
mod results;
mod rounds;
mod security;
mod segments;
mod serverless;
mod soak;
mod spread;
mod stock;
mod system;
mod time;
mod tpch;
mod transfer;
mod turn;
mod zones;

use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use clap::{Parser, Subcommand};

use crate::machine::Machine;
use crate::peers::deployment::Engine;
use crate::plan::{Part, Plan};
use crate::results::Results;
use crate::rounds::Run;

/// Measures Borealis side by side with stock PostgreSQL; without options the short run of everything.
#[derive(Parser)]
#[command(subcommand_negates_reqs = true)]
struct Arguments {
    /// Only these, on all data; the report is printed and not kept.
    parts: Vec<Part>,
    /// Long rounds, in hours.
    #[arg(long, conflicts_with = "smoke")]
    full: bool,
    /// Seconds only: whether the bench itself works.
    #[arg(long)]
    smoke: bool,
    /// Everything in memory: what the disk makes of it is left out.
    #[arg(long)]
    tmpfs: bool,
    /// Rounds of each measurement.
    #[arg(long)]
    rounds: Option<usize>,
    /// `pgbench` scale of the data that is larger than the buffers, some 15 MB each.
    #[arg(long)]
    scale: Option<u32>,
    /// The folder of a cgroup below which this run may make others, to give each host less memory than data. Without it no cgroup
    /// is made or changed.
    #[arg(long)]
    cgroup: Option<PathBuf>,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Subcommand)]
enum Command {
    /// Borealis beside tuned PostgreSQL in three zones with equal disks and memory, and with data larger than that. It needs root.
    Zones(zones::Sizes),
    /// Borealis with its defaults beside tuned PostgreSQL, alone and with two quorum standbys. It needs root.
    Fair(peers::fair::Sizes),
    /// The same beside tuned MariaDB, alone and with two semi-synchronous replicas. It needs root.
    FairMariadb(peers::fair::Sizes),
    /// Random writes across checkpoints on both engines, with every disk limited as cloud disks are. It needs root.
    Disks(peers::disks::Sizes),
    /// Serves one limited disk for `zones` and `disks`.
    #[command(hide = true)]
    ServeDisk { file: PathBuf },
    /// Six full segments a group against three full ones and three tails.
    Segments(segments::Sizes),
    /// A long load on one cluster: do memory and disk of the storage nodes stay within their bounds?
    Soak(soak::Sizes),
    /// A volume of 30 GB under load and failures: does every daemon stay within its memory limit?
    Large(large::Sizes),
    /// A volume of many groups, opened again and again after `kill -9` of everything.
    Opening(opening::Size),
    /// A storage node with an empty disk becomes whole: how fast, and what commits feel of it.
    Repair(repair::Sizes),
    /// Readers beside stock streaming standbys: their start, lag, speed and cost.
    Readers(readers::Sizes),
    /// How long writes stand still when a reader takes over, beside the restart of a single writer.
    Failovers(failovers::Sizes),
    /// Three hosts beside Patroni: commit latency, forwarding, TLS and the loss of a host. It needs root.
    Hosts(hosts::Sizes),
    /// Two regions: lag, switchover, failover, seeding, and the cost to the writer and the link. It needs root.
    Global(global::Sizes),
    /// More clients than backends, beside PgBouncer.
    Clients(clients::Sizes),
    /// What a retention window and a backup cost, and how long clones and backtracks take.
    Time(time::Sizes),
    /// How soon a cluster that is restored from S3 answers, and how fast it is in its first seconds.
    Restore(time::restore::Size),
    /// The import and the export of a data directory, beside `cp`.
    Transfer(transfer::Size),
    /// How long an upgrade to a later major version holds writes.
    Upgrade(time::upgrade::Size),
    /// MariaDB beside stock MariaDB, alone and with semi-synchronous replicas.
    Mariadb(mariadb::Sizes),
    /// Several MariaDB writers beside one: throughput, and the others' stall when one dies.
    MariadbWriters(mariadb_writers::Sizes),
    /// MariaDB's readers: the cost of the binlog, start time, lag and failover time.
    MariadbReaders(mariadb::readers::Sizes),
    /// MariaDB's point selects at the endpoint beside a direct connection, and an idle session's wait in a failover.
    MariadbSessions {
        /// Of one second for each side.
        #[arg(long, default_value_t = 10)]
        rounds: usize,
    },
    /// What encryption at rest, server isolation and SQL auditing cost. It needs root.
    Security(security::Sizes),
    /// How long resizes, bursts, resumes and new readers take, and what paused clusters cost.
    Serverless(serverless::Sizes),
    /// Batched model calls, local embeddings and imports from S3. It downloads a model.
    Models(models::Sizes),
    /// Parallel query on the 22 queries derived from TPC-H, beside stock PostgreSQL and DuckDB.
    Tpch(tpch::Sizes),
}

/// Where `--tmpfs` puts everything.
const TMPFS: &str = "/dev/shm";

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    match &arguments.command {
        Some(Command::Zones(sizes)) => return zones::run(sizes),
        Some(Command::Fair(sizes)) => return peers::fair::run(Engine::Postgresql, sizes),
        Some(Command::FairMariadb(sizes)) => return peers::fair::run(Engine::Mariadb, sizes),
        Some(Command::Disks(sizes)) => return peers::disks::run(sizes),
        Some(Command::ServeDisk { file }) => return peers::disk_server::run(file),
        Some(Command::Segments(sizes)) => return segments::run(sizes),
        Some(Command::Soak(sizes)) => return soak::run(sizes),
        Some(Command::Large(sizes)) => return large::run(sizes),
        Some(Command::Opening(size)) => return opening::run(size),
        Some(Command::Repair(sizes)) => return repair::run(sizes),
        Some(Command::Readers(sizes)) => return readers::run(sizes),
        Some(Command::Failovers(sizes)) => return failovers::run(sizes),
        Some(Command::Hosts(sizes)) => return hosts::run(sizes),
        Some(Command::Global(sizes)) => return global::run(sizes),
        Some(Command::Clients(sizes)) => return clients::run(sizes),
        Some(Command::Time(sizes)) => return time::run(sizes),
        Some(Command::Restore(size)) => return time::restore::run(size),
        Some(Command::Transfer(size)) => return transfer::run(size),
        Some(Command::Upgrade(size)) => return time::upgrade::run(size),
        Some(Command::Mariadb(sizes)) => return mariadb::run(sizes),
        Some(Command::MariadbWriters(sizes)) => return mariadb_writers::run(sizes),
        Some(Command::MariadbReaders(sizes)) => return mariadb::readers::run(sizes),
        Some(Command::MariadbSessions { rounds }) => return mariadb::sessions::run(*rounds),
        Some(Command::Security(sizes)) => return security::run(sizes),
        Some(Command::Serverless(sizes)) => return serverless::run(sizes),
        Some(Command::Models(sizes)) => return models::run(sizes),
        Some(Command::Tpch(sizes)) => return tpch::run(sizes),
        None => {}
    }
    if arguments.tmpfs && std::env::temp_dir() != Path::new(TMPFS) {
        return again_on_tmpfs();
    }
    let mut plan = match (arguments.full, arguments.smoke) {
        (true, _) => Plan::full(),
        (_, true) => Plan::smoke(),
        _ => Plan::short(),
    };
    if arguments.tmpfs {
        plan = plan.on_tmpfs();
    }
    if !arguments.parts.is_empty() {
        plan = plan.only(&arguments.parts);
    }
    if arguments.rounds.is_some() || arguments.scale.is_some() {
        plan = plan.sized(arguments.rounds, arguments.scale);
    }
    compare(&Run {
        plan,
        started: Instant::now(),
        cgroup: arguments.cgroup,
    })
}

/// Runs this very program with its temporary directory in memory.
fn again_on_tmpfs() -> Result<()> {
    let status = std::process::Command::new(std::env::current_exe()?)
        .args(std::env::args_os().skip(1))
        .env("TMPDIR", TMPFS)
        .status()
        .context("run the bench again on tmpfs")?;
    ensure!(status.success(), "the bench failed on tmpfs ({status})");
    Ok(())
}

/// What fails takes nothing else with it: the report has the rest, and says so.
fn compare(run: &Run) -> Result<()> {
    let machine = Machine::observe()?;
    let mut results = Results::default();
    if !run.plan.extents.is_empty() {
        run.alone(&mut results).unwrap_or_else(|error| results.fail(&error));
    }
    if let Some(extent) = &run.plan.copies {
        run.copies(extent, &mut results)
            .unwrap_or_else(|error| results.fail(&error));
    }
    let options: Vec<String> = std::env::args().skip(1).collect();
    let command = ["cargo xtask bench", &options.join(" ")].join(" ");
    let text = report::write(&run.plan, &machine, &results, run.started.elapsed(), command.trim_end())?;
    println!("{text}");
    if let Some(name) = run.plan.report {
        std::fs::create_dir_all("tools/bench/results")?;
        std::fs::write(format!("tools/bench/results/{name}.md"), &text)?;
    }
    ensure!(results.failures.is_empty(), "failed:\n{}", results.failures.join("\n"));
    Ok(())
}
