//! A backup to an S3 server that takes 30 ms longer for every request.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::bucket::{Relay, SECRET, Server, command};
use harness::{Cluster, new_directory};
use serde_json::Value;

use super::{MEBIBYTE, compared, half_rate, loaded};
use crate::latency;
use crate::spread::in_turns;

pub(super) const DELAY: Duration = Duration::from_millis(30);
/// Of `pgbench` with a backup and without, in turn; each is as long as the time between two uploads.
const TURNS: usize = 9;
const TURN_SECONDS: &str = "30";

pub(super) fn run(scale: u32) -> Result<String> {
    with_backup(scale, cost)
}

/// Loads a cluster and backs it up. `measure` also gets a function that turns the backup on and brings it up to date.
pub(super) fn with_backup(
    scale: u32,
    measure: impl FnOnce(&Cluster, &dyn Fn() -> Result<()>) -> Result<String>,
) -> Result<String> {
    let folder = new_directory("bench-bucket");
    let server = Server::start_minio(&folder)?;
    let url = Relay::with_delay(DELAY).start(&server)?;
    let cluster = loaded("backup", scale - scale / 3)?;
    // The tables of `pgbench` compress to a twelfth, so a third of the data is incompressible.
    cluster.script(&format!(
        "CREATE EXTENSION pgcrypto; CREATE TABLE noise AS SELECT gen_random_bytes(1000) FROM generate_series(1, {}); VACUUM noise",
        scale * 4500
    ))?;
    server.wait_until_ready(&cluster)?;
    let back_up = || {
        let output = command(&cluster, &["backup", "to", "s3://backups/bench"], (&url, SECRET)).output()?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        cluster.borealis(&["backup", "now"]).map(drop)
    };
    back_up()?;
    let report = measure(&cluster, &back_up);
    drop((cluster, server));
    std::fs::remove_dir_all(folder)?;
    report
}

fn cost(cluster: &Cluster, back_up: &dyn Fn() -> Result<()>) -> Result<String> {
    let (first, log_before) = (stored_bytes(cluster)?, log_bytes(cluster)?);
    let half = half_rate(cluster)?;
    let rounds = in_turns(TURNS, [false, true], |is_on| {
        back_up()?;
        if !is_on {
            cluster.borealis(&["backup", "off"])?;
        }
        median_latency(cluster, &half)
    })?;
    let ([without, with], ratio) = compared(&rounds)?;
    back_up()?;
    let (later, log) = (stored_bytes(cluster)? - first, log_bytes(cluster)? - log_before);
    let volume = cluster.status_with("a size", |status| status["volume"]["size_bytes"].as_f64())?;
    let [first, later, log, volume] = [first, later, log, volume].map(|bytes| bytes / MEBIBYTE);
    Ok(format!(
        "| backup | with | without, or of | ratio |\n|---|---|---|---|\n\
         | median latency at {half} transactions a second, ms; median of {TURNS} turns | {with:.2} | {without:.2} | {ratio} |\n\
         | the first copy, of the volume's size, MiB | {first:.0} | {volume:.0} | {:.2} |\n\
         | later uploads, of the log, MiB | {later:.0} | {log:.0} | {:.2} |\n",
        first / volume,
        later / log
    ))
}

fn median_latency(cluster: &Cluster, rate: &str) -> Result<f64> {
    latency::median_of(|log| cluster.pgbench(&[&["-n", "-c", "8", "-T", TURN_SECONDS, "-R", rate], log].concat()))
}

fn stored_bytes(cluster: &Cluster) -> Result<f64> {
    let report: Value = serde_json::from_str(&cluster.borealis(&["backup", "--json"])?)?;
    report["archive"]["bytes"].as_f64().context("an archive has a size")
}

fn log_bytes(cluster: &Cluster) -> Result<f64> {
    Ok(cluster.sql("SELECT pg_current_wal_lsn() - '0/0'")?.parse()?)
}
