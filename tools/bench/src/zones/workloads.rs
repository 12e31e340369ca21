//! The workloads, and the measurement of one of them.

use std::path::Path;
use std::time::Instant;

use anyhow::{Result, ensure};
use clap::ValueEnum;
use harness::{Session, postgresql_bin};

use super::counters::Counters;
use super::data::{self, DataSet};
use super::system::System;
use crate::peers::client::{Client, Program};
use crate::peers::figures::{Figure, Figures};

pub const WARM_UP_SECONDS: u32 = 2;
pub const LOADED_ROWS_COUNT: u32 = 250_000;
const SYSBENCH_CLIENTS_COUNT: u32 = 16;

/// In the order in which they run.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Workload {
    Vacuum,
    Lookup,
    LimitOne,
    IndexRange,
    BitmapScan,
    KeyList,
    ReadOnly,
    ReadWrite,
    WriteOnly,
    Load,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// Before anything is cached.
    Cold,
    Reads,
    Writes,
}

impl Workload {
    /// What the report calls it.
    pub fn name(self) -> &'static str {
        match self {
            Workload::Vacuum => "Vacuum of scattered pages",
            Workload::Lookup => "Single lookup",
            Workload::LimitOne => "Index scan with `LIMIT 1`",
            Workload::IndexRange => "Index range of 100 rows",
            Workload::BitmapScan => "Bitmap scan of 100 rows",
            Workload::KeyList => "`IN` list of 20 keys",
            Workload::ReadOnly => "`oltp_read_only`, 16 clients",
            Workload::ReadWrite => "`oltp_read_write`, 16 clients",
            Workload::WriteOnly => "`oltp_write_only`, 16 clients",
            Workload::Load => "Load of 1,000 rows",
        }
    }

    pub fn phase(self) -> Phase {
        match self {
            Workload::Vacuum => Phase::Cold,
            Workload::ReadWrite | Workload::WriteOnly | Workload::Load => Phase::Writes,
            _ => Phase::Reads,
        }
    }

    pub fn measure(self, system: &System, data: &DataSet, seconds: u32) -> Result<Figures> {
        let query = |condition: &str, options: &str| {
            let program = pgbench(system, data, condition, options)?;
            continuously(system, data, program, 1, seconds)
        };
        let oltp = |script: &str| {
            let mut command = system.sysbench(&data.database);
            command.args([
                script,
                "--rand-type=uniform",
                &format!("--table-size={}", data.rows_count),
            ]);
            continuously(
                system,
                data,
                Program::Sysbench(command),
                SYSBENCH_CLIENTS_COUNT,
                seconds,
            )
        };
        match self {
            Workload::Vacuum => once(system, data, data::VACUUMED_ROWS_COUNT, |session| {
                session.sql("VACUUM sbtest1").map(drop)
            }),
            Workload::Lookup => query("id = :key0", ""),
            Workload::LimitOne => query("k >= :key0 ORDER BY k LIMIT 1", ""),
            Workload::IndexRange => query("k >= :key0 ORDER BY k LIMIT 100", ""),
            Workload::BitmapScan => query("k BETWEEN :key0 AND :key0 + 99", "-c enable_indexscan=off"),
            Workload::KeyList => {
                let keys = Vec::from_iter((0..20).map(|number| format!(":key{number}")));
                query(&format!("id IN ({})", keys.join(", ")), "")
            }
            Workload::ReadOnly => oltp("oltp_read_only"),
            Workload::ReadWrite => oltp("oltp_read_write"),
            Workload::WriteOnly => oltp("oltp_write_only"),
            Workload::Load => {
                let load = |session: &Session| data::create_table(session, "loaded", LOADED_ROWS_COUNT);
                let figures = once(system, data, LOADED_ROWS_COUNT / 1000, load)?;
                system.session(&data.database)?.sql("DROP TABLE loaded")?;
                Ok(figures)
            }
        }
    }
}

/// `pgbench` with one query, in which `:key0`, `:key1` and so on are random keys.
fn pgbench(system: &System, data: &DataSet, condition: &str, options: &str) -> Result<Program> {
    let keys = (0..).map(|number| format!("key{number}"));
    let used = keys.take_while(|key| condition.contains(key));
    let choices = String::from_iter(used.map(|key| format!("\\set {key} random(1, {})\n", data.rows_count)));
    let file = system.zones()[0].host.disk().with_extension("sql");
    std::fs::write(&file, format!("{choices}SELECT c FROM sbtest1 WHERE {condition};\n"))?;
    let mut command = system.client(Path::new(postgresql_bin()).join("pgbench"), &data.database);
    command
        .env("PGOPTIONS", options)
        .args(["-M", "prepared", "-f"])
        .arg(file);
    Ok(Program::Pgbench(command))
}

fn continuously(
    system: &System,
    data: &DataSet,
    program: Program,
    clients_count: u32,
    seconds: u32,
) -> Result<Figures> {
    let mut client = Client::start(program, clients_count, &[WARM_UP_SECONDS, seconds])?;
    client.next_interval()?;
    let before = Counters::read(system, data)?;
    let interval = client.next_interval()?;
    let after = Counters::read(system, data)?;
    drop(client);
    ensure!(0.0 < interval.rate, "no transaction has ended");
    let mut figures = after.since(&before, interval.rate * (after.read_at - before.read_at).as_secs_f64());
    figures.add(Figure::Rate, interval.rate);
    figures.add(Figure::P99, interval.p99_ms()?);
    Ok(figures)
}

/// Measures work that counts as so many operations.
fn once(system: &System, data: &DataSet, count: u32, work: impl FnOnce(&Session) -> Result<()>) -> Result<Figures> {
    let session = system.session(&data.database)?;
    let before = Counters::read(system, data)?;
    let began = Instant::now();
    work(&session)?;
    let seconds = began.elapsed().as_secs_f64();
    let mut figures = Counters::read(system, data)?.since(&before, count.into());
    figures.add(Figure::Rate, f64::from(count) / seconds);
    Ok(figures)
}
