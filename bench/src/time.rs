//! What a retention window costs, and how long clones and backtracks take while the cluster is in use.

use std::fmt::Write;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use serde_json::Value;
use system_tests::{Cluster, Ledger, SOON};

use crate::clients::transactions_a_second;
use crate::machine::Machine;
use crate::spread::{distribution, median};

const ROUNDS: usize = 3;
const ROUND_SECONDS: &str = "5";
const CLONES_COUNT: usize = 20;
const BACKTRACKS_COUNT: usize = 3;
const MEBIBYTE: f64 = 1_048_576.0;
/// Every transaction of `pgbench` keeps it true.
const BALANCED: &str =
    "SELECT (SELECT sum(bbalance) FROM pgbench_branches) = (SELECT sum(tbalance) FROM pgbench_tellers)";

/// How much.
#[derive(Args)]
pub struct Sizes {
    /// For how long `pgbench` fills the window before its cost is measured.
    #[arg(long, default_value_t = 60)]
    seconds: u32,
    /// `pgbench` scale of what is cloned and backtracked, some 15 MB each.
    #[arg(long, default_value_t = 200)]
    scale: u32,
}

/// Measures, and publishes the report.
pub fn run(sizes: &Sizes) -> Result<()> {
    let machine = Machine::observe()?;
    let text = [forks(sizes.scale)?, window(sizes.seconds)?].join("\n");
    machine.publish("Windows, clones and backtracks", &text)
}

fn window(seconds: u32) -> Result<String> {
    let filled = |name, window| {
        let mut cluster = Cluster::prepare(name, &["shared_buffers=1MB"])?;
        cluster.start_with(&["--retention", window])?;
        cluster.pgbench(&["-i", "-q", "-s", "10"])?;
        cluster.pgbench(&["-n", "-c", "8", "-T", &seconds.to_string()])?;
        anyhow::Ok(cluster)
    };
    let clusters = [filled("no-window", "0")?, filled("window", "1h")?];
    let mut text = format!(
        "| 1 MB of buffers, after {seconds} s of `pgbench`; median of {ROUNDS} turns | no window | `1h` | ratio |\n|---|---|---|---|\n"
    );
    for script in ["tpcb-like", "select-only"] {
        let mut rates = [Vec::new(), Vec::new()];
        for _ in 0..ROUNDS {
            for (cluster, rates) in clusters.iter().zip(&mut rates) {
                let said = cluster.pgbench(&["-n", "-c", "8", "-b", script, "-T", ROUND_SECONDS])?;
                rates.push(transactions_a_second(&said)?);
            }
        }
        let [without, with] = rates.map(|rates| median(&rates));
        let ratio = with / without;
        writeln!(text, "| {script}, a second | {without:.0} | {with:.0} | {ratio:.2} |")?;
    }
    Ok(text)
}

fn forks(scale: u32) -> Result<String> {
    let mut cluster = Cluster::prepare("forks", &[])?;
    cluster.start_with(&["--group-size", "64MiB"])?;
    cluster.pgbench(&["-i", "-q", "-s", &scale.to_string()])?;
    let loaded = cluster.sql("SELECT clock_timestamp()")?;
    let rate = transactions_a_second(&cluster.pgbench(&["-n", "-c", "8", "-T", "15"])?)?;
    let groups = cluster.status_with("groups", |status| status["volume"]["groups"].as_u64())?;
    let half = format!("{:.0}", rate / 2.0);
    let mut load = cluster.client_command("pgbench");
    load.args(["-n", "-c", "8", "-T", "3600", "--max-tries", "10", "-R", &half]);
    let mut load = load.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
    let rows = clones(&cluster).and_then(|clones| Ok(clones + &backtracks(&cluster, &loaded)?));
    let ended = load.try_wait()?;
    load.kill()?;
    load.wait()?;
    let rows = rows?;
    ensure!(ended.is_none(), "pgbench has ended before its time: {ended:?}");
    Ok(format!(
        "`pgbench` scale {scale} in {groups} groups, at {half} transactions a second: half of the most.\n\n\
         | | median | 99 % | most |\n|---|---|---|---|\n{rows}"
    ))
}

fn clones(cluster: &Cluster) -> Result<String> {
    let ledger = Ledger::start(cluster, 1)?;
    ledger.wait_for_more(1, SOON)?;
    let (mut times, mut stalls, mut growths) = (Vec::new(), Vec::new(), Vec::new());
    for number in 0..CLONES_COUNT {
        let (name, before) = (format!("clone-{number}"), fullest_mebibytes(cluster)?);
        ledger.take_longest_stall();
        times.push(seconds_of(cluster, &["clone", &name])?);
        stalls.push(ledger.take_longest_stall().as_secs_f64() * 1e3);
        growths.push(fullest_mebibytes(cluster)? - before);
        let status: Value = serde_json::from_str(&cluster.borealis(&["status", "--json", "--cluster", &name])?)?;
        let url = status["endpoints"]["cluster"]
            .as_str()
            .context("a clone has an endpoint")?;
        ensure!(cluster.sql_at(url, BALANCED)? == "t", "{name} has half a transaction");
        cluster.borealis(&["cluster", "stop", &name])?;
        cluster.borealis(&["cluster", "remove", &name])?;
    }
    ledger.settle(cluster)?;
    Ok(format!(
        "| `borealis clone` until it answers, {CLONES_COUNT} times, s | {} |\n\
         | the longest commit of one client of the original meanwhile, ms | {} |\n\
         | growth of the fullest node meanwhile, with the load's, MiB | {} |\n",
        distribution(&times),
        distribution(&stalls),
        distribution(&growths)
    ))
}

fn backtracks(cluster: &Cluster, loaded: &str) -> Result<String> {
    let mut text = String::new();
    for (what, moment) in [("by two seconds", "2s"), ("to the end of the load", loaded)] {
        let mut times = Vec::new();
        for _ in 0..BACKTRACKS_COUNT {
            std::thread::sleep(Duration::from_secs(3));
            times.push(seconds_of(cluster, &["backtrack", "--to", moment])?);
            ensure!(cluster.sql(BALANCED)? == "t", "half a transaction at {moment}");
        }
        let times = distribution(&times);
        writeln!(text, "| a backtrack {what}, {BACKTRACKS_COUNT} times, s | {times} |")?;
    }
    Ok(text)
}

fn seconds_of(cluster: &Cluster, command: &[&str]) -> Result<f64> {
    let began = Instant::now();
    cluster.borealis(command)?;
    Ok(began.elapsed().as_secs_f64())
}

fn fullest_mebibytes(cluster: &Cluster) -> Result<f64> {
    let most = cluster.footprints()?.iter().filter_map(|node| node.file_bytes).max();
    Ok(most.context("no storage node tells its size")? as f64 / MEBIBYTE)
}
