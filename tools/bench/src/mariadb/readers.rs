//! MariaDB's readers: what their binlog costs, how soon one starts, how far it lags, and how long a failover takes.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clap::Args;
use harness::Cluster;
use mariadb_tests::sysbench::Sysbench;
use mariadb_tests::{Address, Session, readers, up};

use crate::machine::Machine;
use crate::spread::median;
use crate::tables::{cell, table};

const SCRIPT: &str = "oltp_write_only";
const CLIENTS_COUNT: u32 = 8;
const PROBE_PAUSE: Duration = Duration::from_millis(10);
const UPDATE: &str = "UPDATE sbtest.probe SET n = n + 1";

/// How much.
#[derive(Args)]
pub struct Sizes {
    /// Of each measurement.
    #[arg(long, default_value_t = 3)]
    rounds: u32,
    /// Of each round under load.
    #[arg(long, default_value_t = 4)]
    seconds: u32,
    /// Of each of four tables.
    #[arg(long, default_value_t = 20_000)]
    rows: u32,
}

/// Measures, and publishes the report.
pub fn run(sizes: &Sizes) -> Result<()> {
    let (machine, cluster) = (Machine::observe()?, up("bench-readers", &[], &[])?);
    let (plain, writer) = (up("bench-plain", &[], &[])?, Address::of(cluster.url())?);
    let (without, with) = (
        Sysbench::load(&Address::of(plain.url())?, sizes.rows)?,
        Sysbench::load(&writer, sizes.rows)?,
    );
    writer.sql("CREATE TABLE sbtest.probe (n INT PRIMARY KEY) AS SELECT 0 AS n")?;
    cluster.borealis(&["reader", "add"])?;
    let rate = |sysbench: &Sysbench| anyhow::Ok(sysbench.run(SCRIPT, CLIENTS_COUNT, sizes.seconds)?.rate);
    // The first reader has restarted the writer.
    rate(&with)?;
    let [
        mut alone,
        mut logged,
        mut followed,
        mut starts,
        mut crashes,
        mut failovers,
    ] = [const { Vec::new() }; 6];
    for _ in 0..sizes.rounds {
        cluster.borealis(&["stop", "reader-1"])?;
        alone.push(rate(&without)?);
        logged.push(rate(&with)?);
        starts.push(seconds_until(&cluster, &["start", "reader-1"], || {
            Ok(cluster.borealis(&["reader", "list"])?.contains("available"))
        })?);
        followed.push(rate(&with)?);
    }
    drop(plain);
    let half = median(&followed) / 2.0;
    let lags = lags_ms(&cluster, || {
        with.run_at(SCRIPT, CLIENTS_COUNT, sizes.rounds * sizes.seconds, half as u32)
            .map(drop)
    })?;
    for _ in 0..sizes.rounds {
        failovers.push(seconds_until(&cluster, &["failover"], || {
            Ok(writer.sql(UPDATE).is_ok())
        })?);
        crashes.push(seconds_until(&cluster, &["kill", "writer"], || {
            Ok(writer.sql(UPDATE).is_ok())
        })?);
    }
    let compared = |rates: &[f64]| format!("{}, **{:.2}**", cell(rates), median(rates) / median(&alone));
    let percentile = |percent: usize| format!("{:.1}", lags[lags.len() * percent / 100]);
    let rows = [
        ("Transactions a second without a binlog", cell(&alone)),
        ("With the binlog, while the reader is stopped", compared(&logged)),
        ("With the reader on the same CPUs", compared(&followed)),
        ("Start of a reader, s", cell(&starts)),
        ("Lag at half of that load, p50, ms", percentile(50)),
        ("Lag at half of that load, p99, ms", percentile(99)),
        ("From `failover` to the next commit, s", cell(&failovers)),
        ("From `kill writer` to the next commit, s", cell(&crashes)),
        ("Renewals", readers::renewals(&cluster, "reader-1")?.len().to_string()),
    ];
    let mut text = format!(
        "sysbench `{SCRIPT}` with {CLIENTS_COUNT} clients on four tables of {} rows. The lag is the time from a commit's \
         acknowledgement until `MASTER_GTID_WAIT` returns on the reader, for {} commits.\n\n",
        sizes.rows,
        lags.len()
    );
    table(
        &mut text,
        &["Measurement", "Result"].map(str::to_owned),
        &rows.map(|(name, value)| vec![name.to_owned(), value]),
    )?;
    machine.publish("MariaDB's readers", &text)
}

fn seconds_until(cluster: &Cluster, command: &[&str], is_done: impl Fn() -> Result<bool>) -> Result<f64> {
    let began = Instant::now();
    cluster.borealis(command)?;
    while !is_done()? {
        ensure!(began.elapsed() < harness::SOON, "{command:?} has had no result");
        std::thread::sleep(PROBE_PAUSE);
    }
    Ok(began.elapsed().as_secs_f64())
}

/// In ascending order. The time of a renewal counts as lag.
fn lags_ms(cluster: &Cluster, load: impl FnOnce() -> Result<()> + Send) -> Result<Vec<f64>> {
    readers::wait_until_equal(
        cluster,
        "CHECKSUM TABLE sbtest.sbtest1, sbtest.sbtest2, sbtest.sbtest3, sbtest.sbtest4",
    )?;
    let address = readers::instances(cluster)?.remove(0);
    let (mut writer, mut reader) = (Session::open(&Address::of(cluster.url())?)?, Session::open(&address)?);
    // The writer gathers log for a reader until it has heard of a session there.
    reader.sql("DO SLEEP(1.5)")?;
    std::thread::scope(|scope| {
        let (loading, mut lags) = (scope.spawn(load), Vec::new());
        while !loading.is_finished() {
            let wait = format!(
                "DO MASTER_GTID_WAIT('{}')",
                writer.sql(&format!("{UPDATE}; SELECT @@last_gtid"))?
            );
            let began = Instant::now();
            while let Err(error) = reader.sql(&wait) {
                ensure!(began.elapsed() < harness::SOON, error);
                reader = Session::open(&address)?;
            }
            lags.push(began.elapsed().as_secs_f64() * 1e3);
            std::thread::sleep(PROBE_PAUSE);
        }
        lags.sort_by(f64::total_cmp);
        loading.join().expect("the load does not panic").map(|()| lags)
    })
}
