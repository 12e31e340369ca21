//! Readers show what the writer has committed, out of the same volume.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;

use anyhow::{Result, ensure};
use harness::{Cluster, SOON, Session};
use units::Lsn;
use wire_format::feed::{FEED_VERSION, FeedRequest};
use wire_format::frame::encode_fed;

/// Whether one snapshot has the same sum in all four tables of `pgbench`.
const IS_BALANCED: &str = "SELECT count(DISTINCT coalesce(total, 0)) = 1 FROM (
    SELECT sum(abalance) total FROM pgbench_accounts UNION ALL SELECT sum(tbalance) FROM pgbench_tellers
    UNION ALL SELECT sum(bbalance) FROM pgbench_branches UNION ALL SELECT sum(delta) FROM pgbench_history) totals";

/// Steps that make, move, cut and drop files.
const CHANGES: [&str; 5] = [
    "CREATE TABLE t AS SELECT n, md5(n::text) word, point(n, n) place, ARRAY[n % 97] tags FROM generate_series(1, 9000) n;
     CREATE INDEX ON t (n); CREATE INDEX ON t USING hash (word); CREATE INDEX ON t USING gin (tags);
     CREATE INDEX ON t USING gist (place); CREATE INDEX ON t USING spgist (word); CREATE INDEX ON t USING brin (n); VACUUM t;",
    "DELETE FROM t WHERE 2000 < n OR n % 3 = 0; VACUUM t; INSERT INTO t SELECT -n, word, place, tags FROM t;",
    "ALTER TABLE t SET TABLESPACE elsewhere; CREATE DATABASE other; UPDATE t SET n = n + 1;",
    "SELECT pg_logical_emit_message(true, 'long', repeat('x', 3000000)); SELECT pg_switch_wal(); DROP DATABASE other; CHECKPOINT;",
    "TRUNCATE t; INSERT INTO t SELECT n, 'again', point(1, n), '{5}' FROM generate_series(1, 3000) n; VACUUM FULL pg_class;",
];

const QUESTIONS: &str = "SELECT count(*), sum(hashtext(t::text)) FROM t; SET LOCAL enable_seqscan = off;
    SELECT count(*) FROM t WHERE n < 5000; SELECT count(*) FROM t WHERE word = md5('7'); SELECT count(*) FROM t WHERE tags @> '{5}';
    SELECT count(*) FROM t WHERE place <@ box '(0,0),(900,900)'; SELECT count(*) FROM t WHERE word ^@ 'a';
    SELECT sum(hashtext(a::text)) FROM pgbench_accounts a; SELECT pg_tablespace_location(oid) FROM pg_tablespace ORDER BY oid";

pub fn with_readers(name: &str, settings: &[&str], arguments: &[&str]) -> Result<Cluster> {
    let mut cluster = Cluster::prepare(name, settings)?;
    cluster.start_with(&[&["--readers"], arguments].concat())?;
    Ok(cluster)
}

pub fn refused(cluster: &Cluster, arguments: &[&str], reason: &str) -> Result<()> {
    let said = cluster.refusal(arguments)?;
    ensure!(said.contains(reason), "{arguments:?}: {said}");
    Ok(())
}

#[test]
fn readers_with_few_buffers_show_balanced_books_and_the_writers_rows() -> Result<()> {
    let settings = ["shared_buffers=1MB", "max_standby_streaming_delay=-1", "jit=off"];
    let cluster = with_readers(
        "readers",
        &settings,
        &["1", "--group-size", "16MiB", "--stripe-size", "256KiB"],
    )?;
    cluster.pgbench(&["-i", "-q", "-s", "1"])?;
    cluster.caught_up("reader-1")?;
    let endpoint = cluster.endpoint("reader")?;
    std::thread::scope(|scope| {
        let writing = scope.spawn(|| cluster.pgbench(&["-n", "-c", "3", "-T", "6"]));
        cluster.borealis(&["reader", "add"])?;
        let selecting = scope.spawn(|| cluster.pgbench(&["-n", "-S", "-c", "2", "-t", "200", &endpoint]));
        loop {
            assert_eq!(Session::open(&endpoint)?.sql(IS_BALANCED)?, "t");
            if writing.is_finished() {
                selecting.join().expect("it does not panic")?;
                return writing.join().expect("it does not panic");
            }
        }
    })?;
    let location = cluster.directory().join("instances/instance-1/elsewhere");
    let location = location.display();
    cluster.script(&format!(
        "COPY (SELECT WHERE false) TO PROGRAM 'mkdir {location}'; CREATE TABLESPACE elsewhere LOCATION '{location}';
         CREATE EXTENSION amcheck;"
    ))?;
    let writer = Session::open(cluster.url())?;
    // The first reader has pages of each step when the next one comes, the second one has none.
    for change in CHANGES {
        cluster.script(change)?;
        assert_eq!(
            cluster.caught_up("reader-1")?.sql(QUESTIONS)?,
            writer.sql(QUESTIONS)?,
            "{change}"
        );
    }
    let second = cluster.caught_up("reader-2")?;
    assert_eq!(second.sql(QUESTIONS)?, writer.sql(QUESTIONS)?);
    assert_eq!(
        second.sql("SELECT 1000 < (borealis_counters()::json ->> 'records_skipped')::int")?,
        "t"
    );
    for reader in ["reader-1", "reader-2"] {
        cluster.client(
            "pg_amcheck",
            &[
                "--heapallindexed",
                "--schema=public",
                &cluster.endpoint(&format!("instances/{reader}"))?,
            ],
        )?;
        let log = cluster.log(reader)?;
        ensure!(!log.contains("reader.reopen"), "{log}");
    }
    Ok(())
}

#[test]
fn a_reader_opens_amid_subtransactions_locks_and_prepared_transactions() -> Result<()> {
    let cluster = Cluster::up_without_reader("amid", &["max_prepared_transactions=2"])?;
    cluster.script("CREATE TABLE t (n int); CREATE TABLE locked (); BEGIN; SAVEPOINT s; INSERT INTO t VALUES (0); PREPARE TRANSACTION 'p';")?;
    cluster.kill_writer()?;
    let (long, silent) = (Session::open(cluster.url())?, Session::open(cluster.url())?);
    long.sql(&format!(
        "BEGIN; LOCK locked; {}",
        "SAVEPOINT s; INSERT INTO t VALUES (1);".repeat(200)
    ))?;
    silent.sql("BEGIN; SELECT txid_current()")?;
    cluster.sql("INSERT INTO t VALUES (2)")?;

    cluster.borealis(&["reader", "add"])?;
    let early = cluster.caught_up("reader-1")?;
    ensure!(
        early
            .refusal("SET LOCAL lock_timeout = 10; TABLE locked")?
            .contains("lock timeout")
    );
    assert_eq!(early.sql("BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE t")?, "2");
    silent.sql("INSERT INTO t VALUES (3); COMMIT")?;
    long.sql("COMMIT")?;
    cluster.sql("COMMIT PREPARED 'p'")?;
    assert_eq!(
        cluster
            .caught_up("reader-1")?
            .sql("TABLE locked; SELECT count(*) FROM t")?,
        "203"
    );
    assert_eq!(early.sql("TABLE t")?, "2");
    Ok(())
}

#[test]
fn a_reader_outlasts_writers_and_storage_and_opens_anew_when_it_must() -> Result<()> {
    harness::expect_restart(harness::INSTANCES);
    const SUM: &str = "SELECT sum(n) FROM t";
    let cluster = with_readers("outlasts", &["shared_buffers=1MB"], &["1"])?;
    let start_writer_anew = || {
        ["stop", "start"]
            .iter()
            .try_for_each(|verb| cluster.borealis(&[verb, "writer"]).map(drop))
    };
    cluster.sql("CREATE TABLE t AS SELECT 1 n, repeat('x', 500) FROM generate_series(1, 5000)")?;
    let session = cluster.caught_up("reader-1")?;
    session.sql("SELECT pg_wal_replay_pause()")?;
    cluster.script("UPDATE t SET n = 2; VACUUM t;")?;
    start_writer_anew()?;
    cluster.sql("UPDATE t SET n = 3")?;
    assert_eq!(
        session.sql(SUM)?,
        "5000",
        "it reads as of its own position, under another writer"
    );
    for (verb, zone) in ["fail", "restore"]
        .iter()
        .flat_map(|verb| ["a", "b", "c"].map(|zone| (verb, zone)))
    {
        cluster.borealis(&["az", verb, zone])?;
    }
    session.sql("SELECT pg_wal_replay_resume()")?;
    cluster.caught_up("reader-1")?;
    assert_eq!(session.sql(SUM)?, "15000");

    cluster.sql("ALTER SYSTEM SET max_connections = 120")?;
    let file = cluster.directory().join("config/instance-1.json");
    std::fs::write(
        &file,
        std::fs::read_to_string(&file)?.replace("\"hold_lease_ms\": 30000", "\"hold_lease_ms\": 3000"),
    )?;
    start_writer_anew()?;
    assert_eq!(cluster.caught_up("reader-1")?.sql("SHOW max_connections")?, "120");

    cluster.borealis(&["pause", "reader-1"])?;
    let paused: Lsn = cluster.sql("SELECT pg_current_wal_insert_lsn()")?.parse()?;
    cluster.sql("UPDATE t SET n = 4")?;
    cluster.status_with("that the floor passes the reader", |status| {
        status["volume"]["floor_lsn"]
            .as_str()?
            .parse()
            .ok()
            .filter(|floor: &Lsn| paused < *floor)
    })?;
    cluster.borealis(&["start", "reader-1"])?;
    cluster.wait_for("the reader's new rows", SOON, |cluster| {
        Ok(cluster.caught_up("reader-1")?.sql(SUM)? == "20000")
    })?;
    Ok(())
}

#[test]
fn endpoints_spread_clients_and_mistakes_change_nothing() -> Result<()> {
    let mut cluster = with_readers("endpoints", &["shared_buffers=16MB"], &["2"])?;
    let leads_to = |cluster: &Cluster, endpoint: &str, instances: &[&str]| {
        let (url, wanted) = (
            cluster.endpoint(endpoint)?,
            instances.iter().map(|name| name.to_string()).collect(),
        );
        let name = |_| Session::open(&url)?.sql("SELECT aurora_db_instance_identifier()");
        cluster.wait_for(&format!("{endpoint} to lead to {instances:?}"), SOON, |_| {
            Ok((0..4).map(name).collect::<Result<BTreeSet<_>>>()? == wanted)
        })
    };
    cluster.borealis(&["endpoint", "add", "reports", "reader-2"])?;
    cluster.borealis(&["endpoint", "add", "web", "--except", "reader-2"])?;
    let endpoints = cluster.status()?["endpoints"].clone();
    cluster.borealis(&["down"])?;
    cluster.start()?;
    leads_to(&cluster, "reader", &["reader-1", "reader-2"])?;
    leads_to(&cluster, "custom/reports", &["reader-2"])?;
    leads_to(&cluster, "custom/web", &["instance-1", "reader-1"])?;

    let reader = cluster.caught_up("reader-1")?;
    ensure!(reader.refusal("CREATE TABLE t ()")?.contains("read-only"));
    ensure!(
        reader
            .refusal("ALTER SYSTEM SET work_mem = '5MB'")?
            .contains("on a reader")
    );
    ensure!(reader.refusal("SELECT pg_promote()")?.contains("borealis failover"));
    let hello = |version, hold| {
        encode_fed(&FeedRequest::Hello {
            version,
            name: "x".to_owned(),
            hold,
        })
        .to_vec()
    };
    for (greeting, reason) in [
        (hello(FEED_VERSION + 1, None), "version"),
        (hello(FEED_VERSION, Some(Lsn::MAX)), "beyond"),
        (hello(FEED_VERSION, None)[..14].to_vec(), "end of file"),
        (
            encode_fed(&FeedRequest::Wake(units::GroupId::LEAD)).to_vec(),
            "greeting",
        ),
        (vec![0x7F; 12], "length"),
    ] {
        let (mut feed, mut said) = (
            UnixStream::connect(cluster.directory().join("run/instance-1.feed"))?,
            Vec::new(),
        );
        feed.write_all(&greeting)?;
        feed.shutdown(std::net::Shutdown::Write)?;
        feed.read_to_end(&mut said)?;
        ensure!(String::from_utf8_lossy(&said).contains(reason), "{reason}: {said:?}");
    }
    cluster.borealis(&["stop", "reader-1"])?;
    refused(&cluster, &["failover", "--to", "reader-1"], "stopped")?;
    refused(&cluster, &["reader", "add", "--tier", "16"], "15")?;
    refused(&cluster, &["reader", "remove", "instance-1"], "not a reader")?;
    refused(&cluster, &["endpoint", "add", "more", "reader-9"], "no instance")?;
    refused(&cluster, &["endpoint", "add", "reader", "reader-1"], "already")?;
    assert_eq!(cluster.status()?["endpoints"], endpoints);

    cluster.borealis(&["reader", "remove", "reader-2"])?;
    ensure!(!cluster.directory().join("instances/reader-2").exists());
    leads_to(&cluster, "reader", &["instance-1"])?;
    let web = cluster.endpoint("custom/web")?;
    cluster.borealis(&["endpoint", "remove", "web"])?;
    cluster.wait_for("its port to close", SOON, |_| Ok(Session::open(&web).is_err()))?;
    cluster.kill_writer()?;
    cluster.available("instance-1", "writer").map(drop)
}

#[test]
fn a_new_reader_logs_in_to_its_databases_before_any_client_does() -> Result<()> {
    let cluster = Cluster::up_without_reader("first-logins", &[])?;
    cluster.sql("CREATE DATABASE shop")?;
    let shop = cluster.sql("SELECT oid FROM pg_database WHERE datname = 'shop'")?;
    cluster.borealis(&["reader", "add"])?;
    let file = format!("instances/reader-1/data/base/{shop}/pg_internal.init");
    cluster.wait_for(&file, SOON, |cluster| Ok(cluster.directory().join(&file).exists()))?;
    cluster.sql("DROP DATABASE shop")?;
    assert_eq!(
        cluster.caught_up("reader-1")?.sql("SELECT count(*) FROM pg_database")?,
        "3"
    );
    Ok(())
}

#[test]
fn a_reader_that_has_only_the_visibility_map_keeps_it_right() -> Result<()> {
    const MAP: &str = "SELECT * FROM pg_visibility_map('t') WHERE NOT all_frozen";
    let cluster = Cluster::up_without_reader("visibility", &["autovacuum=off"])?;
    cluster.script(
        "CREATE EXTENSION pg_visibility; CREATE TABLE t AS SELECT n, repeat('x', 900) word FROM generate_series(1, 400) n;
         DELETE FROM t WHERE n IN (10, 20, 30, 40); VACUUM FREEZE t;",
    )?;
    cluster.borealis(&["reader", "add"])?;
    let mut before = cluster.caught_up("reader-1")?.sql(MAP)?;
    for change in [
        "UPDATE t SET n = 0 WHERE n = 11",
        "UPDATE t SET n = 0 WHERE n = 100",
        "INSERT INTO t VALUES (0, repeat('x', 900))",
        "COPY t FROM PROGRAM 'printf 0,%0900d 0' CSV",
        "DELETE FROM t WHERE n = 200",
        "SELECT FROM t WHERE n = 300 FOR SHARE",
    ] {
        cluster.sql(change)?;
        let now = cluster.caught_up("reader-1")?.sql(MAP)?;
        assert_eq!(now, cluster.sql(MAP)?, "{change}");
        assert_ne!(std::mem::replace(&mut before, now), before, "{change}");
    }
    Ok(())
}
