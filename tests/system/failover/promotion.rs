//! A reader becomes the writer in place, and nothing that was acknowledged is missing, whatever dies meanwhile.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, Ledger, SOON, STOCK_SCANS, Session, random_below, signal};
use wire_format::feed::{Drain, FeedEvent, FeedRequest};
use wire_format::frame::encode_fed;

use crate::readers::replicas::with_readers;

const INSTANCES: [&str; 3] = ["instance-1", "reader-1", "reader-2"];
const COMMITS: usize = 20;

/// Waits until one instance takes commits, and the others follow it. The readers' names.
fn wait_until_whole(cluster: &Cluster, ledger: &Ledger) -> Result<Vec<&'static str>> {
    ledger.wait_for_more(COMMITS, SOON)?;
    cluster.status_with("one writer and two readers in its epoch", |status| {
        let instances = status["instances"].as_array()?;
        let is_whole = instances.iter().all(|one| one["state"] == "available");
        let follows = |name: &&str| {
            instances
                .iter()
                .any(|one| one["name"] == *name && one["hears_writer"] == true)
        };
        Some(INSTANCES.into_iter().filter(follows).collect::<Vec<_>>()).filter(|readers| is_whole && readers.len() == 2)
    })
}

#[test]
fn sessions_of_the_promoted_reader_live_on_and_write() -> Result<()> {
    let settings = [
        "shared_buffers=16MB",
        "max_prepared_transactions=2",
        "max_standby_streaming_delay=-1",
    ];
    let cluster = with_readers("promotion", &settings, &["1"])?;
    cluster.sql("CREATE UNLOGGED TABLE early (n int PRIMARY KEY); INSERT INTO early VALUES (1)")?;
    cluster.borealis(&["reader", "add", "--tier", "0"])?;
    cluster.script(
        "CREATE UNLOGGED TABLE late (n serial PRIMARY KEY, word text, place point, tags int[]); CREATE INDEX ON late USING hash (word);
         CREATE INDEX ON late USING gin (tags); CREATE INDEX ON late USING gist (place); CREATE INDEX ON late USING spgist (word);
         CREATE INDEX ON late USING brin (n); CREATE TABLE t AS SELECT generate_series(1, 3) n; CREATE TABLE doomed ();
         BEGIN; INSERT INTO t VALUES (10); PREPARE TRANSACTION 'p';",
    )?;
    let unfinished = Session::open(cluster.url())?;
    unfinished.sql("BEGIN; INSERT INTO t VALUES (100)")?;
    let (session, obstacle, other) = (
        cluster.caught_up("reader-2")?,
        cluster.caught_up("reader-2")?,
        cluster.caught_up("reader-1")?,
    );
    assert_eq!(
        session.sql("PREPARE total AS SELECT sum(n) FROM t; BEGIN; DECLARE c CURSOR FOR TABLE t; FETCH c")?,
        "1"
    );
    obstacle.sql("BEGIN; TABLE doomed")?;
    cluster.sql("DROP TABLE doomed")?;

    let running = Session::open(cluster.url())?;
    running.sql("BEGIN; CREATE TABLE in_time ()")?;
    let said = std::thread::scope(|scope| {
        let ordered = scope.spawn(|| cluster.borealis(&["failover"]));
        cluster.log_with("agent", "writer.drain")?;
        running.sql("SELECT pg_sleep(0.3); COMMIT")?;
        ordered.join().expect("it does not panic")
    })?;
    unfinished.refusal("COMMIT")?;
    ensure!(said.contains("reader-2 is the writer now"), "{said}");
    obstacle.refusal("SELECT 1")?;
    assert_eq!(session.sql("FETCH c; COMMIT")?, "2");
    session.sql("COMMIT PREPARED 'p'")?;
    session.sql("INSERT INTO t VALUES (1000); INSERT INTO early VALUES (1); INSERT INTO late VALUES (DEFAULT, 'a', '1,1', '{1}')")?;
    assert_eq!(
        session.sql("EXECUTE total; SET enable_seqscan = off; SELECT n FROM late WHERE tags @> '{1}'")?,
        "1016\n1"
    );
    cluster.caught_up("reader-1")?;
    assert_eq!(other.sql("SELECT sum(n) FROM t")?, "1016");
    assert_eq!(cluster.caught_up("instance-1")?.sql("SELECT sum(n) FROM t")?, "1016");

    cluster.lose_quorum()?;
    let mut waiting = cluster
        .client_command("psql")
        .args(["-Xqc", "INSERT INTO t VALUES (0)"])
        .spawn()?;
    cluster.wait_for("the commit to wait for its quorum", SOON, |_| {
        Ok(session.sql(
            "SELECT count(*) FROM pg_stat_get_activity(NULL) WHERE wait_event = 'SyncRep' AND query LIKE 'INSERT%'",
        )? == "1")
    })?;
    assert_eq!(
        other.sql("SELECT count(*) FROM t")?,
        "5",
        "no reader shows what is not durable"
    );
    cluster.regain_quorum()?;
    ensure!(waiting.wait()?.success());
    Ok(())
}

#[test]
fn there_is_one_writer_and_a_complete_ledger_whatever_dies_during_a_promotion() -> Result<()> {
    let cluster = with_readers(
        "promotions",
        &["shared_buffers=2MB"],
        &["2", "--group-size", "16MiB", "--stripe-size", "256KiB"],
    )?;
    let ledger = Ledger::start(&cluster, 3)?;
    for round in 0..6 {
        let candidate = wait_until_whole(&cluster, &ledger)?[0];
        let postmaster = cluster.available(candidate, "reader")?["pid"].to_string();
        cluster.borealis(&["kill", "writer"])?;
        std::thread::sleep(random_below(Duration::from_millis(100)));
        match round {
            0 => assert_eq!(cluster.available(candidate, "writer")?["pid"].to_string(), postmaster),
            1 => drop(cluster.borealis(&["kill", candidate])?),
            2 => signal("-9", &postmaster)?,
            3 => drop(cluster.borealis(&["kill", "control"])?),
            // It is refused while the first one is being decided.
            4 => drop(cluster.borealis_output(&["failover"])?),
            _ => {
                cluster.borealis(&["az", "fail", "b"])?;
                ledger.wait_for_more(COMMITS, SOON)?;
                cluster.borealis(&["az", "restore", "b"])?;
            }
        }
    }
    wait_until_whole(&cluster, &ledger)?;
    let asleep = cluster.writer()?["name"].as_str().context("a name")?.to_owned();
    let stranded = Session::open(&cluster.endpoint(&format!("instances/{asleep}"))?)?;
    stranded.sql("BEGIN; CREATE TABLE never ()")?;
    cluster.borealis(&["pause", "writer"])?;
    cluster.borealis(&["failover"])?;
    cluster.borealis(&["start", &asleep])?;
    stranded.refusal("COMMIT")?;
    ensure!(wait_until_whole(&cluster, &ledger)?.contains(&asleep.as_str()));
    ledger.settle(&cluster).map(drop)
}

#[test]
fn each_promoted_reader_has_the_last_writers_pages_but_for_those_that_changed() -> Result<()> {
    const PAGES: u64 = 2000;
    let settings = [
        "shared_buffers=2MB",
        "borealis.cache_size=64MB",
        "autovacuum=off",
        STOCK_SCANS,
    ];
    let cluster = with_readers("adoption", &settings, &["1"])?;
    cluster.sql(&format!("CREATE TABLE t WITH (fillfactor = 10) AS SELECT 0 n, repeat('x', 900) FROM generate_series(1, {PAGES}); CHECKPOINT"))?;
    for (next, round) in ["reader-1", "instance-1", "reader-1", "instance-1"]
        .into_iter()
        .zip(1..)
    {
        cluster.caught_up(next)?;
        // These changes are in no cache, and the reader skips them.
        cluster.sql("UPDATE t SET n = n + 1 WHERE ctid < '(10,0)'")?;
        // An orderly failover leaves this one's backend for later.
        let _idle = Session::open(cluster.url())?;
        cluster.replace_writer(if round == 4 { &["failover"] } else { &["kill", "writer"] })?;
        assert_eq!(
            cluster.sql("SELECT sum(n), aurora_db_instance_identifier() FROM t")?,
            format!("{}|{next}", 10 * round)
        );
        let read: u64 = cluster
            .sql("SELECT borealis_counters()::json ->> 'pages_read_from_volume'")?
            .parse()?;
        ensure!(read < PAGES / 2, "round {round}: {read} pages from the volume");
    }
    Ok(())
}

#[test]
fn backends_that_wait_for_a_failover_go_on_without_one_and_end_with_one_even_asleep() -> Result<()> {
    let cluster = with_readers("held", &["shared_buffers=2MB"], &["1"])?;
    let hold = || {
        let mut feed = UnixStream::connect(cluster.directory().join("run/instance-1.feed"))?;
        feed.write_all(&encode_fed(&FeedRequest::Drain(Drain::Hold)))?;
        let mut answer = Vec::new();
        feed.read_to_end(&mut answer)?;
        ensure!(answer == encode_fed(&FeedEvent::Drained));
        Ok(())
    };
    let sessions = [Session::open(cluster.url())?, Session::open(cluster.url())?];
    let mut pids = Vec::new();
    hold()?;
    for session in &sessions {
        pids.push(session.sql("SET app.own = 'kept'; SELECT pg_backend_pid()")?);
    }

    cluster.caught_up("reader-1")?;
    hold()?;
    signal("-STOP", &pids[0])?;
    cluster.borealis(&["failover", "--to", "reader-1"])?;
    for session in &sessions {
        assert_eq!(
            session.sql("SHOW app.own; SELECT aurora_db_instance_identifier()")?,
            "kept\nreader-1"
        );
    }
    // A process that has ended has no memory, whether anybody has waited for it or not.
    let has_ended = |pid| {
        std::fs::read(format!("/proc/{pid}/maps"))
            .unwrap_or_default()
            .is_empty()
    };
    cluster
        .wait_for("the old backends' end", SOON, |_| Ok(pids.iter().all(has_ended)))
        .map(drop)
}
