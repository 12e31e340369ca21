//! Several MariaDB writers beside one, with the same total number of clients.

use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use harness::{Cluster, SOON};
use mariadb_tests::Session;
use mariadb_tests::sysbench::Sysbench;
use mariadb_tests::writers::{self, Writer};

const CLIENTS_COUNT: u32 = 12;
/// A stall begins within this time after a kill.
const OBSERVED_FOR: Duration = Duration::from_secs(2);

#[derive(clap::Args)]
pub struct Sizes {
    /// The numbers of writers. The first is the baseline.
    #[arg(long, value_delimiter = ',', default_value = "1,2,3")]
    writers: Vec<u32>,
    /// The rows of each of four tables.
    #[arg(long, default_value_t = 20_000)]
    rows: u32,
    /// The seconds of `oltp_write_only`.
    #[arg(long, default_value_t = 8)]
    seconds: u32,
    /// How often a writer is killed.
    #[arg(long, default_value_t = 3)]
    kills: usize,
}

pub fn run(sizes: &Sizes) -> Result<()> {
    println!("| Writers | Transactions/s | Relative | Stalls after a kill, s |\n|---|---|---|---|");
    let mut baseline = None;
    for count in sizes.writers.iter().copied() {
        let cluster = mariadb_tests::up("bench-writers", &[], &["--writers", &count.to_string()])?;
        let all = writers::available(&cluster, count as usize)?;
        let tables = Sysbench::load(&all[0].address, sizes.rows)?;
        writers::require_equal(&all, "sbtest")?;
        let rate = throughput(&tables, &all, sizes.seconds)?;
        let stalls =
            (0..sizes.kills).map(|round| Ok(format!("{:.2}", stall(&cluster, all.len(), round)?.as_secs_f64())));
        let stalls = stalls.collect::<Result<Vec<_>>>()?.join(", ");
        let relative = rate / *baseline.get_or_insert(rate);
        println!("| {count} | {rate:.0} | {relative:.2}× | {stalls} |");
    }
    Ok(())
}

fn throughput(tables: &Sysbench, all: &[Writer], seconds: u32) -> Result<f64> {
    std::thread::scope(|scope| {
        let runs = Vec::from_iter(all.iter().map(|writer| {
            scope.spawn(move || {
                tables
                    .at_writer(&writer.address)
                    .run("oltp_write_only", CLIENTS_COUNT / all.len() as u32, seconds)
            })
        }));
        runs.into_iter()
            .map(|run| Ok(run.join().map_err(|_| anyhow!("a client has panicked"))??.rate))
            .sum()
    })
}

/// The longest time without a commit on the next writer after a kill. A single writer has to restart.
fn stall(cluster: &Cluster, count: usize, round: usize) -> Result<Duration> {
    let all = writers::available(cluster, count)?;
    let address = &all[(round + 1) % count].address;
    let mut session = Session::open(address)?;
    session.sql("DO 0")?;
    let (began, mut committed_at, mut longest) = (Instant::now(), Instant::now(), Duration::ZERO);
    all[round % count].kill(cluster)?;
    while committed_at < began + OBSERVED_FOR {
        ensure!(began.elapsed() < SOON, "no commit within {SOON:?}");
        match session.sql("UPDATE sbtest.sbtest1 SET k = k + 1 WHERE id = 1") {
            Ok(_) => longest = longest.max(std::mem::replace(&mut committed_at, Instant::now()).elapsed()),
            Err(_) => session = Session::open(address)?,
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    Ok(longest)
}
