//! A commit that another transaction waits for releases its locks before it is durable, but nothing that depends on it leaves the server.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::exposition::scrape;
use harness::wire::{Wire, query};
use harness::{Cluster, SOON};

/// The value that the early commit writes. No answer may have it unless that commit lasts.
const EARLY: &str = "4711";
const READ: &str = "SELECT n FROM hot";
const WAITS_FOR_LOCK: &[&str] = &["transactionid"];
/// Before 17, the library's own wait events have no names.
const WAITS_FOR_QUORUM: &[&str] = &["SyncRep", "DurableWal", "Extension"];

fn with_tables(name: &str) -> Result<Cluster> {
    let cluster = Cluster::up(name, &["autovacuum=off"])?;
    cluster.sql(
        "CREATE TABLE hot (id int PRIMARY KEY, n int UNIQUE); INSERT INTO hot VALUES (1, 0);
         CREATE TABLE child (n int REFERENCES hot (n)); CREATE TABLE other AS SELECT 7 n; CREATE UNLOGGED TABLE scratch (n int);
         CREATE TABLE parts (n int PRIMARY KEY) PARTITION BY RANGE (n); CREATE TABLE part PARTITION OF parts DEFAULT;
         CREATE FUNCTION peek() RETURNS int LANGUAGE plpgsql PARALLEL SAFE AS 'BEGIN RETURN (SELECT n FROM hot); END';
         CREATE SEQUENCE copied; CREATE EXTENSION dblink; CREATE EXTENSION pageinspect",
    )?;
    Ok(cluster)
}

fn has_error(answer: &str) -> bool {
    answer.split(", ").any(|message| message.starts_with("E "))
}

fn wait_until_waiting(cluster: &Cluster, statements: &str, events: &[&str]) -> Result<()> {
    let shown =
        format!("SELECT wait_event FROM pg_stat_activity WHERE query = $q${statements}$q$ AND leader_pid IS NULL");
    let is_waiting = |cluster: &Cluster| {
        let event = cluster.sql(&shown)?;
        ensure!(events.contains(&event.as_str()), "it waits for {event:?}");
        Ok(true)
    };
    cluster.wait_for(statements, SOON, is_waiting).map(drop)
}

/// Runs `setup` in a new session, then sends `statements`, and returns once they wait for one of these events.
fn waiting(cluster: &Cluster, setup: &str, statements: &str, events: &[&str]) -> Result<Wire> {
    let mut wire = Wire::open(cluster.url())?;
    let answer = wire.sql(setup)?;
    ensure!(!has_error(&answer), "{setup}: {answer}");
    wire.send(&query(statements))?;
    wait_until_waiting(cluster, statements, events).map(|()| wire)
}

fn first_commit(cluster: &Cluster, setup: &str) -> Result<Wire> {
    let statements = format!("UPDATE hot SET n = {EARLY}; INSERT INTO part VALUES ({EARLY}); NOTIFY news, 'early'");
    waiting(cluster, setup, &statements, WAITS_FOR_QUORUM)
}

fn cancel(mut wire: Wire) -> Result<()> {
    wire.cancel()?;
    let answer = wire.answer()?;
    ensure!(answer.starts_with("E 57014"), "{answer}");
    Ok(())
}

fn early_commits_count(cluster: &Cluster) -> Result<f64> {
    let writer = cluster.writer()?;
    let metrics = scrape(writer["metrics"].as_str().context("the writer has no metrics")?)?;
    Ok(metrics.total("instance_early_commits_total"))
}

#[test]
fn a_lost_early_commit_has_left_the_server_on_no_path() -> Result<()> {
    let cluster = with_tables("early-paths")?;
    let mut listener = Wire::open(cluster.url())?;
    listener.sql("LISTEN news")?;
    let held = cluster.hold_wal()?;
    let mut first = first_commit(&cluster, "")?;
    let transaction = cluster.sql("SELECT backend_xid FROM pg_stat_activity WHERE backend_xid IS NOT NULL")?;
    assert_eq!(cluster.sql(READ)?, "0", "without a waiter, the commit stays invisible");

    // This one gets the row lock, so it waits for the quorum instead.
    let second = "SELECT n FROM hot FOR KEY SHARE";
    let mut probes = vec![(second.to_owned(), waiting(&cluster, "", second, WAITS_FOR_QUORUM)?)];
    cluster.wait_for("the metric", SOON, |cluster| Ok(early_commits_count(cluster)? == 1.0))?;
    assert_eq!(cluster.sql("SELECT n FROM other")?, "7");
    cluster.sql("NOTIFY news, 'later'")?;
    wait_until_waiting(&cluster, "LISTEN news", WAITS_FOR_QUORUM)?;
    let in_worker = "SELECT set_config(name, 'on', false) FROM pg_settings WHERE name IN ('force_parallel_mode', 'debug_parallel_query')";
    for (setup, statements) in [
        ("", READ),
        ("BEGIN", "SELECT n FROM hot -- in a block"),
        (
            "SET borealis.provisional_replies = on; BEGIN",
            "SELECT n FROM hot -- before any write",
        ),
        ("", "SELECT n FROM hot, generate_series(1, 10000)"),
        ("", "SELECT peek()"),
        (in_worker, "SELECT peek() -- in a worker"),
        (
            "",
            "DO 'BEGIN RAISE NOTICE USING ERRCODE = ''X'' || lpad(peek()::text, 4, ''0''); END'",
        ),
        (
            "",
            "DO 'BEGIN RAISE USING ERRCODE = ''X'' || lpad(peek()::text, 4, ''0''); END'",
        ),
        (
            "",
            "DO 'DECLARE n int := peek(); BEGIN ROLLBACK; RAISE USING ERRCODE = ''X'' || lpad(n::text, 4, ''0''); END'",
        ),
        ("BEGIN", "INSERT INTO child VALUES (4711) RETURNING n"),
        (
            "BEGIN",
            "WITH new AS (INSERT INTO parts VALUES (4711) ON CONFLICT DO NOTHING RETURNING n) SELECT 4711 - count(*) FROM new",
        ),
        ("", "INSERT INTO scratch SELECT n FROM hot"),
        ("", "SELECT setval('copied', n + 1) - 1 FROM hot"),
        (
            "",
            &format!(
                "SELECT 4711 WHERE pg_xact_status('{transaction}') = 'committed' AND EXISTS (SELECT peek() WHERE pg_postmaster_start_time() < '{}')",
                cluster.sql("SELECT now()")?
            ),
        ),
        ("", "SELECT pg_try_advisory_lock(n) FROM hot"),
        ("", "SELECT pg_advisory_xact_lock_shared(1, n) FROM hot"),
        ("", "COPY hot TO PROGRAM 'cat > copied.txt'"),
        ("", "SELECT count(*) FROM heap_page_items(get_raw_page('hot', 0))"),
        ("", "SELECT dblink_get_connections()"),
    ] {
        probes.push((
            statements.to_owned(),
            waiting(&cluster, setup, statements, WAITS_FOR_QUORUM)?,
        ));
    }
    assert_eq!(cluster.sql("SELECT count(*) FROM scratch")?, "0");
    assert_eq!(cluster.sql("SELECT last_value FROM copied")?, "1");
    assert_eq!(
        cluster.sql("SELECT objid FROM pg_locks WHERE locktype = 'advisory'")?,
        ""
    );
    assert_eq!(cluster.sql("SELECT pg_stat_file('copied.txt', true) IS NULL")?, "t");
    cancel(waiting(&cluster, "", "ANALYZE hot", WAITS_FOR_QUORUM)?)?;

    cluster.kill_writer()?;
    drop(held);
    let answer = first.answer()?;
    ensure!(has_error(&answer), "the lost commit was acknowledged: {answer}");
    for (statements, mut probe) in probes {
        let answer = probe.answer()?;
        ensure!(!answer.contains(EARLY), "{statements}: {answer}");
    }
    let heard = listener.answer()?;
    ensure!(!heard.split(", ").any(|message| message == "A"), "{heard}");
    assert_eq!(cluster.sql(READ)?, "0");
    Ok(())
}

#[test]
fn locks_are_released_early_only_where_that_is_covered_and_gains() -> Result<()> {
    let cluster = with_tables("early-rules")?;
    let increment = "UPDATE hot SET n = n + 1 RETURNING n";
    let reset = || cluster.sql("UPDATE hot SET n = 0; DELETE FROM part");
    // The commit's own setup, that of a bystander, and that of the waiter.
    for [committer, bystander, waiter] in [
        ["", "", "BEGIN"],
        ["", "", "SET default_transaction_isolation = 'repeatable read'"],
        ["SET borealis.early_lock_release = off", "", ""],
        ["SET synchronous_commit = remote_apply", "", ""],
        ["BEGIN; COMMENT ON TABLE other IS 'changed'", "", ""],
        ["", "BEGIN; SELECT dblink_get_connections()", ""],
    ] {
        let (mut other, held) = (Wire::open(cluster.url())?, cluster.hold_wal()?);
        other.sql(bystander)?;
        let mut first = waiting(&cluster, committer, "UPDATE hot SET n = 1; COMMIT", WAITS_FOR_QUORUM)?;
        let second = waiting(&cluster, waiter, increment, WAITS_FOR_LOCK)?;
        assert_eq!(cluster.sql(READ)?, "0", "{committer}{bystander}{waiter}");
        cancel(second)?;
        held.release()?;
        ensure!(first.answer()?.ends_with("C COMMIT, Z I"));
        other.sql("ROLLBACK")?;
        reset()?;
    }
    assert_eq!(early_commits_count(&cluster)?, 0.0);

    let held = cluster.hold_wal()?;
    let mut first = first_commit(&cluster, "")?;
    let mut provisional = Wire::open(cluster.url())?;
    provisional.sql("SET borealis.provisional_replies = on; BEGIN")?;
    assert_eq!(provisional.sql(increment)?, "T, D 4712, C UPDATE 1, Z T");
    let mut failing = waiting(
        &cluster,
        "SET borealis.provisional_replies = on; BEGIN; UPDATE other SET n = 8",
        "INSERT INTO part VALUES (4711)",
        WAITS_FOR_QUORUM,
    )?;
    provisional.send(&query("COMMIT"))?;
    wait_until_waiting(&cluster, "COMMIT", WAITS_FOR_QUORUM)?;
    let mut third = waiting(&cluster, "", increment, WAITS_FOR_QUORUM)?;
    // A cancel cuts neither of a commit's waits short.
    first.cancel()?;
    assert_eq!(
        cluster.sql("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'")?,
        "4"
    );
    held.release()?;
    assert_eq!(first.answer()?, "C UPDATE 1, C INSERT 0 1, C NOTIFY, Z I");
    assert_eq!(provisional.answer()?, "C COMMIT, Z I");
    assert_eq!(failing.answer()?, "E 23505, Z E");
    assert_eq!(third.answer()?, "T, D 4713, C UPDATE 1, Z I");
    Ok(())
}

#[test]
fn a_lost_quorum_stops_early_release_so_that_reads_continue() -> Result<()> {
    let cluster = with_tables("early-quorum")?;
    let order_nodes =
        |order: &str| (1..=3).try_for_each(|n| cluster.borealis(&[order, &format!("storage-{n}")]).map(drop));
    order_nodes("pause")?;
    let mut first = first_commit(&cluster, "")?;
    // The instance process withdraws its permit at the second renewal from now, and the last one expires in any case.
    std::thread::sleep(Duration::from_secs(3));
    let mut second = waiting(&cluster, "", "UPDATE hot SET n = n + 1", WAITS_FOR_LOCK)?;
    assert_eq!(cluster.sql(READ)?, "0");
    order_nodes("start")?;
    ensure!(first.answer()?.ends_with("C NOTIFY, Z I"));
    assert_eq!(second.answer()?, "C UPDATE 1, Z I");
    assert_eq!(cluster.sql(READ)?, "4712");
    Ok(())
}
