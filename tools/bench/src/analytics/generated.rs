//! Queries on tables that DuckDB generates: a shop's dashboard, and ClickBench.

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::{Context, Result};
use clap::{Args, value_parser};
use harness::new_directory;
use harness::tpch::Query;

use super::analyst::Reference;
use super::duckdb;
use super::pair::Pair;
use crate::machine::Machine;
use crate::system::System;

const SHOP_TABLES: &str = include_str!("../../analytics/shop-tables.sql");
const SHOP_ROWS: &str = include_str!("../../analytics/shop.sql");
const SHOP_QUERIES: &str = include_str!("../../analytics/shop-queries.sql");
const HITS: &str = include_str!("../../analytics/hits.sql");

/// It has daylight saving time.
const TIME_ZONE: &str = "Europe/Paris";
/// A checkout of ClickBench. Its schema and queries have a license of their own.
const CLICKBENCH_VARIABLE: &str = "BOREALIS_CLICKBENCH";

/// How large and how often.
#[derive(Args)]
pub struct Sizes {
    /// The rows of the large table. By default, it fits in the shared buffers of a machine with 24 GB.
    #[arg(long)]
    rows: Option<u64>,
    /// Rounds of each measurement.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u8).range(1..))]
    rounds: u8,
}

struct Workload {
    title: &'static str,
    description: String,
    schema: String,
    tables: &'static [&'static str],
    /// DuckDB's statements that fill the tables.
    rows: String,
    queries: String,
    reference: fn(Query, &System) -> Result<Reference>,
}

/// Measures the reports of a shop.
pub fn dashboard(sizes: &Sizes) -> Result<()> {
    let rows_count = sizes.rows.unwrap_or(4_000_000).to_string();
    let names = SHOP_QUERIES
        .lines()
        .filter_map(|line| line.strip_prefix("-- "))
        .zip(1..);
    let names = Vec::from_iter(names.map(|(name, number)| format!("Q{number}: {name}.")));
    let workload = Workload {
        title: "Parallel query on a dashboard",
        description: format!(
            "{rows_count} orders without indexes, in the time zone {TIME_ZONE}. {}",
            names.join(" ")
        ),
        schema: SHOP_TABLES.to_owned(),
        tables: &["stores", "orders"],
        rows: SHOP_ROWS.replace(":rows", &rows_count),
        queries: SHOP_QUERIES.to_owned(),
        reference: |query, _| Ok(Reference::new(query)),
    };
    workload.run(sizes.rounds.into())
}

/// Measures ClickBench's queries.
pub fn clickbench(sizes: &Sizes) -> Result<()> {
    let checkout = std::env::var_os(CLICKBENCH_VARIABLE);
    let checkout = checkout
        .with_context(|| format!("set {CLICKBENCH_VARIABLE} to a checkout of github.com/ClickHouse/ClickBench"))?;
    let read = |name| {
        let path = PathBuf::from(&checkout).join("postgresql").join(name);
        std::fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))
    };
    let (schema, rows_count) = (read("create.sql")?, sizes.rows.unwrap_or(1_500_000).to_string());
    let workload = Workload {
        title: "Parallel query on ClickBench's queries",
        description: format!(
            "ClickBench's table and queries, numbered from 1, on {rows_count} generated rows without indexes. The results are not \
             comparable to published ones."
        ),
        tables: &["hits"],
        rows: format!(
            "{} INSERT INTO hits SELECT {} FROM generated;",
            HITS.replace(":rows", &rows_count),
            hit_values(&schema)
        ),
        queries: read("queries.sql")?,
        reference: Reference::with_ties,
        schema,
    };
    workload.run(sizes.rounds.into())
}

/// The columns that no query names get simple values.
fn hit_values(schema: &str) -> String {
    let generated = BTreeSet::from_iter(HITS.split(" AS ").filter_map(|rest| rest.split([',', '\n']).next()));
    let columns = schema
        .lines()
        .filter(|line| line.starts_with(' '))
        .filter_map(|line| line.trim().split_once(' '));
    let values = columns.map(|(name, declared)| match declared {
        _ if generated.contains(name) => name,
        _ if declared.contains("TEXT") || declared.contains("CHAR") => "''",
        _ if declared.starts_with("TIMESTAMP") => "EventTime",
        _ => "hash(WatchID) % 100",
    });
    Vec::from_iter(values).join(", ")
}

impl Workload {
    fn run(self, rounds_count: usize) -> Result<()> {
        let (machine, folder) = (Machine::observe()?, new_directory("bench-rows"));
        let copies = |direction| {
            let copy = |table| {
                format!(
                    "COPY {table} {direction} '{}/{table}.csv' (FORMAT csv, HEADER)",
                    folder.display()
                )
            };
            Vec::from_iter(self.tables.iter().map(copy))
        };
        let queries = self.queries.trim_end().split_terminator(';').zip(1..);
        let queries = Vec::from_iter(queries.map(|(sql, number)| Query {
            number,
            sql: sql.to_owned(),
        }));
        let (schema, rows, export) = (&self.schema, &self.rows, copies("TO").join(";"));
        let load = format!("SET TimeZone = '{TIME_ZONE}'; CREATE TYPE jsonb AS json; {schema} {rows} {export}");
        let limits = duckdb::measure(&load, &queries, rounds_count)?;
        let pair = Pair::start(|psql| {
            psql(&format!(
                "ALTER ROLE CURRENT_USER SET TimeZone = '{TIME_ZONE}'; {schema}"
            ))?;
            copies("FROM")
                .iter()
                .try_for_each(|copy| psql(&format!("\\{copy}")).map(drop))?;
            psql("VACUUM ANALYZE").map(drop)
        })?;
        std::fs::remove_dir_all(&folder)?;
        let references = queries.into_iter().map(|query| (self.reference)(query, &pair.stock));
        let cached = pair.compare(&references.collect::<Result<Vec<_>>>()?, &limits, rounds_count)?;
        machine.publish(
            self.title,
            &format!("{} {}{cached}", self.description, pair.method(rounds_count)),
        )
    }
}
