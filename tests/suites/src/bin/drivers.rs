//! `make drivers`: tenants on the drivers that people use share few backends, through failovers and kills.
//!
//! Each driver has a program in `drivers/`, and each of its clients a tenant's `search_path`, role and time zone. A client says `ready`,
//! adds rows to its tenant's table by one statement that all share, and compares what it is told of itself. At the end of standard input
//! it says its number, how many rows were acknowledged, and how many got 40001. After any other error it says nothing.

use std::io::{BufRead, BufReader, Lines};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Parser;
use harness::Cluster;
use serde_json::json;

const PYTHON: &str = "/usr/bin/python3";
const JDBC: &str = "/usr/share/java/postgresql.jar";
const DRIVERS: [(&str, &[&str]); 6] = [
    ("psycopg", &[PYTHON, "tenants.py", "psycopg"]),
    ("asyncpg", &[PYTHON, "tenants.py", "asyncpg"]),
    ("SQLAlchemy", &[PYTHON, "tenants.py", "sqlalchemy"]),
    ("Django", &[PYTHON, "tenants.py", "django"]),
    ("node-postgres", &["node", "tenants.js"]),
    ("JDBC", &["java", "-cp", JDBC, "Tenants.java"]),
];
const TENANTS_COUNT: usize = 100;
/// Of each driver.
const CLIENTS_COUNT: usize = 84;
const BACKENDS_COUNT: usize = 16;
/// Before each order. A client asks once a second, and drivers prepare a statement at its fifth use.
const PAUSE: Duration = Duration::from_secs(3);

/// Tenants on six drivers share few backends, through failovers and kills.
#[derive(Parser)]
struct Arguments {
    /// Orderly failovers, and then as many kills.
    #[arg(long, default_value_t = 5)]
    count: usize,
}

/// The clients of one driver.
struct Program {
    name: &'static str,
    child: Child,
    said: Lines<BufReader<ChildStdout>>,
}

impl Program {
    /// Returns when all its clients are ready.
    fn start((name, words): (&'static str, &[&str]), url: &str, first: usize) -> Result<Program> {
        let mut child = Command::new(words[0])
            .args(&words[1..])
            .arg(url)
            .args([first, CLIENTS_COUNT, TENANTS_COUNT].map(|number| number.to_string()))
            .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/drivers"))
            .env(
                "NODE_PATH",
                concat!(env!("CARGO_MANIFEST_DIR"), "/../../target/drivers/node_modules"),
            )
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .with_context(|| format!("start {}", words[0]))?;
        let mut said = BufReader::new(child.stdout.take().context("its output")?).lines();
        for _ in 0..CLIENTS_COUNT {
            let line = said.next().transpose()?;
            ensure!(line.as_deref() == Some("ready"), "{name} says {line:?}");
        }
        Ok(Program { name, child, said })
    }

    /// Ends it, and compares what was acknowledged with the tables. Gives how often its clients got 40001.
    fn settle(mut self, cluster: &Cluster) -> Result<u64> {
        drop(self.child.stdin.take());
        let (name, lines) = (self.name, self.said.collect::<Result<Vec<_>, _>>()?);
        let is_whole = self.child.wait()?.success() && lines.len() == CLIENTS_COUNT;
        ensure!(is_whole, "{name}: {} clients came to the end", lines.len());
        let (session, mut sums) = (harness::Session::open(cluster.url())?, (0, 0));
        for line in lines {
            let numbers = line.split(' ').map(str::parse).collect::<Result<Vec<u64>, _>>()?;
            let [client, done, lost] = numbers[..].try_into().context("three numbers")?;
            let tenant = client % TENANTS_COUNT as u64;
            let rows = session.sql(&format!("SELECT count(*) FROM t{tenant}.said WHERE client = {client}"))?;
            ensure!(0 < done && rows == done.to_string(), "{name}: {rows} rows for {line}");
            sums = (sums.0 + done, sums.1 + lost);
        }
        println!("  {name}: {} rows, all there; 40001 for {}", sums.0, sums.1);
        Ok(sums.1)
    }
}

fn main() -> Result<()> {
    let count = Arguments::parse().count;
    let cluster = Cluster::up_without_reader("drivers", &[])?;
    cluster.borealis(&["reader", "add"])?;
    cluster.configure_proxy(json!({ "backends_max": BACKENDS_COUNT }))?;
    let tenant = |n| {
        format!(
            "CREATE ROLE t{n}; CREATE SCHEMA t{n} AUTHORIZATION t{n} CREATE TABLE own (n int) CREATE TABLE said (client int, tenant int);
             INSERT INTO t{n}.own VALUES ({n});"
        )
    };
    cluster.sql(&(0..TENANTS_COUNT).map(tenant).collect::<String>())?;
    println!("through {count} orderly failovers:");
    let lost = strike(&cluster, &["failover"], count, 0)?;
    ensure!(lost == 0, "an orderly failover has cost an error");
    println!("through {count} kills:");
    strike(&cluster, &["kill", "writer"], count, DRIVERS.len() * CLIENTS_COUNT).map(drop)
}

/// Gives the order so many times under the clients from number `first` on. Gives how often they got 40001.
fn strike(cluster: &Cluster, order: &[&str], count: usize, first: usize) -> Result<u64> {
    let start = |(at, driver)| Program::start(driver, cluster.url(), first + at * CLIENTS_COUNT);
    let programs = DRIVERS.into_iter().enumerate().map(start).collect::<Result<Vec<_>>>()?;
    for _ in 0..count {
        for reader in cluster.readers()? {
            cluster.available(&reader, "reader")?;
        }
        std::thread::sleep(PAUSE);
        let tied = cluster.borealis(&["clients", "--tied", "--json"])?;
        ensure!(tied.trim() == "[]", "clients are tied: {tied}");
        cluster.replace_writer(order)?;
    }
    std::thread::sleep(PAUSE);
    programs.into_iter().map(|program| program.settle(cluster)).sum()
}
