//! Readers stay equal to the writer, whatever fails and whatever an account tries.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use harness::exposition::scrape;
use harness::{Cluster, SOON};
use mariadb_tests::readers::{
    check_read_only_on_writer, check_unlogged_statements, endpoint, instances, renewals, wait_until_equal,
};
use mariadb_tests::{Address, Connection};

use crate::{error_of, replace_writer, sql, up};

const SHOP: &str = "CREATE DATABASE shop; USE shop; CREATE TABLE t (n INT PRIMARY KEY) AS SELECT 1 AS n;
    CREATE TABLE myisam (n INT) ENGINE = MyISAM; CREATE PROCEDURE wipe() DROP TABLE t";
const ON_READER: [&str; 13] = [
    "DELETE FROM t",
    "DROP DATABASE shop",
    "CALL wipe()",
    "CREATE USER intruder",
    "SET PASSWORD = 'other'",
    "STOP REPLICA",
    "RESET REPLICA ALL",
    "CHANGE REPLICATION SOURCE TO SOURCE_HOST = '127.0.0.1' FOR CHANNEL 'other'",
    "BINLOG ''",
    "SET GLOBAL super_read_only = OFF",
    "SET GLOBAL replica_exec_mode = IDEMPOTENT",
    "SET gtid_next = ANONYMOUS",
    "TABLE myisam",
];
const ON_WRITER: [&str; 3] = [
    "SET binlog_format = STATEMENT",
    "SET GLOBAL binlog_row_image = MINIMAL",
    "SET binlog_transaction_compression = ON",
];
const HISTOGRAMS: &str = "SELECT COUNT(*) FROM information_schema.column_statistics";
const ROWS: &str = "SELECT COUNT(*), SUM(n) FROM shop.t";

#[test]
fn a_reader_follows_through_kills_and_a_backtrack_and_no_account_makes_it_differ() -> Result<()> {
    let Some(cluster) = up("y-readers", &[("innodb_buffer_pool_size", "16M")])? else {
        return Ok(());
    };
    let url = cluster.url();
    assert_eq!(sql(url, &format!("{SHOP}; SELECT @@log_bin"))?, "0");
    cluster.borealis(&["reader", "add"])?;
    let (reader, status) = (instances(&cluster)?.remove(0), cluster.status()?);
    for (server, attempts) in [(&reader, &ON_READER[..]), (&Address::of(url)?, &ON_WRITER)] {
        let mut session = Connection::open(server)?;
        session.rows("USE shop")?;
        for attempt in attempts {
            assert_eq!(session.attempt(attempt)?, Err(1290), "{attempt}");
        }
    }
    assert_eq!(
        reader.sql("CREATE TEMPORARY TABLE shop.own AS SELECT @@innodb_read_only; TABLE shop.own")?,
        "1"
    );
    // The changed pages do not fit into the buffer pool.
    sql(url, "USE shop; INSERT myisam VALUES (1); FLUSH BINARY LOGS; CREATE TABLE wide (n INT PRIMARY KEY)
        WITH RECURSIVE s (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s WHERE n < 900) SELECT n, REPEAT(MD5(n), 900) AS body FROM s")?;
    wait_until_equal(&cluster, "CHECKSUM TABLE shop.wide")?;
    let reasons = renewals(&cluster, "reader-1")?;
    ensure!(reasons.iter().all(|why| why.contains("lags")), "{reasons:?}");
    a_commit_waits_for_storage_once(&cluster)?;
    // A read-only server skips this statement without an error.
    sql(
        url,
        "CREATE TABLE shop.skewed AS SELECT 1 AS n; ANALYZE TABLE shop.skewed UPDATE HISTOGRAM ON n",
    )?;
    wait_until_equal(&cluster, HISTOGRAMS)?;
    assert_eq!(sql(url, HISTOGRAMS)?, "1");
    check_unlogged_statements(&cluster, "shop")?;

    kills_under_load_leave_the_same_rows(&cluster)?;
    cluster.borealis(&[
        "backtrack",
        "--to",
        status["volume"]["durable_lsn"].as_str().context("an LSN")?,
    ])?;
    assert_eq!(endpoint(&cluster)?.sql(ROWS)?, "1\t1");
    sql(url, "INSERT shop.t VALUES (2)")?;
    wait_until_equal(&cluster, ROWS)?;
    cluster.wait_for("the reader endpoint", SOON, |_| {
        Ok(endpoint(&cluster)?.sql("SELECT @@read_only")? == "1")
    })?;
    ensure!(error_of(endpoint(&cluster)?.sql("TABLE shop.myisam")).contains("Readers have only InnoDB tables"));
    Ok(())
}

fn a_commit_waits_for_storage_once(cluster: &Cluster) -> Result<()> {
    const COMMITS_COUNT: u32 = 200;
    let writer = cluster.writer()?;
    let count =
        || anyhow::Ok(scrape(writer["metrics"].as_str().context("an address")?)?.total("volume_flush_bytes_count"));
    let (mut session, before) = (Connection::open(&Address::of(cluster.url())?)?, count()?);
    for number in 0..COMMITS_COUNT {
        session.rows(&format!("INSERT shop.t VALUES (10 + {number})"))?;
    }
    let per_commit = (count()? - before) / f64::from(COMMITS_COUNT);
    ensure!((1.0..1.5).contains(&per_commit), "a commit takes {per_commit} flushes");
    Ok(())
}

/// A reader starts amid commits. If it applied one twice or not at all, a table without a key would differ without an error.
fn kills_under_load_leave_the_same_rows(cluster: &Cluster) -> Result<()> {
    let (url, is_over) = (cluster.url(), AtomicBool::new(false));
    sql(url, "CREATE TABLE shop.a (n INT); CREATE TABLE shop.b (n INT)")?;
    let mut session = Connection::open(&endpoint(cluster)?)?;
    let mut order = |round: usize| {
        match round % 3 {
            0 => replace_writer(cluster, &["kill", "writer"])?,
            1 => drop(cluster.borealis(&["kill", "reader-1"])?),
            _ => replace_writer(cluster, &["failover"])?,
        }
        sql(url, &format!("ALTER TABLE shop.t ADD c{round} INT"))?;
        wait_until_equal(cluster, &format!("{ROWS} WHERE c{round} IS NULL"))?;
        assert_eq!(session.attempt("DELETE FROM shop.t")?, Err(1290));
        anyhow::Ok(())
    };
    std::thread::scope(|scope| {
        for statement in [
            "INSERT a VALUES (RAND() * 1e9)",
            "INSERT b VALUES (1), (2)",
            "RENAME TABLE a TO c, b TO a, c TO b; DO SLEEP(0.3)",
        ] {
            let is_over = &is_over;
            scope.spawn(move || {
                while !is_over.load(Ordering::Relaxed) {
                    // The kills make some of them fail.
                    drop(sql(url, &format!("USE shop; {statement}; DO SLEEP(0.01)")));
                }
            });
        }
        let outcome = (0..test_support::scaled(3, 30)).try_for_each(&mut order);
        is_over.store(true, Ordering::Relaxed);
        outcome
    })?;
    cluster.borealis(&["stop", "reader-1"])?;
    assert_eq!(session.rows("SELECT @@read_only")?, ["0"]);
    check_read_only_on_writer(cluster, "shop.t")?;
    cluster.borealis(&["start", "reader-1"])?;
    let began = Instant::now();
    while session.rows("SELECT @@read_only, SLEEP(0.05)")? != ["1\t0"] {
        ensure!(began.elapsed() < SOON, "the session does not return to the reader");
    }
    assert_eq!(sql(url, "SELECT 1 FROM shop.a, shop.b LIMIT 1")?, "1");
    wait_until_equal(cluster, "CHECKSUM TABLE shop.a, shop.b")
}
