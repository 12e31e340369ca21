//! Readers stay equal to the writer, whatever fails and whatever an account tries.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::hosts::{self, PORT};
use harness::regions::Regions;
use harness::{Cluster, SOON};
use mariadb_tests::readers::{self, renewals, wait_until_equal};
use mariadb_tests::sysbench::Sysbench;
use mariadb_tests::{Address, SMALLEST_POOL, Session, replace_writer, sql, up};
use test_support::scaled;

use crate::error_of;

const CHECKSUMS: &str =
    "USE sbtest; CHECKSUM TABLE sbtest1, sbtest2, sbtest3, sbtest4, a, b, mysql.global_priv, mysql.db; SHOW TABLES";
/// If a reader applied one of these twice or not at all, it would differ without an error.
const DDL: [&str; 7] = [
    "INSERT INTO a VALUES (RAND() * 1e9)",
    "RENAME TABLE a TO c, b TO a, c TO b",
    "ALTER TABLE sbtest1 ADD COLUMN IF NOT EXISTS extra INT DEFAULT 7",
    "CREATE OR REPLACE TABLE copy AS SELECT id FROM sbtest2 LIMIT 10",
    "GRANT SELECT ON sbtest.* TO guest",
    "ALTER TABLE sbtest1 DROP COLUMN IF EXISTS extra",
    "REVOKE SELECT ON sbtest.* FROM guest",
];

fn load(cluster: &Cluster, rows_count: u32) -> Result<Sysbench> {
    let sysbench = Sysbench::load(&Address::of(cluster.url())?, rows_count)?;
    sql(
        cluster,
        "USE sbtest; CREATE TABLE a (n INT); CREATE TABLE b (n INT); CREATE USER guest",
    )?;
    Ok(sysbench)
}

/// Runs sysbench and DDL during the faults, which make some of their statements fail.
fn under_load(cluster: &Cluster, sysbench: &Sysbench, faults: impl FnOnce() -> Result<()>) -> Result<()> {
    let (writer, is_done) = (Address::of(cluster.url())?, AtomicBool::new(false));
    let goes_on = || {
        std::thread::sleep(Duration::from_millis(50));
        !is_done.load(Ordering::Relaxed)
    };
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while goes_on() {
                drop(sysbench.run_at("oltp_write_only", 2, 1, 40));
            }
        });
        scope.spawn(|| {
            for statement in DDL.iter().cycle().take_while(|_| goes_on()) {
                drop(writer.sql(&format!("USE sbtest; {statement}")));
            }
        });
        let outcome = faults();
        is_done.store(true, Ordering::Relaxed);
        outcome
    })?;
    wait_until_equal(cluster, CHECKSUMS)
}

/// Runs statements on the writer, and waits until the first reader is renewed for this reason.
fn renew(cluster: &Cluster, statements: &str, reason: &str) -> Result<()> {
    let before = renewals(cluster, "reader-1")?.len();
    sql(cluster, statements)?;
    cluster
        .wait_for(&format!("a renewal after {statements}"), SOON, |cluster| {
            Ok(renewals(cluster, "reader-1")?[before..]
                .iter()
                .any(|line| line.contains(reason)))
        })
        .map(drop)
}

/// Waits until every reader has applied a new commit.
fn wait_until_following(cluster: &Cluster) -> Result<()> {
    sql(
        cluster,
        "CREATE DATABASE IF NOT EXISTS probe; CREATE OR REPLACE TABLE probe.t AS SELECT UUID() AS u",
    )?;
    wait_until_equal(cluster, "SELECT * FROM probe.t")
}

#[test]
fn checksums_stay_equal_through_ddl_kills_failovers_renewals_and_a_backtrack() -> Result<()> {
    let cluster = up("m-readers", &[SMALLEST_POOL], &[])?;
    let sysbench = load(&cluster, scaled(2000, 10_000))?;
    assert_eq!(sql(&cluster, "SELECT @@log_bin")?, "0");
    for _ in 0..scaled(1, 2) {
        cluster.borealis(&["reader", "add"])?;
    }
    let (earlier, status) = (sql(&cluster, CHECKSUMS)?, cluster.status()?);
    // The changed pages do not fit into the buffer pool.
    sql(
        &cluster,
        "USE sbtest; CREATE TABLE wide AS SELECT seq, REPEAT(MD5(seq), 200) AS body FROM seq_1_to_1000",
    )?;
    wait_until_equal(&cluster, "CHECKSUM TABLE sbtest.wide")?;

    for _ in 0..scaled(1, 4) {
        under_load(&cluster, &sysbench, || {
            renew(&cluster, "ALTER TABLE sbtest.sbtest3 ENGINE = InnoDB", "")?;
            replace_writer(&cluster, &["kill", "writer"])
        })?;
        under_load(&cluster, &sysbench, || {
            cluster.borealis(&["kill", "reader-1"])?;
            wait_until_following(&cluster)?;
            replace_writer(&cluster, &["failover"])
        })?;
    }
    assert!(
        cluster.borealis(&["reader", "list"])?.contains("reader-1"),
        "no reader was promoted"
    );

    cluster.borealis(&[
        "backtrack",
        "--to",
        status["volume"]["durable_lsn"].as_str().context("an LSN")?,
    ])?;
    assert_eq!(readers::endpoint(&cluster)?.sql(CHECKSUMS)?, earlier);
    sql(&cluster, "UPDATE sbtest.sbtest1 SET k = 0 WHERE id < 100")?;
    wait_until_equal(&cluster, CHECKSUMS)
}

#[test]
fn no_account_makes_a_reader_differ() -> Result<()> {
    let mut cluster = up("m-diverge", &[SMALLEST_POOL], &[])?;
    sql(&cluster, "CREATE DATABASE shop; USE shop; CREATE TABLE t (n INT PRIMARY KEY) AS SELECT 1 AS n; CREATE SEQUENCE s NOCACHE;
         CREATE TABLE memory (n INT) ENGINE = MEMORY; CREATE TABLE myisam (n INT) ENGINE = MyISAM PARTITION BY HASH (n);
         CREATE FUNCTION next_number() RETURNS INT RETURN NEXTVAL(s); CREATE PROCEDURE wipe() DROP TABLE t;
         CREATE PROCEDURE unlogged() SET sql_log_bin = 0; CREATE ROLE mighty; GRANT ALL ON *.* TO mighty")?;
    cluster.borealis(&["reader", "add"])?;
    let (writer, reader) = (Address::of(cluster.url())?, readers::instances(&cluster)?.remove(0));
    let on_reader = [
        "DELETE FROM t",
        "DROP DATABASE shop",
        "CALL wipe()",
        "SELECT next_number()",
        "SET ROLE mighty; TRUNCATE t",
        "EXECUTE IMMEDIATE 'CREATE VIEW v AS SELECT 1'",
        "CREATE USER intruder",
        "SET PASSWORD = PASSWORD('other')",
        "STOP SLAVE",
        "RESET SLAVE ALL",
        "CHANGE MASTER 'other' TO MASTER_HOST = '127.0.0.1'",
        "BINLOG ''",
        "SET GLOBAL slave_exec_mode = IDEMPOTENT",
        "SET GLOBAL event_scheduler = ON",
        "SELECT COUNT(*) FROM memory",
        "SELECT * FROM myisam",
    ];
    let on_writer = [
        "SET sql_log_bin = 0",
        "CALL unlogged()",
        "SET STATEMENT binlog_format = STATEMENT FOR DELETE FROM t",
        "SET GLOBAL binlog_format = DEFAULT",
        "SET GLOBAL sync_binlog = 0",
    ];
    for (server, attempts) in [(&reader, &on_reader[..]), (&writer, &on_writer)] {
        for attempt in attempts {
            let outcome = format!("{:?}", server.sql(&format!("USE shop; {attempt}")));
            assert!(outcome.contains("ERROR 1290"), "{attempt}: {outcome}");
        }
    }
    assert!(error_of(reader.sql("SET GLOBAL read_only = 0")).contains("READ_ONLY ADMIN"));
    assert_eq!(
        reader.sql("USE shop; CREATE TEMPORARY TABLE own AS SELECT seq FROM seq_1_to_3; SELECT SUM(seq) FROM own")?,
        "6"
    );

    // The reader forgets superseded GTIDs after every 64 transactions, and stores none.
    writer.sql(&"INSERT INTO shop.t VALUES (9); DELETE FROM shop.t WHERE n = 9;".repeat(100))?;
    let gtid = writer.sql(&format!(
        "USE shop; SET sql_log_bin = 1, skip_replication = 1, server_id = {}; INSERT INTO memory VALUES (1); UPDATE memory SET n = 2;
         XA START 'x'; INSERT INTO t VALUES (2); XA END 'x'; XA PREPARE 'x'; XA COMMIT 'x'; FLUSH BINARY LOGS;
         BEGIN; INSERT INTO t VALUES (3); SAVEPOINT p; INSERT INTO myisam VALUES (NEXTVAL(s)); DELETE FROM t; ROLLBACK TO p; COMMIT;
         SELECT @@last_gtid",
        reader.sql("SELECT @@server_id")?
    ))?;
    let own_writes = format!("SELECT MASTER_GTID_WAIT('{gtid}'); SELECT SUM(n) FROM shop.t");
    cluster.wait_for("the reader", SOON, |_| Ok(reader.sql(&own_writes)? == "0\n6"))?;
    assert_eq!(reader.sql("SELECT COUNT(*) FROM mysql.gtid_slave_pos")?, "0");
    cluster.borealis(&["password", "rotate"])?;
    cluster.connect()?;
    wait_until_equal(&cluster, "CHECKSUM TABLE mysql.global_priv")?;
    cluster.wait_for("the previous password", SOON, |_| Ok(reader.sql("SELECT 1")? == "1"))?;
    assert!(renewals(&cluster, "reader-1")?.iter().all(|why| why.contains("lags")));

    sql(
        &cluster,
        "USE shop;\nDELIMITER //
         CREATE FUNCTION add_row() RETURNS INT BEGIN INSERT INTO t (n) VALUES (100 + NEXTVAL(s)); RETURN 1; END //
         CREATE PROCEDURE fail_to_copy() BEGIN
             DECLARE CONTINUE HANDLER FOR 1062 DO 0;
             CREATE TABLE copy (n INT PRIMARY KEY) AS SELECT add_row() AS n FROM seq_1_to_2;
         END //\nDELIMITER ;\nDO 0",
    )?;
    let detected = [
        ("ALTER TABLE t ADD u CHAR(36) DEFAULT UUID()", "another result"),
        ("CALL fail_to_copy()", "not in the binlog"),
        ("RESET MASTER", "was reset"),
        (
            "CREATE SERVER other FOREIGN DATA WRAPPER mysql OPTIONS (HOST '127.0.0.1')",
            "not in the binlog",
        ),
    ];
    for (statement, reason) in &detected[..scaled(1, detected.len())] {
        renew(&cluster, &format!("USE shop; {statement}"), reason)?;
        wait_until_following(&cluster)?;
        wait_until_equal(&cluster, "CHECKSUM TABLE shop.t, mysql.servers")?;
    }
    readers::check_unlogged_statements(&cluster, "shop")?;
    wait_until_following(&cluster)?;
    readers::instances(&cluster)?[0]
        .sql("SELECT id INTO @id FROM information_schema.processlist WHERE command = 'Slave_SQL'; KILL @id")?;
    wait_until_following(&cluster)
}

#[test]
fn a_session_that_moves_to_a_lagging_reader_does_not_go_back_in_time() -> Result<()> {
    const READ: &str = "SELECT n FROM shop.clock";
    let cluster = up("m-monotonic", &[SMALLEST_POOL], &[])?;
    sql(
        &cluster,
        "CREATE DATABASE shop; CREATE TABLE shop.clock (n INT PRIMARY KEY) AS SELECT 0 AS n",
    )?;
    cluster.borealis(&["reader", "add"])?;
    let mut session = Session::open(&readers::endpoint(&cluster)?)?;
    assert_eq!(session.sql("SET time_zone = '+03:00'; SELECT @@read_only")?, "1");
    cluster.borealis(&["reader", "add"])?;
    let mut blocker = Session::open(&readers::instances(&cluster)?[1])?;
    blocker.sql("LOCK TABLES shop.clock READ")?;
    sql(&cluster, "UPDATE shop.clock SET n = 1")?;
    cluster.wait_for("the first reader", SOON, |_| Ok(session.sql(READ)? == "1"))?;
    cluster.borealis(&["stop", "reader-1"])?;
    assert_eq!(session.sql(&format!("{READ}; SELECT @@time_zone"))?, "1\n+03:00");
    cluster.log_with("reader-2", "it lags by").map(drop)
}

#[test]
#[ignore = "takes minutes"]
fn fifteen_readers_follow_and_the_binlog_ends_with_the_last() -> Result<()> {
    let cluster = up("m-fifteen", &["innodb_buffer_pool_size=16M"], &["--readers", "15"])?;
    assert!(error_of(cluster.borealis(&["reader", "add"])).contains("cannot have more"));
    let sysbench = load(&cluster, 500)?;
    under_load(&cluster, &sysbench, || {
        replace_writer(&cluster, &["failover"])?;
        replace_writer(&cluster, &["failover", "--to", "reader-15"])
    })?;
    for name in (1..15)
        .map(|number| format!("reader-{number}"))
        .chain(["instance-2".to_owned()])
    {
        cluster.borealis(&["reader", "remove", &name])?;
    }
    cluster.borealis(&["restart"])?;
    assert_eq!(sql(&cluster, "SET sql_log_bin = 0; SELECT @@log_bin")?, "0");
    Ok(())
}

#[test]
#[ignore = "takes minutes"]
fn a_reader_on_another_host_outlives_the_writers_host() -> Result<()> {
    hosts::isolated(|network| {
        let [first, second, third] = network.three_hosts(&["--engine", "mariadb"])?;
        network.sql("CREATE DATABASE shop; CREATE TABLE shop.t AS SELECT 1 AS n")?;
        first.borealis(&["reader", "add", "--host", &second.name()?])?;
        let shows = |row: &str| {
            network.wait_for("the reader", || {
                Ok(third.sql_at(PORT + 1, "SELECT @@read_only, n FROM shop.t")? == row)
            })
        };
        shows("1|1")?;
        first.kill()?;
        network.wait_for("the next writer", || third.sql("UPDATE shop.t SET n = 2").map(|_| true))?;
        shows("1|2")?;
        ensure!(!second.log("reader-1")?.contains("reader.promote"));
        Ok(())
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_reader_in_a_secondary_region_follows_through_a_switchover() -> Result<()> {
    hosts::isolated(|network| {
        let (_links, [us, eu]) = Regions::start(network, &["--engine", "mariadb"], &[])?;
        us.sql("CREATE DATABASE shop; CREATE TABLE shop.t AS SELECT 1 AS n")?;
        eu.borealis(&["reader", "add"])?;
        let shows = |row: &str| {
            network.wait_for(
                "the reader",
                || Ok(eu.read("SELECT @@read_only, n FROM shop.t")? == row),
            )
        };
        shows("1|1")?;
        us.borealis(&["restart"])?;
        us.sql("UPDATE shop.t SET n = 2")?;
        shows("1|2")?;
        us.borealis(&["global", "switchover", "eu"])?;
        eu.sql("UPDATE shop.t SET n = 3")?;
        shows("1|3")
    })
}
