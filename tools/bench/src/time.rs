//! What a retention window and a backup cost, and how long clones, backtracks and restores take.

mod backup;
mod forks;
pub mod restore;
pub mod upgrade;
mod window;

use std::time::Instant;

use anyhow::{Context, Result};
use clap::{Args, ValueEnum};
use harness::{Cluster, Session};
use serde_json::Value;

use crate::clients::transactions_a_second;
use crate::machine::{CpuTimes, Machine, wait_for_rest};
use crate::spread::{median, ratios};

const MEBIBYTE: f64 = 1_048_576.0;
/// Every transaction of `pgbench` keeps it true.
const BALANCED: &str =
    "SELECT (SELECT sum(bbalance) FROM pgbench_branches) = (SELECT sum(tbalance) FROM pgbench_tellers)";

/// How much.
#[derive(Args)]
pub struct Sizes {
    /// Only this part.
    #[arg(long)]
    only: Option<Part>,
    /// For how long `pgbench` fills the window before its cost is measured.
    #[arg(long, default_value_t = 1200)]
    seconds: u32,
    /// `pgbench` scale of what is cloned, backtracked and backed up, some 15 MB each.
    #[arg(long, default_value_t = 200)]
    scale: u32,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Part {
    Forks,
    Backup,
    Window,
}

/// Measures, and publishes the report.
pub fn run(sizes: &Sizes) -> Result<()> {
    let (machine, mut parts) = (Machine::observe()?, Vec::new());
    let is_wanted = |part: &&Part| sizes.only.is_none_or(|only| only == **part);
    for part in Part::value_variants().iter().filter(is_wanted) {
        let before = CpuTimes::read()?;
        let text = match part {
            Part::Forks => forks::run(sizes.scale)?,
            Part::Backup => backup::run(sizes.scale)?,
            Part::Window => window::run(sizes.seconds)?,
        };
        let stolen = 100.0 * before.shares_since()?.1;
        let text = format!("{text}\nMeanwhile the machine's host took {stolen:.0} % of its processors' time.\n");
        println!("{text}");
        parts.push(text);
    }
    machine.publish("Windows, clones, backtracks and backups", &parts.join("\n"))
}

/// A cluster with `pgbench`'s tables in groups of 64 MiB.
fn loaded(name: &str, scale: u32) -> Result<Cluster> {
    let mut cluster = Cluster::prepare(name, &[])?.without_reader();
    cluster.take_more_ports();
    cluster.start_with(&["--group-size", "64MiB"])?;
    cluster.pgbench(&["-i", "-q", "-s", &scale.to_string()])?;
    Ok(cluster)
}

/// Half of the most transactions a second, as `pgbench` takes it.
fn half_rate(cluster: &Cluster) -> Result<String> {
    wait_for_rest()?;
    let rate = transactions_a_second(&cluster.pgbench(&["-n", "-c", "8", "-T", "15"])?)?;
    Ok(format!("{:.0}", rate / 2.0))
}

/// Of rounds that each measure without something and with it: the medians of both, and the cell with their ratios.
fn compared(rounds: &[[f64; 2]]) -> Result<([f64; 2], String)> {
    let medians = [0, 1].map(|at| median(&Vec::from_iter(rounds.iter().map(|round| round[at]))));
    let each = Vec::from_iter(rounds.iter().map(|[without, with]| with / without));
    Ok((medians, ratios(&each)?))
}

/// What a command said, and how many seconds it took.
fn timed(cluster: &Cluster, command: &[&str]) -> Result<(String, f64)> {
    let began = Instant::now();
    Ok((cluster.borealis(command)?, began.elapsed().as_secs_f64()))
}

/// Milliseconds that the server takes for one page of a table, without planning.
fn page_milliseconds(session: &Session, table: &str, block: u64) -> Result<f64> {
    let query = format!("EXPLAIN (ANALYZE, FORMAT JSON) SELECT * FROM {table} WHERE ctid = '({block},1)'");
    let plan: Value = serde_json::from_str(&session.sql(&format!("SET enable_seqscan = off; {query}"))?)?;
    plan[0]["Execution Time"].as_f64().context("a plan has its time")
}

fn remove(cluster: &Cluster, name: &str) -> Result<()> {
    cluster.borealis(&["cluster", "stop", name])?;
    cluster.borealis(&["cluster", "remove", name]).map(drop)
}
