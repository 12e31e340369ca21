//! DuckDB on the same data in memory, which shows what a column store achieves on this machine.

use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use harness::tpch::{Query, python_program};

use super::analyst::Cost;
use crate::spread::median;

/// The median cost of each query, after the statements in `load`.
pub fn measure(load: &str, queries: &[Query], rounds_count: usize) -> Result<Vec<Cost>> {
    let output = python_program("python")?
        .args(["tools/bench/time_duckdb.py", &rounds_count.to_string()])
        .arg(load)
        .args(queries.iter().map(|query| &query.sql))
        .stderr(Stdio::inherit())
        .output()
        .context("start Python")?;
    ensure!(output.status.success(), "DuckDB failed ({})", output.status);
    let times: Vec<Vec<(f64, f64)>> = serde_json::from_slice(&output.stdout).context("read DuckDB's times")?;
    let costs = queries.iter().zip(times).map(|(query, rounds)| {
        let (wall, cpu): (Vec<f64>, Vec<f64>) = rounds.into_iter().unzip();
        let cost = Cost {
            wall_ms: median(&wall),
            cpu_ms: median(&cpu),
            storage_mb: 0.0,
        };
        println!("  {:<20} {cost}", format!("Q{} DuckDB", query.number));
        cost
    });
    Ok(costs.collect())
}
