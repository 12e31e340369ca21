//! The 22 queries derived from TPC-H, with and without caches, and what parallel query costs short transactions.

use std::fmt::Write;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::{Args, value_parser};
use harness::tpch::{CREATE_TABLES, Dataset, QUERIES_COUNT};

use super::analyst::{Analyst, Cost, Reference};
use super::pair::{Pair, cells};
use super::{duckdb, transactions};
use crate::cpu;
use crate::machine::Machine;
use crate::spread::{in_turns, median};
use crate::system::System;

/// The queries that are timed without caches. The others run once for their answers, because many of them only wait for index lookups.
const TIMED_UNCACHED: [u8; 3] = [1, 6, 14];
/// The query that runs beside commits. It gives the storage nodes the most work in a second.
const SCAN_BESIDE_COMMITS: usize = 6;
/// How long the idle cluster is observed.
const IDLE_TIME: Duration = Duration::from_secs(5);

/// How large, how often and which queries.
#[derive(Args)]
pub struct Sizes {
    /// The scale factor. Scale 1 needs about 10 GB of disk.
    #[arg(long, default_value_t = 1.0)]
    scale: f64,
    /// Rounds of each measurement.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u8).range(1..))]
    rounds: u8,
    /// Only these queries, such as `1,6`. All of them are also timed without caches.
    #[arg(long, value_delimiter = ',', value_parser = value_parser!(u8).range(1..=i64::from(QUERIES_COUNT)))]
    queries: Vec<u8>,
    /// Seconds of each `pgbench` run.
    #[arg(long, default_value_t = 5)]
    seconds: u32,
}

/// Measures, and publishes the report.
pub fn run(sizes: &Sizes) -> Result<()> {
    let machine = Machine::observe()?;
    let dataset = Dataset::generate(sizes.scale)?;
    let mut queries = dataset.queries();
    let scan = queries[SCAN_BESIDE_COMMITS - 1].sql.clone();
    queries.retain(|query| sizes.queries.is_empty() || sizes.queries.contains(&query.number));
    let load = CREATE_TABLES.to_owned() + &dataset.copy_statements().join(";");
    let limits = duckdb::measure(&load, &queries, sizes.rounds.into())?;
    let pair = Pair::start(|psql| dataset.load(psql))?;
    drop(dataset);
    let mut report = format!(
        "The workload is derived from TPC-H, and its results are not comparable to published TPC-H results. Scale {}, with primary keys \
         and an index on `lineitem (l_partkey, l_suppkey)`. {}",
        sizes.scale,
        pair.method(sizes.rounds.into())
    );
    let references = Vec::from_iter(queries.into_iter().map(Reference::new));
    let mut add = |section: String| {
        println!("{section}");
        report += &section;
    };
    add(pair.compare(&references, &limits, sizes.rounds.into())?);
    let Pair { ours, stock, .. } = pair;
    add(idle(&ours));
    drop(stock);
    add(uncached(&ours, &references, sizes)?);
    add(transactions::measure(&ours, &scan, sizes.rounds.into(), sizes.seconds)?);
    machine.publish("Parallel query", &report)
}

fn idle(ours: &System) -> String {
    let before = cpu::used(ours.directory());
    std::thread::sleep(IDLE_TIME);
    let seconds: f64 = cpu::difference(&before, &cpu::used(ours.directory())).values().sum();
    let percent = 100.0 * seconds / IDLE_TIME.as_secs_f64();
    format!(
        "\nThe CPU times of Borealis include what its processes use when idle, which is {percent:.1}% of one core.\n"
    )
}

fn uncached(ours: &System, references: &[Reference], sizes: &Sizes) -> Result<String> {
    let mut report = "\n## Uncached\n\nBorealis with `aurora_parallel_query` off and on. Before each run, the tables are evicted from shared \
        buffers and the page cache. The storage nodes' files stay in the kernel's cache. Times are in milliseconds.\n\n\
        | Query | Off, wall | On, wall | Speedup, wall | Off, CPU | On, CPU | Speedup, CPU | Off, MB from storage | On, MB from storage | Share of the bytes |\n\
        |---|---:|---:|---:|---:|---:|---:|---:|---:|---:|\n"
        .to_owned();
    // Eviction leaves the overlay alone, which still has pages of the load. A new writer starts without them.
    ours.cluster().context("Borealis has a cluster")?.kill_writer()?;
    cpu::wait_for_rest(ours.directory());
    let (off, on) = (Analyst::borealis(ours, "off")?, Analyst::borealis(ours, "on")?);
    for reference in references {
        let number = reference.query.number;
        if !TIMED_UNCACHED.contains(&number) && !sizes.queries.contains(&number) {
            on.run_uncached(reference)?;
            continue;
        }
        let rounds = in_turns(sizes.rounds.into(), [&off, &on], |analyst| {
            analyst.run_uncached(reference)
        })?;
        let [off, on] = Cost::summarize(&rounds, median);
        ensure!(
            0.0 < off.storage_mb.min(on.storage_mb),
            "Q{number} has read nothing from storage"
        );
        let share = 100.0 * on.storage_mb / off.storage_mb;
        writeln!(
            report,
            "| Q{number} | {} | {:.1} | {:.1} | {share:.2}% |",
            cells(off, on),
            off.storage_mb,
            on.storage_mb
        )?;
    }
    writeln!(
        report,
        "\nAll {} queries returned stock's rows in every run, cached and uncached.",
        references.len()
    )?;
    Ok(report)
}
