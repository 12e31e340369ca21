//! The workloads, and the measurement of one of them.

use std::process::Command;
use std::time::Instant;

use anyhow::{Result, ensure};
use clap::ValueEnum;
use harness::hosts::Connection;

use super::client::{Client, Program};
use super::counters::Counters;
use super::data::{self, DataSet};
use super::figures::{Figure, Figures};
use super::lag::Probe;
use super::sizes::Suite;
use super::system::System;
use super::tpc::{PGBENCH_SCALE, Replies};
use super::{Engine, many_clients, tpc};

pub const WARM_UP_SECONDS: u32 = 2;
pub const LOADED_ROWS_COUNT: u32 = 250_000;
pub const SCANNED_ROWS_COUNT: u32 = 500_000;
/// Sustained writes are measured for so many times as long as other workloads, so that stock completes several checkpoints.
pub const SUSTAINED_FACTOR: u32 = 60;
const SYSBENCH_CLIENTS_COUNT: u32 = 16;
const WRITING_CLIENTS_COUNT: u32 = 64;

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
    PointSelect,
    ReadOnly,
    Lag100,
    Lag300,
    ReadWrite,
    WriteOnly,
    WriteOnly64,
    Clients50,
    Clients500,
    Clients5000,
    Load,
    Tpcb1,
    Tpcb32,
    ContendedTpcb,
    ProvisionalTpcb,
    Commit,
    HotRow,
    Tpcc,
    ContendedTpcc,
    ProvisionalTpcc,
    SustainedWrites,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// Before anything is cached.
    Cold,
    Reads,
    /// On the smallest data set.
    FixedRates,
    Writes,
    /// On tables of their own.
    Tpc,
    /// On the largest data set, and only in the last round.
    Sustained,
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
            Workload::PointSelect => "`oltp_point_select`, 16 clients",
            Workload::ReadOnly => "`oltp_read_only`, 16 clients",
            Workload::ReadWrite => "`oltp_read_write`, 16 clients",
            Workload::WriteOnly => "`oltp_write_only`, 16 clients",
            Workload::Load => "Load of 1,000 rows",
            Workload::Tpcb1 => "TPC-B, 1 client",
            Workload::Tpcb32 => "TPC-B, 32 clients",
            Workload::Tpcc => "Derived from TPC-C, 8 clients",
            Workload::Lag100 => "`oltp_write_only` at 100 transactions a second",
            Workload::Lag300 => "`oltp_write_only` at 300 transactions a second",
            Workload::WriteOnly64 => "`oltp_write_only`, 64 clients",
            Workload::SustainedWrites => "Sustained `oltp_write_only`, 64 clients",
            Workload::ContendedTpcb => "TPC-B on one branch, 16 clients",
            Workload::ProvisionalTpcb => "TPC-B on one branch, 16 clients, with the opt-in",
            Workload::Commit => "Update of one row, 1 client",
            Workload::HotRow => "Hot row, 16 clients",
            Workload::ContendedTpcc => "Derived from TPC-C, 32 clients",
            Workload::ProvisionalTpcc => "Derived from TPC-C, 32 clients, with the opt-in",
            Workload::Clients50 => "`oltp_read_write`, 50 clients",
            Workload::Clients500 => "`oltp_read_write`, 500 clients",
            Workload::Clients5000 => "`oltp_read_write`, 5,000 clients",
        }
    }

    pub fn runs_on(self, engine: Engine) -> bool {
        match self {
            Workload::Vacuum | Workload::BitmapScan => engine == Engine::Postgresql,
            Workload::Commit | Workload::HotRow => true,
            _ => engine != Engine::Mysql || self.phase() != Phase::Tpc,
        }
    }

    pub fn belongs_to(self, suite: Suite) -> bool {
        let is_cached = matches!(self, Workload::WriteOnly | Workload::Commit | Workload::HotRow);
        self.suite() == suite || (suite == Suite::Cached && is_cached)
    }

    pub fn suite(self) -> Suite {
        match self {
            Workload::Clients50 | Workload::Clients500 | Workload::Clients5000 => Suite::Connections,
            Workload::PointSelect => Suite::Cached,
            Workload::Tpcc => Suite::Reads,
            Workload::WriteOnly64 => Suite::Paper,
            _ if matches!(self.phase(), Phase::FixedRates | Phase::Tpc | Phase::Sustained) => Suite::Paper,
            _ => Suite::Reads,
        }
    }

    pub fn phase(self) -> Phase {
        match self {
            Workload::Vacuum | Workload::Scan => Phase::Cold,
            Workload::Lookup | Workload::LimitOne | Workload::IndexRange | Workload::BitmapScan => Phase::Reads,
            Workload::KeyList | Workload::PointSelect | Workload::ReadOnly => Phase::Reads,
            Workload::Lag100 | Workload::Lag300 => Phase::FixedRates,
            Workload::ReadWrite | Workload::WriteOnly | Workload::WriteOnly64 | Workload::Load => Phase::Writes,
            Workload::Clients50 | Workload::Clients500 | Workload::Clients5000 => Phase::Writes,
            Workload::Tpcb1 | Workload::Tpcb32 | Workload::ContendedTpcb | Workload::ProvisionalTpcb => Phase::Tpc,
            Workload::Commit | Workload::HotRow => Phase::Tpc,
            Workload::Tpcc | Workload::ContendedTpcc | Workload::ProvisionalTpcc => Phase::Tpc,
            Workload::SustainedWrites => Phase::Sustained,
        }
    }

    pub fn measure(self, system: &System, data: &DataSet, seconds: u32) -> Result<Figures> {
        let query = |condition: &str, options: &str| {
            let program = match system.engine {
                Engine::Postgresql => pgbench(system, data, condition, options)?,
                Engine::Mariadb | Engine::Mysql => sysbench(system, data, condition)?,
            };
            Run::of(program, 1, seconds).measure(system, &data.database)
        };
        let on_table = |mut command: Command, arguments: &[&str]| {
            command.args(arguments);
            command.args(["--rand-type=uniform", &format!("--table-size={}", data.rows_count)]);
            Program::Sysbench(command)
        };
        let oltp = |script| {
            let program = on_table(system.sysbench(&data.database), &[script]);
            Run::of(program, SYSBENCH_CLIENTS_COUNT, seconds).measure(system, &data.database)
        };
        let writes = |rate: u32, seconds| {
            let program = on_table(
                system.sysbench(&data.database),
                &["oltp_write_only", &format!("--rate={rate}")],
            );
            let mut run = Run::of(program, WRITING_CLIENTS_COUNT, seconds);
            run.probe = Some(Probe::open(system)?);
            run.measure(system, &data.database)
        };
        let many = |clients_count| {
            let (command, warm_up_seconds) = many_clients::client(system, &data.database, clients_count)?;
            let mut run = Run::of(on_table(command, &[]), clients_count, seconds);
            run.warm_up_seconds = warm_up_seconds;
            run.measure(system, &data.database)
        };
        let cached = |program, clients_count| Run::of(program, clients_count, seconds).measure(system, tpc::DATABASE);
        let tpcc = |replies| tpc::tpcc(system, replies).map(Program::Sysbench);
        match self {
            Workload::Vacuum => once(system, data, data::VACUUMED_ROWS_COUNT, |session| {
                session.sql("VACUUM sbtest1").map(drop)
            }),
            Workload::Scan => {
                let rows_count = SCANNED_ROWS_COUNT.min(data.rows_count);
                let scan = format!("SELECT max(pad) FROM sbtest1 WHERE id <= {rows_count}");
                once(system, data, rows_count / 1000, |session| session.sql(&scan).map(drop))
            }
            Workload::Tpcb1 => cached(tpc::tpcb(system, PGBENCH_SCALE, Replies::Durable)?, 1),
            Workload::Tpcb32 => cached(tpc::tpcb(system, PGBENCH_SCALE, Replies::Durable)?, 32),
            Workload::ContendedTpcb => cached(tpc::tpcb(system, 1, Replies::Durable)?, 16),
            Workload::ProvisionalTpcb => cached(tpc::tpcb(system, 1, Replies::Provisional)?, 16),
            Workload::Commit => cached(Program::Sysbench(tpc::hot_row(system)?), 1),
            Workload::HotRow => cached(Program::Sysbench(tpc::hot_row(system)?), 16),
            Workload::Tpcc => cached(tpcc(Replies::Durable)?, 8),
            Workload::ContendedTpcc => cached(tpcc(Replies::Durable)?, 32),
            Workload::ProvisionalTpcc => cached(tpcc(Replies::Provisional)?, 32),
            Workload::Lag100 => writes(100, seconds),
            Workload::Lag300 => writes(300, seconds),
            Workload::WriteOnly64 => writes(0, seconds),
            Workload::SustainedWrites => writes(0, SUSTAINED_FACTOR * seconds),
            Workload::Clients50 => many(50),
            Workload::Clients500 => many(500),
            Workload::Clients5000 => many(5000),
            Workload::Lookup => query("id = :key0", ""),
            Workload::LimitOne => query("k >= :key0 ORDER BY k LIMIT 1", ""),
            Workload::IndexRange => query("k >= :key0 ORDER BY k LIMIT 100", ""),
            Workload::BitmapScan => query("k BETWEEN :key0 AND :key0 + 99", "-c enable_indexscan=off"),
            Workload::KeyList => {
                let keys = Vec::from_iter((0..20).map(|number| format!(":key{number}")));
                query(&format!("id IN ({})", keys.join(", ")), "")
            }
            Workload::PointSelect => oltp("oltp_point_select"),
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

/// A client that runs continuously.
struct Run {
    program: Program,
    clients_count: u32,
    warm_up_seconds: u32,
    seconds: u32,
    probe: Option<Probe>,
}

impl Run {
    fn of(program: Program, clients_count: u32, seconds: u32) -> Run {
        Run {
            program,
            clients_count,
            warm_up_seconds: WARM_UP_SECONDS,
            seconds,
            probe: None,
        }
    }

    fn measure(self, system: &System, database: &str) -> Result<Figures> {
        let mut client = Client::start(self.program, self.clients_count, &[self.warm_up_seconds, self.seconds])?;
        client.next_interval()?;
        let measure = || {
            let before = Counters::read(system, database)?;
            let interval = client.next_interval()?;
            let after = Counters::read(system, database)?;
            drop(client);
            ensure!(0.0 < interval.rate, "no transaction has ended");
            let mut figures = after.since(&before, interval.rate * (after.read_at - before.read_at).as_secs_f64());
            figures.add(Figure::Rate, interval.rate);
            figures.add(Figure::P99, interval.p99_ms()?);
            Ok(figures)
        };
        match self.probe {
            Some(probe) => probe.during(measure),
            None => measure(),
        }
    }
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
