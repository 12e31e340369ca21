//! The tables and clients of TPC-B, of the hot row, and of the workload that is derived from TPC-C. They fit into memory.

use std::process::Command;

use anyhow::Result;

use super::Engine;
use super::data::create_database;
use super::system::System;
use crate::output::output_of;

pub const DATABASE: &str = "tpc";
pub const PGBENCH_SCALE: u32 = 10;
pub const WAREHOUSES_COUNT: u32 = 4;

pub fn tpcb(system: &System) -> Command {
    let mut command = system.pgbench(DATABASE);
    command.args(["-b", "tpcb-like"]);
    command
}

/// Every transaction updates the first branch. Stock PostgreSQL accepts the setting, and ignores it.
pub fn contended_tpcb(system: &System) -> Command {
    let mut command = tpcb(system);
    command
        .args(["-D", "scale=1"])
        .env("PGOPTIONS", "-c borealis.provisional_replies=on");
    command
}

/// Each transaction is one statement that increments the same counter.
pub fn hot_row(system: &System) -> Result<Command> {
    let script = "function thread_init() connection = sysbench.sql.driver():connect() end
                  function event() connection:query('UPDATE counter SET n = n + 1 WHERE id = 1') end";
    system.sysbench_script(DATABASE, script)
}

pub fn tpcc(system: &System) -> Result<Command> {
    let mut command = system.sysbench_script(DATABASE, include_str!("tpcc.lua"))?;
    command.arg(format!("--warehouses={WAREHOUSES_COUNT}"));
    Ok(command)
}

pub fn load(system: &System) -> Result<()> {
    create_database(system, DATABASE)?;
    let counter = "CREATE TABLE counter (id int PRIMARY KEY, n bigint); INSERT INTO counter VALUES (1, 0)";
    system.session(DATABASE)?.sql(counter)?;
    if system.engine == Engine::Postgresql {
        output_of(system.pgbench(DATABASE).arg("-iq").arg(format!("-s{PGBENCH_SCALE}")))?;
    }
    output_of(tpcc(system)?.arg("prepare")).map(drop)
}

pub fn prewarm(system: &System) -> Result<()> {
    let statement = match system.engine {
        Engine::Postgresql => "SELECT sum(pg_prewarm(oid)) FROM pg_class WHERE relnamespace = 'public'::regnamespace",
        Engine::Mariadb => "CHECKSUM TABLE customer, orders, new_order, order_line, item, stock",
    };
    system.session(DATABASE)?.sql(statement).map(drop)
}

/// Leaves no work for autovacuum in the next turn. Fails if a consistency condition of TPC-C is violated.
pub fn finish_turn(system: &System) -> Result<()> {
    if system.engine == Engine::Postgresql {
        system.session(DATABASE)?.sql("VACUUM ANALYZE")?;
    }
    output_of(tpcc(system)?.arg("check")).map(drop)
}
