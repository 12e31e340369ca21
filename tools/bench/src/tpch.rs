//! Parallel query on the 22 queries derived from TPC-H, beside stock PostgreSQL and DuckDB. A different answer fails the run.

mod analyst;
mod duckdb;
mod transactions;

use std::fmt::Write;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::{Args, value_parser};
use harness::tpch::{Dataset, QUERIES_COUNT};

use self::analyst::{Analyst, Cost, DATABASE, Reference};
use crate::cpu;
use crate::machine::Machine;
use crate::spread::{in_turns, median};
use crate::system::System;

/// The queries that are timed without caches. The others run once for their answers, because many of them only wait for index lookups.
const TIMED_UNCACHED: [u8; 3] = [1, 6, 14];
/// The query that runs beside commits. It gives the storage nodes the most work in a second.
const SCAN_BESIDE_COMMITS: usize = 6;
/// Stock gets the values that Borealis has chosen for these. Its counterpart of the page cache is the kernel's.
const MEMORY_SETTINGS: [&str; 3] = ["shared_buffers", "effective_cache_size", "work_mem"];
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
    let limits = duckdb::measure(&dataset, &queries, sizes.rounds.into())?;

    let (ours, mut stock) = (System::ours()?, System::local()?);
    let memory = copy_memory_settings(&ours, &mut stock)?;
    for system in [&ours, &stock] {
        load(system, &dataset)?;
    }
    drop(dataset);
    let mut report = format!(
        "The workload is derived from TPC-H, and its results are not comparable to published TPC-H results. Scale {}, with primary keys \
         and an index on `lineitem (l_partkey, l_suppkey)`. Both servers have {memory}, and PostgreSQL's defaults for parallel workers \
         and JIT. CPU time is that of all processes, including the storage nodes. Medians of {} alternating rounds.\n",
        sizes.scale, sizes.rounds
    );
    let references = Vec::from_iter(queries.into_iter().map(Reference::new));
    let mut add = |section: String| {
        println!("{section}");
        report += &section;
    };
    add(cached(&stock, &ours, &references, &limits, sizes)?);
    add(idle(&ours));
    drop(stock);
    add(uncached(&ours, &references, sizes)?);
    add(transactions::measure(&ours, &scan, sizes.rounds.into(), sizes.seconds)?);
    machine.publish("Parallel query", &report)
}

/// Returns the settings as the report shows them.
fn copy_memory_settings(ours: &System, stock: &mut System) -> Result<String> {
    let mut shown = Vec::new();
    for name in MEMORY_SETTINGS {
        let value = ours.sql(DATABASE, &format!("SHOW {name}"))?;
        stock.sql(DATABASE, &format!("ALTER SYSTEM SET {name} = '{value}'"))?;
        shown.push(format!("`{name} = {value}`"));
    }
    // This restarts the server.
    stock.forget(DATABASE)?;
    Ok(shown.join(", "))
}

/// The largest relation is read last, so that it is in shared buffers even if not everything fits.
fn load(system: &System, dataset: &Dataset) -> Result<()> {
    let began = Instant::now();
    dataset.load(|command| system.sql(DATABASE, command))?;
    system.sql(
        DATABASE,
        "CHECKPOINT; CREATE EXTENSION pg_prewarm;
         SELECT pg_prewarm(oid) FROM pg_class WHERE relnamespace = 'public'::regnamespace AND relkind IN ('r', 'i') ORDER BY relpages",
    )?;
    cpu::wait_for_rest(system.directory());
    println!("  {}: loaded in {:.0?}", system.name(), began.elapsed());
    Ok(())
}

fn cached(stock: &System, ours: &System, references: &[Reference], limits: &[Cost], sizes: &Sizes) -> Result<String> {
    let mut report = "\n## Cached\n\nTimes are in milliseconds. A speedup is stock's time divided by that of Borealis.\n\n\
        | Query | Stock, wall | Borealis, wall | Speedup, wall | Stock, CPU | Borealis, CPU | Speedup, CPU | DuckDB, wall | DuckDB, CPU |\n\
        |---|---:|---:|---:|---:|---:|---:|---:|---:|\n"
        .to_owned();
    let mut write_row = |name: &str, [stock, ours, limit]: [Cost; 3]| {
        writeln!(
            report,
            "| {name} | {} | {:.0} | {:.0} |",
            cells(stock, ours),
            limit.wall_ms,
            limit.cpu_ms
        )
    };
    let (stock, ours) = (Analyst::stock(stock)?, Analyst::borealis(ours, "on")?);
    let mut rows = Vec::new();
    for (reference, &limit) in references.iter().zip(limits) {
        // The first round begins with stock, whose answer becomes the reference.
        let rounds = in_turns(sizes.rounds.into(), [&stock, &ours], |analyst| {
            analyst.run_cached(reference)
        })?;
        let [stock, ours] = Cost::summarize(&rounds, median);
        write_row(&format!("Q{}", reference.query.number), [stock, ours, limit])?;
        rows.push([stock, ours, limit]);
    }
    write_row("Geometric mean", Cost::summarize(&rows, geometric_mean))?;
    Ok(report)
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

/// Six cells: both wall times and their ratio, and the same for CPU time.
fn cells(baseline: Cost, ours: Cost) -> String {
    let pairs = [(baseline.wall_ms, ours.wall_ms), (baseline.cpu_ms, ours.cpu_ms)];
    pairs
        .map(|(baseline, ours)| format!("{baseline:.0} | {ours:.0} | **{:.2}**", baseline / ours))
        .join(" | ")
}

fn geometric_mean(values: &[f64]) -> f64 {
    (values.iter().map(|value| value.ln()).sum::<f64>() / values.len() as f64).exp()
}
