//! With only a read quorum, readers start without a writer, and follow the next one.

use anyhow::Result;
use harness::{Cluster, SOON, Session};

const TOTALS: &str = "SELECT (SELECT sum(n) FROM cold), (SELECT sum(n) FROM hot)";
const COMMITTED: &str = "50005000|1";

/// A session at the reader endpoint, once the killed or stopped reader has started again.
fn session_after_restart(cluster: &Cluster, restart: impl FnOnce() -> Result<String>) -> Result<Session> {
    let before = cluster.available("reader-1", "reader")?;
    restart()?;
    let endpoint = cluster.endpoint("reader")?;
    cluster.wait_for("the reader to serve its endpoint again", SOON, |cluster| {
        Ok(cluster.available("reader-1", "reader")?["pid"] != before["pid"]
            && cluster.sql_at(&endpoint, "SELECT pg_is_in_recovery()")? == "t")
    })?;
    Session::open(&endpoint)
}

#[test]
fn a_reader_starts_from_a_read_quorum_and_follows_the_next_writer() -> Result<()> {
    let mut cluster = Cluster::prepare("without-writer", &["autovacuum=off"])?;
    cluster.start_with(&["--readers", "1", "--group-size", "16MiB", "--stripe-size", "256KiB"])?;
    cluster.sql(
        "CREATE TABLE hot AS SELECT 1 n; CREATE TABLE cold (n int, filler text) WITH (fillfactor = 20); \
         INSERT INTO cold SELECT n, repeat('x', 700) FROM generate_series(1, 10000) n",
    )?;
    // The next epoch never uses the groups of `cold`.
    cluster.borealis(&["down"])?;
    cluster.start()?;
    let unfinished = Session::open(cluster.url())?;
    unfinished.sql("BEGIN; INSERT INTO hot VALUES (10)")?;
    cluster.sql("CREATE TABLE flushed ()")?;

    // The writer lives, but its log is no longer durable.
    cluster.lose_quorum()?;
    let mut waiting = cluster
        .client_command("psql")
        .args(["-Xqc", "INSERT INTO hot VALUES (100)"])
        .spawn()?;
    cluster.wait_for("the commit to wait for its quorum", SOON, |cluster| {
        Ok(cluster.sql("SELECT count(*) FROM pg_stat_get_activity(NULL) WHERE wait_event = 'SyncRep'")? != "0")
    })?;
    let session = session_after_restart(&cluster, || cluster.borealis(&["kill", "reader-1"]))?;
    assert_eq!(session.sql("SELECT sum(n) FROM hot")?, "1");
    let session = session_after_restart(&cluster, || {
        cluster.regain_quorum()?;
        unfinished.sql("COMMIT")
    })?;
    assert!(waiting.wait()?.success());
    cluster.caught_up("reader-1")?;
    assert_eq!(
        session.sql("SELECT sum(n) FROM hot")?,
        "111",
        "a row that it took for aborted"
    );
    cluster.sql("DELETE FROM hot WHERE n > 1")?;

    cluster.lose_quorum()?;
    cluster.borealis(&["kill", "writer"])?;
    let session = session_after_restart(&cluster, || {
        cluster.borealis(&["down"])?;
        let output = cluster.borealis_output(&["up"])?;
        let text = String::from_utf8([output.stdout, output.stderr].concat())?;
        assert!(output.status.success() && text.contains("read-only"), "{text}");
        Ok(text)
    })?;
    assert_eq!(session.sql(TOTALS)?, COMMITTED);

    let session = session_after_restart(&cluster, || {
        cluster.borealis(&["stop", "control"])?;
        cluster.borealis(&["kill", "reader-1"])
    })?;
    assert_eq!(session.sql(TOTALS)?, COMMITTED);
    cluster.borealis(&["start", "control"])?;
    cluster.regain_quorum()?;
    cluster.sql("INSERT INTO hot VALUES (1); DELETE FROM cold WHERE n = 5000")?;
    cluster.caught_up("reader-1")?;
    assert_eq!(session.sql(TOTALS)?, "50000000|2");
    Ok(())
}
