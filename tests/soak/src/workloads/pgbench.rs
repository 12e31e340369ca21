//! pgbench's TPC-B-like transactions at a fixed rate.
//!
//! pgbench does not reconnect, so it runs in short rounds. Their logins also show leaks that long sessions do not.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};

use crate::command;
use crate::database::Database;
use crate::meter::Meter;
use crate::site::Site;
use crate::worker::Worker;

/// Every transaction adds the same amount to all three tables.
pub const INVARIANT: &str = "SELECT sum(abalance) = (SELECT sum(tbalance) FROM pgbench_tellers) \
    AND sum(abalance) = (SELECT sum(bbalance) FROM pgbench_branches) FROM pgbench_accounts";

const OPTIONS: &str = "--no-vacuum --protocol=prepared --client=2 --rate=30 --time=5 --log";
/// After an error, the next round starts no sooner than this after the last one.
const PERIOD: Duration = Duration::from_secs(1);

pub fn install(database: &Database) -> Result<()> {
    let mut pgbench = command::postgresql("pgbench");
    command::run(
        "pgbench --initialize",
        pgbench.args(["--initialize", "--quiet", &database.url]),
    )
    .map(drop)
}

pub fn trim(database: &Database) -> Result<()> {
    database.sql("TRUNCATE pgbench_history").map(drop)
}

pub fn start(meter: Meter, site: &Site) -> Worker {
    let (database, folder) = (site.writer.clone(), site.network.shared_folder().join("pgbench"));
    Worker::spawn(meter.name, PERIOD, move || run_round(&database, &folder, &meter))
}

fn run_round(database: &Database, folder: &Path, meter: &Meter) -> Result<()> {
    std::fs::create_dir(folder)?;
    let mut pgbench = command::postgresql("pgbench");
    pgbench
        .args(OPTIONS.split(' '))
        .arg("--log-prefix")
        .arg(folder.join("round"))
        .arg(&database.url);
    if let Err(error) = command::run("a round", &pgbench) {
        meter.note_error(&error)?;
    } else {
        for entry in std::fs::read_dir(folder)? {
            note_log(&std::fs::read_to_string(entry?.path())?, meter)?;
        }
    }
    Ok(std::fs::remove_dir_all(folder)?)
}

/// The third field of a line is the latency in microseconds from the scheduled start, or `failed`.
fn note_log(log: &str, meter: &Meter) -> Result<()> {
    let mut latencies = Vec::new();
    for line in log.lines() {
        match line
            .split(' ')
            .nth(2)
            .with_context(|| format!("no latency in {line:?}"))?
        {
            "failed" => meter.note_error(&anyhow!("a transaction was rolled back"))?,
            microseconds => latencies.push(Duration::from_micros(microseconds.parse()?)),
        }
    }
    // Successes come last, so that the errors of a fault are counted before the workload is considered recovered.
    latencies.into_iter().for_each(|latency| meter.note_success(latency));
    Ok(())
}
