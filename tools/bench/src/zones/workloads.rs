//! The workloads, and the measurement of one of them.

use std::time::Instant;

use anyhow::{Result, ensure};
use clap::ValueEnum;
use harness::hosts::Connection;

use super::client::{Client, Program};
use super::counters::Counters;
use super::data::{self, DataSet};
use super::figures::{Figure, Figures};
use super::system::System;
use super::{Engine, tpc};

pub const WARM_UP_SECONDS: u32 = 2;
pub const LOADED_ROWS_COUNT: u32 = 250_000;
pub const SCANNED_ROWS_COUNT: u32 = 500_000;
const SYSBENCH_CLIENTS_COUNT: u32 = 16;

/// In the order in which they run.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Workload {
    /// PostgreSQL only.
    Vacuum,
    Scan,
    Lookup,
    LimitOne,
    IndexRange,
    /// PostgreSQL only.
    BitmapScan,
    KeyList,
    ReadOnly,
    ReadWrite,
    WriteOnly,
    Load,
    /// PostgreSQL only.
    Tpcb1,
    /// PostgreSQL only.
    Tpcb32,
    /// PostgreSQL only.
    ContendedTpcb,
    Commit,
    HotRow,
    Tpcc,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// Before anything is cached.
    Cold,
    Reads,
    Writes,
    /// On tables of their own.
    Tpc,
}

impl Workload {
    /// What the report calls it.
    pub fn name(self) -> &'static str {
        match self {
            Workload::Vacuum => "Vacuum of scattered pages",
            Workload::Scan => "Scan of 1,000 consecutive rows",
            Workload::Lookup => "Single lookup",
            Workload::LimitOne => "Index scan with `LIMIT 1`",
            Workload::IndexRange => "Index range of 100 rows",
            Workload::BitmapScan => "Bitmap scan of 100 rows",
            Workload::KeyList => "`IN` list of 20 keys",
            Workload::ReadOnly => "`oltp_read_only`, 16 clients",
            Workload::ReadWrite => "`oltp_read_write`, 16 clients",
            Workload::WriteOnly => "`oltp_write_only`, 16 clients",
            Workload::Load => "Load of 1,000 rows",
            Workload::Tpcb1 => "TPC-B, 1 client",
            Workload::Tpcb32 => "TPC-B, 32 clients",
            Workload::ContendedTpcb => "TPC-B on one branch, 16 clients, provisional replies",
            Workload::Commit => "Update of one row, 1 client",
            Workload::HotRow => "Hot row, 16 clients",
            Workload::Tpcc => "Derived from TPC-C, 8 clients",
        }
    }

    pub fn runs_on(self, engine: Engine) -> bool {
        engine == Engine::Postgresql
            || !matches!(
                self,
                Workload::Vacuum | Workload::BitmapScan | Workload::Tpcb1 | Workload::Tpcb32 | Workload::ContendedTpcb
            )
    }

    pub fn phase(self) -> Phase {
        match self {
            Workload::Vacuum | Workload::Scan => Phase::Cold,
            Workload::Tpcb1 | Workload::Tpcb32 | Workload::ContendedTpcb => Phase::Tpc,
            Workload::Commit | Workload::HotRow | Workload::Tpcc => Phase::Tpc,
            Workload::ReadWrite | Workload::WriteOnly | Workload::Load => Phase::Writes,
            _ => Phase::Reads,
        }
    }

    pub fn measure(self, system: &System, data: &DataSet, seconds: u32) -> Result<Figures> {
        let query = |condition: &str, options: &str| {
            let program = match system.engine {
                Engine::Postgresql => pgbench(system, data, condition, options)?,
                Engine::Mariadb => sysbench(system, data, condition)?,
            };
            continuously(system, &data.database, program, 1, seconds)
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
                &data.database,
                Program::Sysbench(command),
                SYSBENCH_CLIENTS_COUNT,
                seconds,
            )
        };
        let cached = |program, clients_count| continuously(system, tpc::DATABASE, program, clients_count, seconds);
        match self {
            Workload::Vacuum => once(system, data, data::VACUUMED_ROWS_COUNT, |session| {
                session.sql("VACUUM sbtest1").map(drop)
            }),
            Workload::Scan => {
                let rows_count = SCANNED_ROWS_COUNT.min(data.rows_count);
                let scan = format!("SELECT max(pad) FROM sbtest1 WHERE id <= {rows_count}");
                once(system, data, rows_count / 1000, |session| session.sql(&scan).map(drop))
            }
            Workload::Tpcb1 => cached(Program::Pgbench(tpc::tpcb(system)), 1),
            Workload::Tpcb32 => cached(Program::Pgbench(tpc::tpcb(system)), 32),
            Workload::ContendedTpcb => cached(Program::Pgbench(tpc::contended_tpcb(system)), 16),
            Workload::Commit => cached(Program::Sysbench(tpc::hot_row(system)?), 1),
            Workload::HotRow => cached(Program::Sysbench(tpc::hot_row(system)?), 16),
            Workload::Tpcc => cached(Program::Sysbench(tpc::tpcc(system)?), 8),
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
                let load =
                    |session: &mut Connection| data::create_table(system.engine, session, "loaded", LOADED_ROWS_COUNT);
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
    let file = system.script_file("sql", &format!("{choices}SELECT c FROM sbtest1 WHERE {condition};\n"))?;
    let mut command = system.pgbench(&data.database);
    command
        .env("PGOPTIONS", options)
        .args(["-M", "prepared", "-f"])
        .arg(file);
    Ok(Program::Pgbench(command))
}

/// The same with sysbench.
fn sysbench(system: &System, data: &DataSet, condition: &str) -> Result<Program> {
    let script = format!(
        "function thread_init() connection = sysbench.sql.driver():connect() end
         local function key() return sysbench.rand.uniform(1, {}) end
         function event() connection:query((('SELECT c FROM sbtest1 WHERE {condition}'):gsub(':key%d+', key))) end",
        data.rows_count
    );
    system.sysbench_script(&data.database, &script).map(Program::Sysbench)
}

fn continuously(
    system: &System,
    database: &str,
    program: Program,
    clients_count: u32,
    seconds: u32,
) -> Result<Figures> {
    let mut client = Client::start(program, clients_count, &[WARM_UP_SECONDS, seconds])?;
    client.next_interval()?;
    let before = Counters::read(system, database)?;
    let interval = client.next_interval()?;
    let after = Counters::read(system, database)?;
    drop(client);
    ensure!(0.0 < interval.rate, "no transaction has ended");
    let mut figures = after.since(&before, interval.rate * (after.read_at - before.read_at).as_secs_f64());
    figures.add(Figure::Rate, interval.rate);
    figures.add(Figure::P99, interval.p99_ms()?);
    Ok(figures)
}

/// Measures work that counts as so many operations.
fn once(
    system: &System,
    data: &DataSet,
    count: u32,
    work: impl FnOnce(&mut Connection) -> Result<()>,
) -> Result<Figures> {
    let mut session = system.session(&data.database)?;
    let before = Counters::read(system, &data.database)?;
    let began = Instant::now();
    work(&mut session)?;
    let seconds = began.elapsed().as_secs_f64();
    let mut figures = Counters::read(system, &data.database)?.since(&before, count.into());
    figures.add(Figure::Rate, f64::from(count) / seconds);
    Ok(figures)
}
