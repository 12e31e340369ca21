//! sysbench on the database `sbtest`.

use std::process::Command;

use anyhow::{Context, Result};

use crate::session::Address;
use crate::stock::run;

/// Each has some 230 bytes a row, with its index.
const TABLES: &str = "--tables=4";

/// Its tables on one server.
pub struct Sysbench {
    address: Address,
    rows_count: u32,
}

/// What a run has measured.
pub struct Measured {
    /// Transactions a second.
    pub rate: f64,
    /// Their mean latency.
    pub latency_ms: f64,
}

/// sysbench with the options that connect it to a server.
fn connected_to(address: &Address) -> Command {
    let Address { port, user, password } = address;
    let mut command = Command::new("sysbench");
    command.args(["--db-driver=mysql", "--mysql-host=127.0.0.1"]).args([
        format!("--mysql-port={port}"),
        format!("--mysql-user={user}"),
        format!("--mysql-password={password}"),
    ]);
    command
}

impl Sysbench {
    /// Makes and fills four tables of so many rows each.
    pub fn load(address: &Address, rows_count: u32) -> Result<Sysbench> {
        address.sql("DROP DATABASE IF EXISTS sbtest; CREATE DATABASE sbtest")?;
        let address = address.clone();
        let sysbench = Sysbench { address, rows_count };
        run(sysbench.command("oltp_common", 2).arg("prepare")).map(|_| sysbench)
    }

    /// The same tables at another writer.
    pub fn at_writer(&self, address: &Address) -> Sysbench {
        Sysbench {
            address: address.clone(),
            rows_count: self.rows_count,
        }
    }

    fn command(&self, script: &str, clients_count: u32) -> Command {
        let mut command = connected_to(&self.address);
        command.args([script, TABLES, "--rand-type=uniform"]).args([
            format!("--table-size={}", self.rows_count),
            format!("--threads={clients_count}"),
        ]);
        command
    }

    /// Runs one of its scripts. Any error but a deadlock ends it.
    pub fn run(&self, script: &str, clients_count: u32, seconds: u32) -> Result<Measured> {
        self.run_at(script, clients_count, seconds, 0)
    }

    /// The same at this many transactions a second. With 0 the rate is not limited.
    pub fn run_at(&self, script: &str, clients_count: u32, seconds: u32, rate: u32) -> Result<Measured> {
        let said = run(self.command(script, clients_count).args([
            &format!("--time={seconds}"),
            &format!("--rate={rate}"),
            "run",
        ]))?;
        let number = |start: &str, word: usize| {
            let line = said.lines().find_map(|line| line.trim().strip_prefix(start));
            let number = line.and_then(|line| line.split_whitespace().nth(word)?.trim_start_matches('(').parse().ok());
            number.with_context(|| format!("no {start} in: {said}"))
        };
        Ok(Measured {
            rate: number("transactions:", 1)?,
            latency_ms: number("avg:", 0)?,
        })
    }
}
