//! The first seconds of a lazy restore.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clap::Args;
use harness::{Cluster, Session};
use serde_json::Value;

use super::backup::{DELAY, with_backup};
use super::{BALANCED, page_milliseconds};
use crate::clients::transactions_a_second;
use crate::machine::Machine;
use crate::spread::median;

/// Incremental backups on top of the base backup. A read looks into each of them.
const INCREMENTS_COUNT: usize = 4;
/// Pages that are read as soon as a restored cluster answers, spread over a table.
const PAGES_COUNT: u64 = 21;
const FETCH_LIMIT: Duration = Duration::from_secs(1800);

/// How much is restored.
#[derive(Args)]
pub struct Size {
    /// The size of the database as a `pgbench` scale, about 15 MB each.
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    scale: u32,
}

/// Measures, and publishes the report.
pub fn run(size: &Size) -> Result<()> {
    let machine = Machine::observe()?;
    let table = with_backup(size.scale, |cluster, _| {
        for _ in 0..INCREMENTS_COUNT {
            cluster.pgbench(&["-n", "-c", "8", "-t", "250"])?;
            cluster.borealis(&["backup", "now"])?;
        }
        restore(cluster)
    })?;
    machine.publish("The first seconds of a lazy restore", &table)
}

fn restore(cluster: &Cluster) -> Result<String> {
    let size = cluster.sql("SELECT pg_size_pretty(pg_database_size('postgres'))")?;
    let pages: u64 = cluster.sql("SELECT pg_relation_size('noise') / 8192")?.parse()?;
    let began = Instant::now();
    let said = cluster.borealis(&["restore", "back"])?;
    let (url, session) = (
        &cluster.printed_endpoint(&said)?,
        Session::open(&cluster.printed_endpoint(&said)?)?,
    );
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
    let rate = || transactions_a_second(&cluster.pgbench(&["-n", "-c", "8", "-T", "5", url])?);
    let (first_rate, second_rate) = (rate()?, rate()?);
    cluster.wait_for("everything", FETCH_LIMIT, |_| Ok(unfetched()?.is_none()))?;
    let whole = began.elapsed().as_secs_f64();
    Ok(format!(
        "| A restore of {size} from MinIO, with {DELAY:?} added to each request | Result |\n|---|---:|\n\
         | Time to the first query | {answered:.1} s |\n\
         | Read of a page that has not been fetched, p50 ({count} of {PAGES_COUNT} pages) | {page:.0} ms |\n\
         | Data not fetched after these reads | {lacking:.0}% |\n\
         | `pgbench` with 8 clients in the next 5 s | {first_rate:.0} tps |\n\
         | The same in the 5 s after that | {second_rate:.0} tps |\n\
         | Time until all data is local | {whole:.0} s |\n"
    ))
}
