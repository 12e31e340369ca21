//! The tables and clients of TPC-B, of the hot row, and of the workload that is derived from TPC-C. They fit into memory.

use std::process::Command;

use anyhow::Result;

use super::Engine;
use super::client::Program;
use super::data::create_database;
use super::figures::Topology;
use super::system::System;
use crate::output::output_of;

pub const DATABASE: &str = "tpc";
pub const PGBENCH_SCALE: u32 = 10;
pub const WAREHOUSES_COUNT: u32 = 4;

/// `pgbench` works only with PostgreSQL. This is its transaction, on the branches up to `BRANCHES`.
const TPCB: &str = r#"
local uniform = sysbench.rand.uniform
function thread_init()
  connection = sysbench.sql.driver():connect()
  connection:query(SETUP)
end
function event()
  local account, teller, branch = uniform(1, 100000 * BRANCHES), uniform(1, 10 * BRANCHES), uniform(1, BRANCHES)
  local delta = uniform(0, 10000) - 5000
  connection:query("BEGIN")
  connection:query(("UPDATE accounts SET balance = balance + %d WHERE id = %d"):format(delta, account))
  connection:query(("SELECT balance FROM accounts WHERE id = %d"):format(account))
  connection:query(("UPDATE tellers SET balance = balance + %d WHERE id = %d"):format(delta, teller))
  connection:query(("UPDATE branches SET balance = balance + %d WHERE id = %d"):format(delta, branch))
  connection:query(("INSERT INTO transfers VALUES (%d, %d, %d, %d, now())"):format(teller, branch, account, delta))
  connection:query("COMMIT")
end
"#;

/// Whether Borealis's clients opt in to provisional replies.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Replies {
    Durable,
    Provisional,
}

/// The statement that each client runs first.
fn setup(system: &System, replies: Replies) -> &'static str {
    match system.engine {
        _ if replies == Replies::Durable || system.topology != Topology::Borealis => "SELECT 1",
        Engine::Postgresql => "SET borealis.provisional_replies = on",
        Engine::Mariadb => "SET borealis_provisional_replies = ON",
        Engine::Mysql => unreachable!("MySQL runs only the hot row"),
    }
}

/// TPC-B on so many of the branches.
pub fn tpcb(system: &System, branches_count: u32, replies: Replies) -> Result<Program> {
    if system.engine == Engine::Mariadb {
        let script = format!(
            "local BRANCHES, SETUP = {branches_count}, '{}'{TPCB}",
            setup(system, replies)
        );
        return system.sysbench_script(DATABASE, &script).map(Program::Sysbench);
    }
    let mut command = system.pgbench(DATABASE);
    command.args(["-b", "tpcb-like", "-D", &format!("scale={branches_count}")]);
    if replies == Replies::Provisional {
        // Stock PostgreSQL accepts the setting, and ignores it.
        command.env("PGOPTIONS", "-c borealis.provisional_replies=on");
    }
    Ok(Program::Pgbench(command))
}

/// Each transaction is one statement that increments the same counter.
pub fn hot_row(system: &System) -> Result<Command> {
    let script = "function thread_init() connection = sysbench.sql.driver():connect() end
                  function event() connection:query('UPDATE counter SET n = n + 1 WHERE id = 1') end";
    system.sysbench_script(DATABASE, script)
}

pub fn tpcc(system: &System, replies: Replies) -> Result<Command> {
    let mut command = system.sysbench_script(DATABASE, include_str!("tpcc.lua"))?;
    command.arg(format!("--warehouses={WAREHOUSES_COUNT}"));
    command.arg(format!("--setup={}", setup(system, replies)));
    Ok(command)
}

pub fn load(system: &System) -> Result<()> {
    create_database(system, DATABASE)?;
    let counter = "CREATE TABLE counter (id int PRIMARY KEY, n bigint); INSERT INTO counter VALUES (1, 0)";
    system.session(DATABASE)?.sql(counter)?;
    if system.engine == Engine::Mysql {
        return Ok(());
    }
    if system.engine == Engine::Postgresql {
        output_of(system.pgbench(DATABASE).arg("-iq").arg(format!("-s{PGBENCH_SCALE}")))?;
    } else {
        let mut session = system.session(DATABASE)?;
        for (table, rows_count) in [("branches", 1), ("tellers", 10), ("accounts", 100_000)] {
            session.sql(&format!(
                "CREATE TABLE {table} (id int PRIMARY KEY, balance int, filler char(84))
                     SELECT seq id, 0 balance, '' filler FROM seq_1_to_{}",
                rows_count * PGBENCH_SCALE
            ))?;
        }
        session.sql("CREATE TABLE transfers (teller int, branch int, account int, delta int, made_at timestamp)")?;
    }
    output_of(tpcc(system, Replies::Durable)?.arg("prepare")).map(drop)
}

pub fn prewarm(system: &System) -> Result<()> {
    let statement = match system.engine {
        Engine::Postgresql => "SELECT sum(pg_prewarm(oid)) FROM pg_class WHERE relnamespace = 'public'::regnamespace",
        Engine::Mariadb => "CHECKSUM TABLE accounts, customer, orders, new_order, order_line, item, stock",
        Engine::Mysql => "TABLE counter",
    };
    system.session(DATABASE)?.sql(statement).map(drop)
}

/// Leaves no work for autovacuum in the next turn. Fails if a consistency condition of TPC-C is violated.
pub fn finish_turn(system: &System) -> Result<()> {
    match system.engine {
        Engine::Postgresql => drop(system.session(DATABASE)?.sql("VACUUM ANALYZE")?),
        Engine::Mariadb => {}
        Engine::Mysql => return Ok(()),
    }
    output_of(tpcc(system, Replies::Durable)?.arg("check")).map(drop)
}
