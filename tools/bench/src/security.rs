//! A cluster with encryption at rest, an isolated server and SQL auditing, beside one without them.

use std::fmt::Write;
use std::path::Path;
use std::time::Instant;

use anyhow::Result;
use clap::Args;
use harness::{Cluster, STOCK_SCANS, new_directory};

use crate::machine::Machine;
use crate::output::number;
use crate::spread::{in_turns, median, ratios};
use crate::{cpu, disk};

/// The statements that most installations audit. TPC-B has none of them, but passes through pgaudit's hooks.
const AUDITED_CLASSES: &str = "ddl,role";

/// How often, how large and how long.
#[derive(Args)]
pub struct Sizes {
    /// Rounds of each measurement.
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// `pgbench` scale.
    #[arg(long, default_value_t = 50)]
    scale: u32,
    /// Seconds of TPC-B in each round.
    #[arg(long, default_value_t = 6)]
    seconds: u32,
}

/// Measures, and publishes the report.
pub fn run(sizes: &Sizes) -> Result<()> {
    let (machine, keys) = (Machine::observe()?, new_directory("bench-keys"));
    let report = measure(sizes, &keys.join("master.key"));
    std::fs::remove_dir_all(keys)?;
    machine.publish("Encryption, isolation and auditing", &report?)
}

fn measure(sizes: &Sizes, key_file: &Path) -> Result<String> {
    let (off, on) = (start("off", sizes)?, start("on", sizes)?);
    let key_file = key_file.display().to_string();
    on.borealis(&["encryption", "generate-key", &key_file])?;
    on.borealis(&["encryption", "on", "--key", &format!("file:{key_file}")])?;
    on.borealis(&["audit", "sql", AUDITED_CLASSES, "--yes"])?;
    cpu::wait_for_rest(on.directory());

    let mut report = format!(
        "`pgbench` scale {}, without a reader; medians of {} alternating rounds.\n\n\
         | Measurement | Off | On | On relative to off |\n|---|---:|---:|---|\n",
        sizes.scale, sizes.rounds
    );
    let mut compare = |name: &str, rate: &dyn Fn(&Cluster) -> Result<f64>| -> Result<()> {
        let rounds = in_turns(sizes.rounds, [&off, &on], rate)?;
        let column = |value: fn(&[f64; 2]) -> f64| Vec::from_iter(rounds.iter().map(value));
        let (off, on) = (median(&column(|[off, _]| *off)), median(&column(|[_, on]| *on)));
        let ratio = ratios(&column(|[off, on]| on / off))?;
        Ok(writeln!(report, "| {name} | {off:.0} | {on:.0} | {ratio} |")?)
    };
    let seconds = sizes.seconds.to_string();
    let tpc_b = |cluster: &Cluster| throughput(cluster, &["-T", &seconds]);
    compare("Cold scan, thousand rows/s", &cold_scan)?;
    compare("Cold lookups, 8 clients, transactions/s", &cold_lookups)?;
    for cluster in [&off, &on] {
        cluster.sql("SELECT sum(abalance) FROM pgbench_accounts")?;
    }
    compare(
        &format!("TPC-B, 8 clients, auditing `{AUDITED_CLASSES}`, transactions/s"),
        &tpc_b,
    )?;
    on.borealis(&["audit", "sql", "all", "--yes"])?;
    compare("TPC-B, 8 clients, auditing every statement, transactions/s", &tpc_b)?;
    drop(off);
    Ok(report + &rotation(&on)?)
}

fn start(isolation: &str, sizes: &Sizes) -> Result<Cluster> {
    let mut cluster = Cluster::prepare("security", &["autovacuum=off", STOCK_SCANS])?.without_reader();
    cluster.start_with(&["--isolation", isolation])?;
    cluster.pgbench(&["-i", "-q", "-s", &sizes.scale.to_string()])?;
    cpu::wait_for_rest(cluster.directory());
    Ok(cluster)
}

fn throughput(cluster: &Cluster, arguments: &[&str]) -> Result<f64> {
    number(
        &cluster.pgbench(&[&["-n", "-c", "8", "-j", "2"], arguments].concat())?,
        "tps",
    )
}

/// The pages come from the storage nodes, whose files are in the kernel's cache. A slow disk would hide the decryption.
fn cold_scan(cluster: &Cluster) -> Result<f64> {
    cluster.sql("SELECT borealis_evict_all()")?;
    let began = Instant::now();
    let rows: f64 = cluster.sql("SELECT count(abalance) FROM pgbench_accounts")?.parse()?;
    Ok(rows / 1e3 / began.elapsed().as_secs_f64())
}

fn cold_lookups(cluster: &Cluster) -> Result<f64> {
    cluster.sql("SELECT borealis_evict_all()")?;
    throughput(cluster, &["-S", "-t", "500"])
}

/// `pgbench`'s rows compress so well that a rotation of them alone would measure its fixed delays.
fn rotation(cluster: &Cluster) -> Result<String> {
    cluster.sql(
        "CREATE TABLE noise AS
         SELECT (SELECT array_agg(hashint8extended(i, j)) FROM generate_series(1, 200) j) FROM generate_series(1, 200000) i",
    )?;
    cpu::wait_for_rest(cluster.directory());
    let nodes = std::fs::read_dir(cluster.directory().join("storage"))?;
    let folders: Vec<_> = nodes
        .map(|node| Ok(node?.path().join("layers")))
        .collect::<Result<_>>()?;
    let bytes: u64 = folders
        .iter()
        .map(|folder| disk::folder_bytes(folder))
        .sum::<Result<_>>()?;
    let copying = disk::time_plain_copy(&folders)?.as_secs_f64();
    disk::drop_caches();
    let began = Instant::now();
    cluster.borealis(&["encryption", "rotate", "--yes"])?;
    let rotating = began.elapsed().as_secs_f64();
    Ok(format!(
        "\n`borealis encryption rotate` took {rotating:.1} s for {} MB of layer files, and `cp` with `sync` took {copying:.1} s, \
         both with cold caches. The ratio of the rates is **{:.2}**.\n",
        bytes / 1_000_000,
        copying / rotating
    ))
}
