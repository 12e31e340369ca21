//! Random statements have the same outcome on a stock server and on a cluster, and leave the same data on all its instances.

mod generator;
mod repair;
mod templates;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use chaos::random::Random;
pub use generator::Dialect;
use harness::{Cluster, SOON};
pub use templates::HAZARDS;
use test_support::{is_long, scaled, seed};

use crate::connection::Connection;
use crate::session::Address;
use crate::stock::Stock;
use crate::{readers, writers};

/// Each round has a new database, so a run can report several differences.
const FAILURES_MAX: usize = 8;

/// A cluster with two instances, and the stock server that gives the right values.
pub struct Trial {
    /// Its cluster endpoint gets the statements.
    pub cluster: Cluster,
    stock: Address,
    dialect: Dialect,
    /// The stock server, unless the caller keeps it.
    _server: Option<Stock>,
    has_several_writers: bool,
}

impl Trial {
    /// The second instance is a writer or a reader.
    pub fn start(has_several_writers: bool) -> Result<Trial> {
        let (name, arguments) = if has_several_writers {
            ("m-same-w", ["--writers", "2"])
        } else {
            ("m-same-r", ["--readers", "1"])
        };
        let cluster = crate::up(
            name,
            &["innodb_buffer_pool_size=32M", "loose_borealis_writer_timeout_ms=6000"],
            &arguments,
        )?;
        let server = Stock::up(
            name,
            &[
                "character_set_server=utf8mb4",
                "innodb_flush_log_at_trx_commit=0",
                "debug_no_sync=1",
            ],
        )?;
        Ok(Trial {
            cluster,
            stock: server.address(),
            dialect: templates::DIALECT,
            _server: Some(server),
            has_several_writers,
        })
    }

    /// For a cluster of another server, which has a reader.
    pub fn with_reader(cluster: Cluster, stock: Address, dialect: Dialect) -> Trial {
        Trial {
            cluster,
            stock,
            dialect,
            _server: None,
            has_several_writers: false,
        }
    }

    /// Runs a round for each hazard. The gate takes only the first `short_count`, because each restarts the follower.
    pub fn run_rounds(&self, hazards: &[&str], short_count: usize) -> Result<()> {
        let (began, duration) = (Instant::now(), Duration::from_secs(scaled(0, 1800)));
        let (hazards_count, spacing) = if is_long() {
            (hazards.len(), scaled(1, 8))
        } else {
            (short_count, 1)
        };
        let (mut round, mut statements_count, mut failures_count) = (0, 0, 0);
        while failures_count < FAILURES_MAX && (round < hazards_count || began.elapsed() < duration) {
            let hazard = (round % spacing == 0).then(|| hazards[round / spacing % hazards.len()]);
            match self.run(&mut Random::of_part(seed(), round as u64), hazard) {
                Ok(count) => statements_count += count,
                Err(error) => {
                    println!("seed {}, round {round}: {error:?}", seed());
                    failures_count += 1;
                }
            }
            round += 1;
        }
        println!("{statements_count} statements in {round} rounds");
        ensure!(failures_count == 0, "{failures_count} rounds have failed");
        Ok(())
    }

    /// The instance that the cluster endpoint does not lead to.
    pub fn follower(&self) -> Result<Address> {
        Ok(match self.has_several_writers {
            true => writers::available(&self.cluster, 2)?.remove(1).address,
            false => readers::instances(&self.cluster)?.remove(0),
        })
    }

    /// Runs ordinary statements in a new database, with a hazard among them, and returns their number.
    ///
    /// A restart of the follower hides any difference, so the instances are also compared just before the hazard.
    fn run(&self, random: &mut Random, hazard: Option<&str>) -> Result<usize> {
        let addresses = [self.stock.clone(), Address::of(self.cluster.url())?];
        let connect = || anyhow::Ok([Connection::open(&addresses[0])?, Connection::open(&addresses[1])?]);
        let mut sessions = connect()?;
        let (mut history, restarts_count) = (Vec::new(), self.restarts_count()?);
        let repairs_count = self.events_count("rows-differed")?;
        let mut phase = |statements: Vec<String>| {
            let outcome = statements.into_iter().try_for_each(|statement| {
                if statement == generator::CONNECT {
                    sessions = connect()?;
                }
                let time = format!(
                    "SET timestamp = {}.{:06}",
                    1_700_000_000 + history.len(),
                    123_457 + history.len()
                );
                let [expected, seen] = sessions
                    .each_mut()
                    .map(|session| session.rows(&time).and(session.attempt(&statement)));
                history.push(format!("{statement}; -- {:?}", expected.as_ref().ok()));
                let (expected, seen) = (expected?, seen?);
                ensure!(expected == seen, "stock answers {expected:?}, and the writer {seen:?}");
                Ok(())
            });
            outcome
                .and_then(|()| self.compare(&addresses))
                .with_context(|| history.join("\n"))
        };
        let ordinary = generator::ordinary(&self.dialect, random);
        phase(ordinary.clone())?;
        ensure!(
            self.restarts_count()? == restarts_count,
            "ordinary statements have restarted the follower ({:?}):\n{}",
            readers::renewals(&self.cluster, "reader-1")
                .map(|mut all| all.pop())
                .ok(),
            ordinary.join(";\n")
        );
        hazard.map_or(Ok(()), |hazard| phase(generator::after(&self.dialect, hazard, random)))?;
        ensure!(
            self.events_count("rows-differed")? == repairs_count,
            "the comparison has repaired:\n{}",
            history.join("\n")
        );
        Ok(history.len())
    }

    /// How often the cluster's events mention a text.
    pub fn events_count(&self, text: &str) -> Result<usize> {
        Ok(self.cluster.borealis(&["events", "--json"])?.matches(text).count())
    }

    /// A reader on a busy machine may be renewed for its lag, and then again for the DDL amid which it has started.
    fn restarts_count(&self) -> Result<usize> {
        Ok(match self.has_several_writers {
            true => self.events_count("writer-left")?,
            false => readers::renewals(&self.cluster, "reader-1")?
                .iter()
                .filter(|why| !why.contains("lags") && !why.contains("reader's start"))
                .count(),
        })
    }

    fn compare(&self, [stock, writer]: &[Address; 2]) -> Result<()> {
        let mark = writer.sql(
            "CREATE DATABASE IF NOT EXISTS marks; CREATE TABLE IF NOT EXISTS marks.m (id INT PRIMARY KEY, u CHAR(36));
            REPLACE marks.m VALUES (1, UUID()); SELECT u FROM marks.m",
        )?;
        let mut of_follower = Vec::new();
        self.cluster.wait_for("the follower", 2 * SOON, |_| {
            let follower = self.follower()?;
            ensure!(follower.sql("SELECT u FROM marks.m")? == mark, "it is behind");
            of_follower = contents(&follower)?;
            Ok(true)
        })?;
        let [mut of_stock, mut of_writer] = [contents(stock)?, contents(writer)?];
        require_same("the follower", &of_follower, &of_writer)?;
        for lines in [&mut of_stock, &mut of_writer] {
            lines.retain(|line| !line.starts_with("random:"));
        }
        require_same("stock", &of_stock, &of_writer)
    }
}

fn require_same(name: &str, lines: &[String], of_writer: &[String]) -> Result<()> {
    let only = |own: &[String], other: &[String]| {
        Vec::from_iter(own.iter().filter(|line| !other.contains(line)).take(3).cloned())
    };
    ensure!(
        lines == of_writer,
        "{name} has {:?}, and the writer {:?}",
        only(lines, of_writer),
        only(of_writer, lines)
    );
    Ok(())
}

/// The definitions and the rows of the database `d`, and what its full-text and virtual indexes find.
fn contents(address: &Address) -> Result<Vec<String>> {
    let (mut session, mut lines) = (Connection::open(address)?, Vec::new());
    for row in session.rows("SHOW FULL TABLES FROM d WHERE table_type <> 'SEQUENCE'")? {
        let (table, kind) = row.split_once('\t').context("a name and a type")?;
        let definition = session.rows(&format!("SHOW CREATE TABLE d.{table}"))?.concat();
        let words = Vec::from_iter(
            definition
                .split(' ')
                .filter(|word| !word.starts_with("AUTO_INCREMENT=")),
        );
        let mut own = Vec::from_iter(words.join(" ").lines().map(str::to_owned));
        own.extend(session.rows(&match kind {
            "SYSTEM VERSIONED" => format!("SELECT *, row_start, row_end FROM d.{table} FOR SYSTEM_TIME ALL"),
            _ => format!("SELECT * FROM d.{table}"),
        })?);
        if definition.contains("KEY `w`") {
            own.extend(session.rows(&format!("SELECT id FROM d.{table} FORCE INDEX (w) WHERE w > ''"))?);
        }
        if definition.contains("FULLTEXT") {
            own.extend(session.rows(&format!(
                "SELECT id FROM d.{table} WHERE MATCH (x) AGAINST ('will who acme')"
            ))?);
        }
        lines.extend(own.iter().map(|line| format!("{table}: {line}")));
    }
    lines.sort();
    Ok(lines)
}
