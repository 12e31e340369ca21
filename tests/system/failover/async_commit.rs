//! Asynchronous commits stay within their loss window, a crash loses only the latest ones, and a planned operation loses none.

use anyhow::{Context, Result, ensure};
use harness::exposition::scrape;
use harness::wire::{Wire, query};
use harness::{Cluster, SOON, Session};

use crate::backup::backups::Shelf;

const WIDE_WINDOW: &str = "borealis.async_commit_window=60s";
const INSERT: &str = "INSERT INTO t DEFAULT VALUES";
const INSERTED: &str = "C INSERT 0 1, Z I";
const COUNT: &str = "SELECT count(*) FROM t";
const IN_STORAGE: &str =
    "SET borealis.parallel_query_min_table_size = 0; SET borealis.parallel_query_location = storage";

fn with_table(name: &str, settings: &[&str]) -> Result<Cluster> {
    let cluster = Cluster::up(name, settings)?;
    cluster.sql("CREATE TABLE t (n serial PRIMARY KEY) WITH (autovacuum_enabled = off)")?;
    Ok(cluster)
}

fn asynchronous(url: &str) -> Result<Wire> {
    let mut wire = Wire::open(url)?;
    assert_eq!(wire.sql("SET synchronous_commit = off")?, "C SET, Z I");
    Ok(wire)
}

/// Commits 100 rows one by one. The WAL of the last ones is usually not flushed when this returns.
fn burst(wire: &mut Wire) -> Result<()> {
    let answer = wire.sql(&format!(
        "DO 'BEGIN FOR i IN 1..100 LOOP {INSERT}; COMMIT; END LOOP; END'"
    ))?;
    ensure!(answer == "C DO, Z I", "{answer}");
    Ok(())
}

fn wait_for_window(cluster: &Cluster, window_ms: u64) -> Result<()> {
    cluster.status_with("the loss window", |status| {
        (status["volume"]["async_commit_window_ms"] == window_ms).then_some(())
    })
}

fn wait_for_metrics(cluster: &Cluster, expected: [f64; 2]) -> Result<()> {
    let writer = cluster.writer()?;
    let address = writer["metrics"].as_str().context("the writer has no metrics")?;
    let has_counted = |_: &Cluster| {
        let metrics = scrape(address)?;
        let counts =
            ["instance_async_commits_total", "instance_async_commit_waits_total"].map(|name| metrics.total(name));
        ensure!(counts == expected, "{counts:?}");
        Ok(true)
    };
    cluster.wait_for("the counts of commits", SOON, has_counted).map(drop)
}

/// Sends statements with `synchronous_commit = off`, and returns once they wait for the quorum.
fn waiting(cluster: &Cluster, statements: &str) -> Result<Wire> {
    let mut wire = asynchronous(cluster.url())?;
    wire.send(&query(statements))?;
    let event = format!("SELECT wait_event FROM pg_stat_activity WHERE query = $${statements}$$");
    cluster.wait_for(statements, SOON, |cluster| Ok(cluster.sql(&event)? == "SyncRep"))?;
    Ok(wire)
}

#[test]
fn without_a_quorum_only_commits_within_the_window_are_acknowledged() -> Result<()> {
    let cluster = with_table("async-window", &["max_prepared_transactions=2"])?;
    let mut client = asynchronous(cluster.url())?;
    assert_eq!(client.sql("SET borealis.async_commit_window = 1000")?, "E 55P02, Z I");
    assert_eq!(client.sql(INSERT)?, INSERTED);
    wait_for_window(&cluster, 0)?;
    cluster.refusal(&["parameter", "set", "borealis.async_commit_window=61s"])?;
    cluster.borealis(&["parameter", "set", WIDE_WINDOW])?;
    wait_for_window(&cluster, 60_000)?;
    ensure!(cluster.borealis(&["status"])?.contains("durability: relaxed"));
    cluster.script(&format!(
        "CREATE TABLE old (); BEGIN; {INSERT}; PREPARE TRANSACTION 'early';"
    ))?;
    let set_window = |window_ms: u64| {
        cluster.script(&format!(
            "ALTER SYSTEM SET borealis.async_commit_window = {window_ms}; SELECT pg_reload_conf();"
        ))?;
        let is_set =
            format!("SELECT setting = '{window_ms}' FROM pg_settings WHERE name = 'borealis.async_commit_window'");
        cluster.wait_for("the reload", SOON, |cluster| Ok(cluster.sql(&is_set)? == "t"))
    };
    let order_nodes =
        |order: &str| (1..=3).try_for_each(|n| cluster.borealis(&[order, &format!("storage-{n}")]).map(drop));

    order_nodes("pause")?;
    assert_eq!(client.sql(INSERT)?, INSERTED);
    set_window(1)?;
    let mut waiters = vec![waiting(&cluster, &format!("{INSERT} -- too late"))?];
    set_window(60_000)?;
    assert_eq!(client.sql(INSERT)?, INSERTED);
    for statements in [
        "SET synchronous_commit = local; DELETE FROM t",
        "DROP TABLE old",
        "CREATE ROLE app",
        &format!("BEGIN; {INSERT}; PREPARE TRANSACTION 'late'"),
        "COMMIT PREPARED 'early'",
        "SELECT pg_logical_emit_message(true, 'too large', repeat('x', 16 << 20))",
    ] {
        waiters.push(waiting(&cluster, statements)?);
    }
    assert_eq!(cluster.sql(COUNT)?, "3", "a commit that waits is invisible");

    order_nodes("start")?;
    for mut waiter in waiters {
        let answer = waiter.answer()?;
        ensure!(
            answer.ends_with("Z I") && !answer.split(", ").any(|one| one.starts_with("E ")),
            "{answer}"
        );
    }
    wait_for_metrics(&cluster, [2.0, 2.0])
}

/// The table has these rows by an index scan, by PostgreSQL's own scan, and by parallel query in both locations.
fn check_rows(session: &Session, count_and_sum: &str) -> Result<()> {
    for settings in [
        "SET enable_seqscan = off; SET enable_bitmapscan = off; SET aurora_parallel_query = off",
        "RESET enable_seqscan; SET enable_indexscan = off",
        &format!("RESET aurora_parallel_query; {IN_STORAGE}"),
        "SET borealis.parallel_query_location = local",
    ] {
        let found = session.sql(&format!("{settings}; SELECT count(*), sum(n) FROM t WHERE 0 < n"))?;
        ensure!(found == count_and_sum, "{settings}: {found} instead of {count_and_sum}");
    }
    Ok(())
}

#[test]
fn a_crash_loses_only_the_latest_commits_and_closes_their_sessions() -> Result<()> {
    let cluster = with_table("async-crash", &[WIDE_WINDOW])?;
    let (mut kept, mut lost) = (asynchronous(cluster.url())?, asynchronous(cluster.url())?);
    burst(&mut kept)?;
    // This synchronous commit makes the earlier ones durable.
    cluster.script("DELETE FROM t WHERE n = 100; VACUUM t; CREATE TABLE other (n int); CHECKPOINT;")?;
    let reader = cluster.caught_up("reader-1")?;

    let held = cluster.hold_wal()?;
    assert_eq!(lost.sql("DELETE FROM t WHERE n < 100")?, "C DELETE 99, Z I");
    burst(&mut lost)?;
    check_rows(&Session::open(cluster.url())?, "100|15050")?;
    check_rows(&reader, "99|4950")?;
    // The page cache gets hint bits, dead index entries and a visibility map that depend on those commits.
    cluster.script("VACUUM (INDEX_CLEANUP off, TRUNCATE off) t; CHECKPOINT;")?;
    cluster.kill_writer()?;
    drop(held);

    // Other transactions get the lost IDs, and the WAL passes the lost LSNs.
    cluster.sql(
        "DO 'BEGIN FOR i IN 1..110 LOOP INSERT INTO other SELECT generate_series(1, 20); COMMIT; END LOOP; END'",
    )?;
    check_rows(&Session::open(cluster.url())?, "99|4950")?;
    check_rows(&cluster.caught_up("instance-1")?, "99|4950")?;
    let answer = lost.sql(INSERT)?;
    ensure!(answer.starts_with("E 57P01") && answer.ends_with("closed"), "{answer}");
    assert_eq!(kept.sql(INSERT)?, INSERTED);
    Ok(())
}

#[test]
fn scans_readers_and_planned_operations_have_every_acknowledged_commit() -> Result<()> {
    let mut cluster = with_table("async-planned", &[WIDE_WINDOW, "wal_writer_delay=10s"])?;
    let (mut client, mut idle) = (asynchronous(cluster.url())?, asynchronous(cluster.url())?);
    let (writer, reader) = (Session::open(cluster.url())?, cluster.caught_up("reader-1")?);
    burst(&mut idle)?;
    assert_eq!(writer.sql(&format!("{IN_STORAGE}; {COUNT}"))?, "100");
    burst(&mut client)?;
    let lsn = writer.sql("SELECT pg_current_wal_lsn()")?;
    assert_eq!(
        reader.sql(&format!("SELECT borealis_wait_for_lsn('{lsn}', 100000); {COUNT}"))?,
        "t\n200"
    );
    for order in [&["failover"][..], &["restart", "writer"]] {
        burst(&mut client)?;
        cluster.replace_writer(order)?;
    }
    burst(&mut idle)?;
    let cloned = cluster.borealis(&["clone", "copy"])?;
    assert_eq!(cluster.sql_at(&cluster.printed_endpoint(&cloned)?, COUNT)?, "500");
    burst(&mut client)?;
    cluster.borealis(&["down"])?;
    cluster.start()?;
    assert_eq!(cluster.sql(COUNT)?, "600");
    Ok(())
}

#[test]
#[ignore = "waits for several timeouts"]
fn an_operation_that_would_lack_acknowledged_commits_is_refused() -> Result<()> {
    let shelf = Shelf::new("async-repository")?;
    let cluster = with_table("async-refused", &[WIDE_WINDOW])?;
    cluster.borealis(&["backup", "to", &shelf.url("main")])?;
    let mut client = asynchronous(cluster.url())?;
    burst(&mut client)?;
    cluster.caught_up("reader-1")?;
    let held = cluster.hold_wal()?;
    burst(&mut client)?;
    for order in [&["clone", "copy"][..], &["snapshot", "create", "kept"], &["failover"]] {
        let refusal = cluster.refusal(order)?;
        ensure!(refusal.contains("asynchronous commits"), "{order:?}: {refusal}");
    }
    let mut suspended = waiting(&cluster, INSERT)?;
    held.release()?;
    assert_eq!(suspended.answer()?, INSERTED);
    cluster.borealis(&["snapshot", "create", "kept"])?;
    let restored = cluster.borealis(&["restore", "restored", "--snapshot", "kept"])?;
    assert_eq!(cluster.sql_at(&cluster.printed_endpoint(&restored)?, COUNT)?, "201");
    Ok(())
}

#[test]
fn kills_under_load_leave_a_prefix_and_planned_failovers_leave_everything() -> Result<()> {
    let cluster = with_table(
        "async-load",
        &[WIDE_WINDOW, "shared_buffers=1MB", "borealis.cache_size=64MB"],
    )?;
    for round in 0..test_support::scaled(4, 20) {
        let is_planned = round % 2 == 0;
        cluster.sql("TRUNCATE t")?;
        cluster.caught_up(&cluster.readers()?[0])?;
        let (mut client, mut acknowledged, mut answer) = (asynchronous(cluster.url())?, 0_u64, INSERTED.to_owned());
        std::thread::scope(|scope| {
            let replacing =
                scope.spawn(|| cluster.replace_writer(if is_planned { &["failover"] } else { &["kill", "writer"] }));
            while !replacing.is_finished() && answer == INSERTED {
                answer = client.sql(&format!("INSERT INTO t VALUES ({acknowledged} + 1)"))?;
                acknowledged += u64::from(answer == INSERTED);
            }
            replacing.join().expect("the thread does not panic")
        })?;
        let count: u64 = cluster.sql(COUNT)?.parse()?;
        ensure!(
            acknowledged <= count || (!is_planned && answer.ends_with("closed")),
            "round {round}: {count} of {acknowledged} commits are left after {answer}"
        );
        cluster.sql(&format!("INSERT INTO t VALUES ({count} + 1)"))?;
        let prefix = format!("{}|{}", count + 1, (1..=count + 1).sum::<u64>());
        check_rows(&Session::open(cluster.url())?, &prefix)?;
        check_rows(&cluster.caught_up(&cluster.readers()?[0])?, &prefix)?;
    }
    Ok(())
}
