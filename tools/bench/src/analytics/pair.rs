//! Borealis and stock PostgreSQL with equal memory and the same cached tables.

use std::fmt::Write;
use std::time::Instant;

use anyhow::Result;

use super::analyst::{Analyst, Cost, DATABASE, Reference};
use crate::cpu;
use crate::spread::{in_turns, median};
use crate::system::System;

/// Stock gets the values that Borealis has chosen for these. Its counterpart of the page cache is the kernel's.
const MEMORY_SETTINGS: [&str; 3] = ["shared_buffers", "effective_cache_size", "work_mem"];

/// Runs one command of `psql`.
pub type Psql<'a> = &'a dyn Fn(&str) -> Result<String>;

pub struct Pair {
    pub ours: System,
    pub stock: System,
    /// The memory settings, as the report shows them.
    memory: String,
}

impl Pair {
    /// Starts both, and loads each. The largest relation is read last, so that it is in shared buffers even if not everything fits.
    pub fn start(load: impl Fn(Psql) -> Result<()>) -> Result<Pair> {
        let (ours, mut stock) = (System::ours()?, System::local()?);
        let memory = copy_memory_settings(&ours, &mut stock)?;
        for system in [&ours, &stock] {
            let began = Instant::now();
            load(&|command| system.sql(DATABASE, command))?;
            system.sql(
                DATABASE,
                "CHECKPOINT; CREATE EXTENSION pg_prewarm; SELECT pg_prewarm(oid) FROM pg_class
                 WHERE relnamespace = 'public'::regnamespace AND relkind IN ('r', 'i') ORDER BY relpages",
            )?;
            cpu::wait_for_rest(system.directory());
            println!("  {}: loaded in {:.0?}", system.name(), began.elapsed());
        }
        Ok(Pair { ours, stock, memory })
    }

    /// The end of the report's first paragraph.
    pub fn method(&self, rounds_count: usize) -> String {
        format!(
            "Both servers have {}, and PostgreSQL's defaults for parallel workers and JIT. CPU time is that of all processes, including \
             the storage nodes. Medians of {rounds_count} alternating rounds.\n",
            self.memory
        )
    }

    /// The report's section on cached queries. `limits` has DuckDB's cost of each.
    pub fn compare(&self, references: &[Reference], limits: &[Cost], rounds_count: usize) -> Result<String> {
        let mut report = "\n## Cached\n\nTimes are in milliseconds. A speedup is stock's time divided by that of Borealis.\n\n\
            | Query | Stock, wall | Borealis, wall | Speedup, wall | Stock, CPU | Borealis, CPU | Speedup, CPU | DuckDB, wall | DuckDB, CPU | Taken over |\n\
            |---|---:|---:|---:|---:|---:|---:|---:|---:|---|\n"
            .to_owned();
        let mut write_row = |name: &str, [stock, ours, limit]: [Cost; 3], work: &str| {
            writeln!(
                report,
                "| {name} | {} | {:.0} | {:.0} | {work} |",
                cells(stock, ours),
                limit.wall_ms,
                limit.cpu_ms
            )
        };
        let (stock, ours) = (Analyst::stock(&self.stock)?, Analyst::borealis(&self.ours, "on")?);
        let (mut rows, mut taken_count) = (Vec::new(), 0);
        for (reference, &limit) in references.iter().zip(limits) {
            // The first round begins with stock, whose answer becomes the reference.
            let rounds = in_turns(rounds_count, [&stock, &ours], |analyst| analyst.run_cached(reference))?;
            let work = work_taken_over(&ours.plan(reference)?);
            taken_count += usize::from(matches!(work, "aggregation" | "limit"));
            let [stock, ours] = Cost::summarize(&rounds, median);
            write_row(&format!("Q{}", reference.query.number), [stock, ours, limit], work)?;
            rows.push([stock, ours, limit]);
        }
        write_row("Geometric mean", Cost::summarize(&rows, geometric_mean), "")?;
        writeln!(
            report,
            "\nAn aggregation or a limit was taken over in {taken_count} of {} queries.",
            rows.len()
        )?;
        Ok(report)
    }
}

fn work_taken_over(plan: &str) -> &'static str {
    let signs = [
        ("(Parallel Query Aggregate)", "aggregation"),
        ("Rows Removed by Limit", "limit"),
        ("(Parallel Query)", "scan"),
    ];
    signs
        .into_iter()
        .find(|(sign, _)| plan.contains(sign))
        .map_or("nothing", |(_, work)| work)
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

/// Six cells: both wall times and their ratio, and the same for CPU time.
pub fn cells(baseline: Cost, ours: Cost) -> String {
    let pairs = [(baseline.wall_ms, ours.wall_ms), (baseline.cpu_ms, ours.cpu_ms)];
    pairs
        .map(|(baseline, ours)| format!("{baseline:.0} | {ours:.0} | **{:.2}**", baseline / ours))
        .join(" | ")
}

fn geometric_mean(values: &[f64]) -> f64 {
    (values.iter().map(|value| value.ln()).sum::<f64>() / values.len() as f64).exp()
}
