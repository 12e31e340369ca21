//! A backup to an S3 server that takes 30 ms longer for every request, and restores from it.

use std::fmt::Write;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::bucket::{Relay, SECRET, Server, command};
use harness::{Cluster, Session, new_directory};
use serde_json::Value;

use super::{BALANCED, MEBIBYTE, compared, endpoint, half_rate, loaded, page_milliseconds, remove};
use crate::clients::transactions_a_second;
use crate::latency;
use crate::spread::{in_turns, median};

const DELAY: Duration = Duration::from_millis(30);
/// Of `pgbench` with a backup and without, in turn; each is as long as the time between two uploads.
const TURNS: usize = 9;
const TURN_SECONDS: &str = "30";
/// Pages that are read as soon as a restored cluster answers, spread over a table.
const PAGES_COUNT: u64 = 21;
const FETCH_LIMIT: Duration = Duration::from_secs(1800);

pub(super) fn run(scale: u32) -> Result<String> {
    let folder = new_directory("bench-bucket");
    let server = Server::start_minio(&folder)?;
    let url = Relay::with_delay(DELAY).start(&server)?;
    let mut restores =
        "| restore, 30 ms a request | first query, s | a page that is not here, median, ms | `pgbench` meanwhile, a second | \
                        all is here, s |\n|---|---|---|---|---|\n"
            .to_owned();
    let mut costs = String::new();
    for (scale, measures_cost) in [(scale.div_ceil(10), false), (scale, true)] {
        let (cluster, bucket) = (
            loaded("backup", scale - scale / 3)?,
            format!("s3://backups/scale-{scale}"),
        );
        // The tables of `pgbench` shrink to a twelfth, and would be back before anybody asks: a third of the data does not shrink.
        cluster.script(&format!(
            "CREATE EXTENSION pgcrypto; CREATE TABLE noise AS SELECT gen_random_bytes(1000) FROM generate_series(1, {}); VACUUM noise",
            scale * 4500
        ))?;
        server.wait_until_ready(&cluster)?;
        let back_up = || {
            let output = command(&cluster, &["backup", "to", &bucket], (&url, SECRET)).output()?;
            ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
            cluster.borealis(&["backup", "now"]).map(drop)
        };
        back_up()?;
        if measures_cost {
            costs = cost(&cluster, &back_up)?;
        }
        let size = cluster.sql("SELECT pg_size_pretty(pg_database_size('postgres'))")?;
        writeln!(restores, "| {size} | {} |", restore(&cluster)?)?;
    }
    drop(server);
    std::fs::remove_dir_all(folder)?;
    Ok(format!("{costs}\n{restores}"))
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

/// The cells of one row.
fn restore(cluster: &Cluster) -> Result<String> {
    let pages: u64 = cluster.sql("SELECT pg_relation_size('noise') / 8192")?.parse()?;
    let began = Instant::now();
    let said = cluster.borealis(&["restore", "back"])?;
    let (url, session) = (endpoint(&said)?, Session::open(endpoint(&said)?)?);
    ensure!(session.sql(BALANCED)? == "t", "half a transaction");
    let answered = began.elapsed().as_secs_f64();
    let blocks = (0..PAGES_COUNT).map(|number| pages * number / PAGES_COUNT);
    let times = blocks.map(|block| page_milliseconds(&session, "noise", block));
    let mut times = times.collect::<Result<Vec<f64>>>()?;
    // A page that came faster was here already.
    times.retain(|time| DELAY.as_secs_f64() * 1e3 <= *time);
    let (page, count) = (median(&times), times.len());
    let unfetched = || {
        let status: Value = serde_json::from_str(&cluster.borealis(&["status", "--json", "--cluster", "back"])?)?;
        let unfetched = &status["unfetched"];
        anyhow::Ok(unfetched["bytes"].as_f64().zip(unfetched["bytes_total"].as_f64()))
    };
    let lacking = unfetched()?.map_or(0.0, |(bytes, all)| 100.0 * bytes / all);
    let rate = transactions_a_second(&cluster.pgbench(&["-n", "-c", "8", "-T", "5", url])?)?;
    cluster.wait_for("everything", FETCH_LIMIT, |_| Ok(unfetched()?.is_none()))?;
    let whole = began.elapsed().as_secs_f64();
    remove(cluster, "back")?;
    Ok(format!(
        "{answered:.1} | {page:.0} ({count} of {PAGES_COUNT} pages; {lacking:.0} % of all was not here after them) | {rate:.0} | {whole:.0}"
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
