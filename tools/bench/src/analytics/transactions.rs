//! What parallel query costs short transactions: in the planner, and beside a scan in the storage nodes.

use std::fmt::Write;

use anyhow::Result;

use super::analyst::Analyst;
use crate::output::number;
use crate::spread::{in_turns, median, ratios};
use crate::system::System;
use crate::{cpu, latency};

/// The transactions have their own database, so that their tables are not evicted with those of the scan.
const DATABASE: &str = "transactions";
/// `pgbench_accounts` is then well above the size from which the planner considers parallel query.
const PGBENCH_SCALE: &str = "5";
/// The point selects have so many times the rounds, of one second each. A machine's speed varies by more than their difference.
const SELECT_ROUNDS_FACTOR: usize = 10;

/// The report's section. `scan` is the query that runs beside the commits.
pub fn measure(ours: &System, scan: &str, rounds_count: usize, seconds: u32) -> Result<String> {
    ours.sql("postgres", &format!("CREATE DATABASE {DATABASE}"))?;
    ours.pgbench(DATABASE, &["-i", "-q", "-s", PGBENCH_SCALE])?;
    latency::prepare(ours, DATABASE)?;
    // The first run fills the buffers.
    select_only(ours, "off", seconds)?;
    cpu::wait_for_rest(ours.directory());

    let mut report =
        "\n## Transactions\n\n| Measurement | Off | On | On relative to off |\n|---|---:|---:|---|\n".to_owned();
    let mut compare = |name: &str, rounds_count: usize, figure: &dyn Fn(&'static str) -> Result<f64>| -> Result<()> {
        let rounds = in_turns(rounds_count, ["off", "on"], |setting| {
            figure(setting).inspect(|value| println!("  {name}, {setting}: {value:.1}"))
        })?;
        let (off, on): (Vec<f64>, Vec<f64>) = rounds.iter().map(|&[off, on]| (off, on)).unzip();
        let ratio = ratios(&Vec::from_iter(rounds.iter().map(|[off, on]| on / off)))?;
        Ok(writeln!(
            report,
            "| {name} | {:.1} | {:.1} | {ratio} |",
            median(&off),
            median(&on)
        )?)
    };
    compare(
        "`pgbench -S`, 8 clients, transactions/s",
        SELECT_ROUNDS_FACTOR * rounds_count,
        &|setting| select_only(ours, setting, 1),
    )?;
    compare(
        "Commit latency beside an uncached scan, p99, ms",
        rounds_count,
        &|setting| commit_p99(ours, setting, scan, seconds),
    )?;
    Ok(report)
}

fn select_only(ours: &System, setting: &str, seconds: u32) -> Result<f64> {
    ours.sql(
        DATABASE,
        &format!("ALTER DATABASE {DATABASE} SET aurora_parallel_query = {setting}"),
    )?;
    number(
        &ours.pgbench(
            DATABASE,
            &["-n", "-S", "-c", "8", "-j", "2", "-T", &seconds.to_string()],
        )?,
        "tps",
    )
}

fn commit_p99(ours: &System, setting: &'static str, scan: &str, seconds: u32) -> Result<f64> {
    let analyst = Analyst::borealis(ours, setting)?;
    std::thread::scope(|scope| {
        let commits = scope.spawn(|| latency::measure(ours, DATABASE, seconds));
        while !commits.is_finished() {
            analyst.scan_uncached(scan)?;
        }
        let [insert, _] = commits.join().expect("measuring latency does not panic")?;
        Ok(insert.p99)
    })
}
