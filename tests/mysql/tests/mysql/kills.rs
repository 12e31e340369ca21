//! Kills of the server and of its instance process amid transactions and DDL.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::{scope, sleep};
use std::time::Duration;

use anyhow::{Result, ensure};
use chaos::random::Random;
use harness::{Cluster, SOON};
use mysql::Conn;
use mysql::prelude::Queryable;
use test_support::scaled;

use crate::{checked, connect, replace_writer, sql, up};

/// Nearly every page comes from the volume, and the log changes its file often.
const SMALL: [(&str, &str); 3] = [
    ("innodb_buffer_pool_size", "8M"),
    ("innodb_redo_log_capacity", "8M"),
    ("performance_schema", "OFF"),
];
const TABLES: &str = "CREATE DATABASE bank; USE bank;
    CREATE TABLE account (id INT PRIMARY KEY, balance BIGINT NOT NULL, note LONGTEXT, place POINT NOT NULL SRID 0, KEY (balance));
    INSERT account WITH RECURSIVE s (n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM s WHERE n < 999)
        SELECT n, 0, REPEAT(CONCAT(MD5(n), ' '), IF(n % 50, 9, 900)), POINT(n, n) FROM s;
    CREATE TABLE transfer (id BIGINT PRIMARY KEY AUTO_INCREMENT, source INT, target INT) PARTITION BY HASH (id) PARTITIONS 2;
    CREATE TABLE ticket (id BIGINT PRIMARY KEY AUTO_INCREMENT);
    CREATE TABLE still AS SELECT id, note FROM account";
/// None changes the rows of the first four tables. A kill may leave any of them undone, so that the next one fails.
const DDL: [&str; 20] = [
    "ALTER TABLE account ADD KEY by_note (note(40))",
    "ALTER TABLE still FORCE",
    "ALTER TABLE account ADD extra INT DEFAULT 7 AFTER id",
    "CREATE TABLE copy AS SELECT * FROM still LIMIT 300",
    "ALTER TABLE copy ADD FULLTEXT (note)",
    "ALTER TABLE account FORCE",
    "ALTER TABLE transfer ADD KEY by_source (source)",
    "ALTER TABLE account DROP extra",
    "RENAME TABLE copy TO renamed",
    "ALTER TABLE account ADD SPATIAL KEY by_place (place)",
    "ALTER TABLE still ROW_FORMAT = COMPACT",
    "ALTER TABLE account DROP KEY by_note",
    "TRUNCATE renamed",
    "ALTER TABLE transfer DROP KEY by_source",
    "ALTER TABLE transfer FORCE",
    "ALTER TABLE account DROP KEY by_place",
    "ALTER TABLE still ROW_FORMAT = REDUNDANT",
    "DROP TABLE IF EXISTS copy, renamed",
    "ALTER TABLE still ROW_FORMAT = DYNAMIC, ALGORITHM = COPY",
    "ALTER TABLE ticket FORCE",
];
/// A table or an index exists already, or does not; a deadlock; the server is shutting down.
/// A session that outlives its server also learns that its transaction was rolled back, or that its outcome is unknown.
const EXPECTED_ERRORS: [u16; 9] = [1050, 1053, 1060, 1061, 1091, 1146, 1180, 1213, 1927];

#[derive(Default)]
struct Load {
    has_ended: AtomicBool,
    /// What the server has acknowledged.
    transfers: Mutex<Vec<u64>>,
    tickets: Mutex<BTreeSet<u64>>,
    statements_count: AtomicUsize,
}

impl Load {
    /// Repeats a step, and connects again whenever it has failed in a way that a kill explains.
    fn repeat(&self, url: &str, mut step: impl FnMut(&mut Conn) -> Result<()>) -> Result<()> {
        while !self.has_ended.load(Ordering::Relaxed) {
            let ended = connect(&format!("{url}bank")).and_then(|mut connection| {
                while !self.has_ended.load(Ordering::Relaxed) {
                    step(&mut connection)?;
                }
                Ok(())
            });
            let Err(error) = ended else { break };
            match error.downcast_ref() {
                Some(mysql::Error::MySqlError(refusal)) if !EXPECTED_ERRORS.contains(&refusal.code) => {
                    return Err(error);
                }
                Some(_) => sleep(Duration::from_millis(20)),
                None => return Err(error),
            }
        }
        Ok(())
    }

    fn transfer(&self, connection: &mut Conn, random: &mut Random) -> Result<()> {
        let (source, target) = (random.below(500), 500 + random.below(500));
        connection.query_drop("BEGIN")?;
        connection.query_drop(format!(
            "UPDATE account SET balance = balance - 1, note = REVERSE(note) WHERE id = {source}"
        ))?;
        connection.query_drop(format!("UPDATE account SET balance = balance + 1 WHERE id = {target}"))?;
        connection.query_drop(format!("INSERT transfer (source, target) VALUES ({source}, {target})"))?;
        let id = connection.last_insert_id();
        connection.query_drop("COMMIT")?;
        self.transfers.lock().expect("no client panics").push(id);
        sleep(Duration::from_millis(5));
        Ok(())
    }

    /// The table stays empty, so only its counter says which values were used.
    fn draw_ticket(&self, connection: &mut Conn) -> Result<()> {
        connection.query_drop("INSERT ticket VALUES ()")?;
        let id = connection.last_insert_id();
        ensure!(
            self.tickets.lock().expect("no client panics").insert(id),
            "the auto-increment value {id} was repeated"
        );
        sleep(Duration::from_millis(5));
        Ok(connection.query_drop("DELETE FROM ticket")?)
    }

    fn alter(&self, connection: &mut Conn) -> Result<()> {
        let statement = DDL[self.statements_count.fetch_add(1, Ordering::Relaxed) % DDL.len()];
        Ok(connection.query_drop(statement)?)
    }

    fn progress(&self) -> [usize; 3] {
        [
            self.transfers.lock().expect("no client panics").len(),
            self.tickets.lock().expect("no client panics").len(),
            self.statements_count.load(Ordering::Relaxed) / 4,
        ]
    }

    fn kill_repeatedly(&self, cluster: &Cluster, random: &mut Random, count: u64) -> Result<()> {
        for _ in 0..count {
            let before = self.progress();
            let has_progressed = || {
                self.progress()
                    .into_iter()
                    .zip(before)
                    .all(|(now, before)| before < now)
            };
            cluster.wait_for("all clients to make progress", SOON, |_| {
                Ok(has_progressed() || self.has_ended.load(Ordering::Relaxed))
            })?;
            sleep(random.duration(Duration::ZERO..Duration::from_millis(300)));
            replace_writer(
                cluster,
                &["kill", if random.percent(25) { "instance-1" } else { "writer" }],
            )?;
        }
        Ok(())
    }

    /// Runs the clients during so many kills.
    fn run(&self, cluster: &Cluster, random: &mut Random, kills_count: u64) -> Result<()> {
        self.has_ended.store(false, Ordering::Relaxed);
        let (url, seed) = (cluster.url(), random.number());
        scope(|scope| {
            let client = |number| {
                let mut random = Random::of_part(seed, number);
                let ended = self.repeat(url, |connection| match number {
                    0 => self.alter(connection),
                    1 => self.draw_ticket(connection),
                    _ => self.transfer(connection, &mut random),
                });
                self.has_ended.store(true, Ordering::Relaxed);
                ended
            };
            let clients = [0, 1, 2, 3].map(|number| scope.spawn(move || client(number)));
            let killed = self.kill_repeatedly(cluster, random, kills_count);
            self.has_ended.store(true, Ordering::Relaxed);
            (clients
                .into_iter()
                .try_for_each(|client| client.join().expect("no client panics")))
            .and(killed)
        })
    }

    fn verify(&self, url: &str) -> Result<()> {
        let stored = BTreeSet::<u64>::from_iter(connect(url)?.query("SELECT id FROM bank.transfer")?);
        let acknowledged = self.transfers.lock().expect("no client panics");
        ensure!(
            acknowledged.len() == BTreeSet::from_iter(acknowledged.iter()).len(),
            "an ID was repeated"
        );
        ensure!(
            acknowledged.iter().all(|id| stored.contains(id)),
            "an acknowledged commit is lost"
        );
        let unexplained = "USE bank; SELECT COUNT(*) FROM account
            LEFT JOIN (SELECT source AS id, -COUNT(*) AS n FROM transfer GROUP BY 1 UNION ALL SELECT target, COUNT(*) FROM transfer GROUP BY 1) AS sums USING (id)
            JOIN still USING (id) WHERE balance = COALESCE(n, 0) AND account.note = IF(balance < 0 AND balance % 2, REVERSE(still.note), still.note)
            AND still.note = REPEAT(CONCAT(MD5(id), ' '), IF(id % 50, 9, 900))";
        ensure!(
            sql(url, unexplained)? == "1000",
            "an account does not follow from its transfers"
        );
        checked(url, "bank").map(drop)
    }
}

#[test]
fn kills_amid_transactions_and_ddl_lose_no_commit_and_repeat_no_counter() -> Result<()> {
    const KILLS_PER_CHECK: u64 = 5;
    let Some(cluster) = up("y-kills", &SMALL)? else {
        return Ok(());
    };
    sql(cluster.url(), TABLES)?;
    let (load, mut random) = (Load::default(), Random::new(test_support::seed()));
    for round in 1..=scaled(2, 100) {
        load.run(&cluster, &mut random, KILLS_PER_CHECK)?;
        load.verify(cluster.url())?;
        println!("round {round}: [transfers, tickets, DDL / 4] = {:?}", load.progress());
    }
    let before = checked(cluster.url(), "bank")?;
    replace_writer(&cluster, &["failover"])?;
    assert_eq!(checked(cluster.url(), "bank")?, before);
    Ok(())
}
