//! The long forms of the tests of MariaDB.

use std::time::Duration;

use anyhow::{Result, ensure};
use clap::Parser;
use mariadb_tests::kills::{self, Outcome};
use mariadb_tests::regression::{SUITES, Suites};
use mariadb_tests::sysbench::Sysbench;
use mariadb_tests::{Address, Stock, checked, oracle, replace_writer, up};

#[derive(Parser)]
enum Trial {
    /// Every page that InnoDB writes against the volume's, with the smallest log and buffer pool.
    Oracle {
        /// Of sysbench, after the statements that make every kind of record.
        #[arg(long, default_value_t = 30)]
        seconds: u32,
    },
    /// MariaDB's own suites on a stock server and on a cluster; the tests that differ.
    Regression {
        /// Suites, or tests such as main.alter_table.
        #[arg(default_values = SUITES)]
        names: Vec<String>,
    },
    /// `kill -9` amid transactions and DDL, of a cluster and of a stock server.
    Chaos {
        #[arg(long, default_value_t = 50)]
        kills: usize,
    },
    /// sysbench over tables that are a hundred times the buffer pool, then `kill -9`.
    Soak {
        #[arg(long, default_value_t = 600)]
        seconds: u32,
        /// Of each of four tables.
        #[arg(long, default_value_t = 2_200_000)]
        rows: u32,
    },
}

fn main() -> Result<()> {
    match Trial::parse() {
        Trial::Oracle { seconds } => {
            let cluster = up("oracle", &oracle::SETTINGS, &[])?;
            oracle::work(&cluster)?;
            Sysbench::load(&Address::of(cluster.url())?, 20_000)?.run("oltp_read_write", 8, seconds)?;
            print!("{}", oracle::table(&oracle::counts(&cluster)?));
        }
        Trial::Regression { names } => {
            let (suites, mut different_count) = (
                Suites::unpack(&std::env::temp_dir().join("borealis-mariadb-suites"))?,
                0,
            );
            for name in names {
                let outcome = suites.run(&name)?;
                let (all, compared, different) = (outcome.tests_count, outcome.compared_count, outcome.different);
                println!(
                    "=== {name}: {all} tests, {compared} pass on a stock server, {} want compressed rows, {} differ otherwise: {}",
                    outcome.compressed_count,
                    different.len(),
                    different.join(" ")
                );
                ensure!(
                    0 < compared,
                    "nothing of {name} passes on a stock server, so nothing was compared"
                );
                different_count += different.len();
            }
            println!("{different_count} tests differ; docs/internals/testing.md has the reasons that are known");
        }
        Trial::Chaos { kills } => {
            tell("a cluster", kills::run(&mut up("chaos", &[], &[])?, kills)?);
            tell(
                "a stock server",
                kills::run(&mut Stock::up("chaos-stock", &[])?, kills)?,
            );
        }
        Trial::Soak { seconds, rows } => {
            let cluster = up("soak", &["innodb_buffer_pool_size=24M"], &[])?;
            let address = Address::of(cluster.url())?;
            let rate = Sysbench::load(&address, rows)?.run("oltp_read_write", 8, seconds)?.rate;
            let before =
                address.sql("CHECKSUM TABLE sbtest.sbtest1, sbtest.sbtest2, sbtest.sbtest3, sbtest.sbtest4")?;
            // The check looks each row up, and gets the usual buffer pool for that.
            std::fs::write(cluster.directory().join("config/mariadb-environment.cnf"), "")?;
            replace_writer(&cluster, &["kill", "writer"])?;
            ensure!(checked(&address, "sbtest")? == before, "other checksums");
            println!("{rate:.0} transactions a second; the tables are sound, and the same after kill -9");
        }
    }
    Ok(())
}

fn tell(what: &str, outcome: Outcome) {
    let Outcome {
        commits,
        statements,
        orphans,
        ..
    } = &outcome;
    println!(
        "{what}: {commits} commits and {statements} statements of DDL, nothing lost; partitions left: {orphans:?}"
    );
    for hit in ["mariadbd", "its instance process", "everything"] {
        let mut pauses: Vec<Duration> = outcome
            .pauses
            .iter()
            .filter(|(of, _)| *of == hit)
            .map(|(_, pause)| *pause)
            .collect();
        pauses.sort();
        if let Some(most) = pauses.last() {
            println!(
                "  {} kills of {hit}: the next commit after {:.2?} (median), {most:.2?} at most",
                pauses.len(),
                pauses[pauses.len() / 2]
            );
        }
    }
}
