//! `kill -9` again and again, amid transactions and DDL without end.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use harness::{Cluster, random_below};

use crate::{Address, Ledger, Session, Stock, checked};

/// A table with a hundred rows is `one` or `other` at any moment, whatever these do to it.
const DDL: [&str; 16] = [
    "RENAME TABLE IF EXISTS one TO other",
    "RENAME TABLE IF EXISTS other TO one",
    "ALTER TABLE one ADD COLUMN IF NOT EXISTS added INT, ADD KEY IF NOT EXISTS (k), ALGORITHM = INPLACE",
    "ALTER TABLE one FORCE, ALGORITHM = COPY",
    "ALTER TABLE one DROP COLUMN added, DROP KEY k, FORCE, ALGORITHM = INPLACE",
    "CREATE OR REPLACE TRIGGER noted BEFORE UPDATE ON one FOR EACH ROW SET NEW.k = 1",
    "CREATE OR REPLACE TABLE passing (n INT PRIMARY KEY, body TEXT) AS SELECT n FROM one",
    "TRUNCATE passing",
    "DROP TABLE passing",
    "CREATE OR REPLACE VIEW seen AS SELECT 1",
    "CREATE OR REPLACE USER passing IDENTIFIED BY 'secret'",
    "CREATE DATABASE IF NOT EXISTS passing",
    "CREATE OR REPLACE TABLE passing.t (n INT) AS SELECT 1 AS n",
    "DROP DATABASE passing",
    "CREATE TABLE IF NOT EXISTS parted_# (n INT PRIMARY KEY) PARTITION BY HASH (n) PARTITIONS 2",
    "DROP TABLE parted_#",
];

/// What is killed.
pub trait Victim {
    /// Where clients connect.
    fn address(&self) -> Result<Address>;
    /// Kills it for the `round`th time, and says what was hit. What does not come back by itself is started.
    fn kill(&mut self, round: usize) -> Result<&'static str>;
}

impl Victim for Cluster {
    fn address(&self) -> Result<Address> {
        Address::of(self.url())
    }

    fn kill(&mut self, round: usize) -> Result<&'static str> {
        match round % 5 {
            0 | 2 => self.borealis(&["kill", "writer"]).map(|_| "mariadbd"),
            1 | 3 => self.borealis(&["kill", "instance-1"]).map(|_| "its instance process"),
            _ => self
                .kill_everything()
                .and_then(|()| self.start())
                .map(|()| "everything"),
        }
    }
}

impl Victim for Stock {
    fn address(&self) -> Result<Address> {
        Ok(Stock::address(self))
    }

    fn kill(&mut self, _: usize) -> Result<&'static str> {
        Stock::kill(self).and_then(|()| self.start()).map(|()| "mariadbd")
    }
}

/// What the kills have come to.
#[derive(Debug)]
pub struct Outcome {
    /// What was hit each time, and how long it took to the next commit.
    pub pauses: Vec<(&'static str, Duration)>,
    /// Transactions that were acknowledged.
    pub commits: usize,
    /// Statements of DDL that were.
    pub statements: u64,
    /// Partitions that InnoDB knows without a table. Stock MariaDB leaves such, too.
    pub orphans: Vec<String>,
}

/// Kills so many times, and insists that nothing acknowledged is lost and no table is half there.
pub fn run(victim: &mut impl Victim, rounds: usize) -> Result<Outcome> {
    let address = victim.address()?;
    address.sql("CREATE DATABASE ddl; USE ddl; CREATE TABLE one (n INT PRIMARY KEY, k INT) AS SELECT seq AS n FROM seq_1_to_100")?;
    let (ledger, is_over, statements) = (Ledger::start(&address)?, AtomicBool::new(false), AtomicU64::new(0));
    let pauses = std::thread::scope(|scope| {
        let defining = scope.spawn(|| define(&address, &is_over, &statements));
        let pauses = (0..rounds).map(|round| {
            ledger.next_commit()?;
            std::thread::sleep(Duration::from_millis(200) + random_below(Duration::from_millis(600)));
            // Accounts are rows of Aria.
            address.sql(&format!("CREATE USER before_kill_{round}"))?;
            let began = Instant::now();
            let hit = victim.kill(round)?;
            ledger.next_commit().map(|_| (hit, began.elapsed()))
        });
        let pauses: Result<Vec<_>> = pauses.collect();
        is_over.store(true, Ordering::SeqCst);
        defining
            .join()
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
            .and(pauses)
    })?;
    let accounts = address.sql("SELECT COUNT(*) FROM mysql.global_priv WHERE user LIKE 'before_kill_%'")?;
    ensure!(
        accounts == rounds.to_string(),
        "{accounts} of {rounds} accounts are left"
    );
    Ok(Outcome {
        pauses,
        commits: ledger.check()?,
        statements: statements.into_inner(),
        orphans: orphans(&address)?,
    })
}

/// Runs [`DDL`] from its start with each new server. No statement may fail but by the server's end.
fn define(address: &Address, is_over: &AtomicBool, statements: &AtomicU64) -> Result<()> {
    for round in (0..).take_while(|_| !is_over.load(Ordering::SeqCst)) {
        let converse = || -> Result<()> {
            let mut session = Session::open(address)?;
            session.sql("USE ddl")?;
            DDL.iter().try_for_each(|statement| {
                session.sql(&statement.replace('#', &round.to_string()))?;
                statements.fetch_add(1, Ordering::SeqCst);
                Ok(())
            })
        };
        if let Err(error) = converse() {
            // The client's own errors, of its connection, have numbers from 2000 on. A session that survives is told.
            let ends = ["ERROR 20", "the server has exited", "has ended with its server"];
            ensure!(ends.iter().any(|end| error.to_string().contains(end)), "{error}");
            std::thread::sleep(Duration::from_millis(20));
        }
    }
    Ok(())
}

/// Insists that the server and InnoDB know the same tables, but for partitions, and that the one with rows has them all.
fn orphans(address: &Address) -> Result<Vec<String>> {
    let set =
        |query: &str| Ok::<_, anyhow::Error>(address.sql(query)?.lines().map(str::to_owned).collect::<BTreeSet<_>>());
    let defined = set(
        "SELECT CONCAT(table_schema, '/', table_name) FROM information_schema.tables \
                       WHERE table_schema IN ('ddl', 'passing') AND table_type != 'VIEW'",
    )?;
    let stored = set(
        "SELECT DISTINCT SUBSTRING_INDEX(name, '#P#', 1) FROM information_schema.innodb_sys_tables \
                      WHERE name LIKE 'ddl/%' OR name LIKE 'passing/%'",
    )?;
    let (orphans, others): (Vec<_>, Vec<_>) = (&defined ^ &stored)
        .into_iter()
        .partition(|name| name.contains("parted_"));
    ensure!(others.is_empty(), "half there: {others:?}; defined are {defined:?}");
    let kept: Vec<_> = ["one", "other"]
        .into_iter()
        .filter(|name| defined.contains(&format!("ddl/{name}")))
        .collect();
    let [kept] = kept[..] else {
        anyhow::bail!("one table has become {kept:?}")
    };
    ensure!(
        address.sql(&format!("SELECT COUNT(*) FROM ddl.{kept}"))? == "100",
        "rows are lost"
    );
    for parted in defined.iter().filter_map(|name| name.strip_prefix("ddl/parted_")) {
        address.sql(&format!("DROP TABLE ddl.parted_{parted}"))?;
    }
    checked(address, "ddl").map(|_| orphans)
}
