//! The cluster in SQL: its members, reads that see one's own writes, feedback, settings, faults.

use anyhow::{Result, ensure};
use harness::{Cluster, SOON, Session};

use crate::readers::replicas::with_readers;

/// The columns and the condition by which AWS's drivers find the members.
const MEMBERS: &str = "SELECT server_id, session_id = 'MASTER_SESSION_ID' FROM aurora_replica_status()
    WHERE now() - last_update_timestamp < '5 min' AND 0 <= cpu + coalesce(replica_lag_in_msec, 0) ORDER BY 1";

fn until(cluster: &Cluster, session: &Session, question: &str, answer: &str) -> Result<()> {
    cluster
        .wait_for(question, SOON, |_| Ok(session.sql(question)? == answer))
        .map(drop)
}

#[test]
fn statements_see_the_cluster_and_wait_for_its_readers() -> Result<()> {
    harness::expect_restart(harness::INSTANCES);
    let cluster = with_readers("functions", &["shared_buffers=16MB"], &["2"])?;
    let writer = Session::open(cluster.url())?;
    writer.sql("CREATE TABLE t AS SELECT 0 n; CREATE ROLE somebody")?;
    let (first, second) = (cluster.caught_up("reader-1")?, cluster.caught_up("reader-2")?);
    second.sql("SET ROLE somebody; SET search_path = nowhere")?;
    for session in [&writer, &second] {
        until(&cluster, session, MEMBERS, "instance-1|t\nreader-1|f\nreader-2|f")?;
        let standalone = "SELECT aws_region IS NULL, rpo_lag_in_msec FROM aurora_global_db_status();
            SELECT count(*), count(visibility_lag_in_msec) FROM aurora_global_db_instance_status()";
        assert_eq!(session.sql(standalone)?, "t|-1\n3|2");
    }
    assert_eq!(
        second.sql("SELECT aurora_db_instance_identifier(), borealis_role()")?,
        "reader-2|reader"
    );
    for (session, call, reason) in [
        (&second, "aurora_inject_crash('instance')", "superuser"),
        (&second, "aurora_inject_replica_failure(100, 1, '')", "superuser"),
        (&first, "aurora_inject_replica_failure(100, 1, '')", "recovery"),
        (&writer, "aurora_inject_crash('all')", "there is no"),
        (&writer, "aurora_inject_replica_failure(101, 1, '')", "100"),
        (
            &writer,
            "aurora_inject_replica_failure(100, 1, 'instance-1')",
            "no reader",
        ),
        (&first, "borealis_wait_for_lsn('0/1', -1)", "negative"),
    ] {
        let said = session.refusal(&format!("SELECT {call}"))?;
        ensure!(said.contains(reason), "{call}: {said}");
    }

    writer.sql("SELECT aurora_inject_replica_failure(100, 600, 'reader-1')")?;
    writer.sql("UPDATE t SET n = 1")?;
    let end = writer.sql("SELECT pg_current_wal_lsn()")?;
    assert_eq!(
        second.sql(&format!("SELECT borealis_wait_for_lsn('{end}', 100000)"))?,
        "t"
    );
    assert_eq!(
        first.sql(&format!("SELECT borealis_wait_for_lsn('{end}', 100); TABLE t"))?,
        "f\n0"
    );
    until(
        &cluster,
        &writer,
        "SELECT server_id FROM aurora_replica_status() WHERE 500 < replica_lag_in_msec",
        "reader-1",
    )?;
    writer.sql("SELECT aurora_inject_replica_failure(100, 1, ''); SET synchronous_commit = remote_apply")?;
    for _ in 0..50 {
        assert_eq!(writer.sql("UPDATE t SET n = n + 1 RETURNING n")?, first.sql("TABLE t")?);
    }

    cluster.script("ALTER SYSTEM SET hot_standby_feedback = on; ALTER SYSTEM SET max_standby_streaming_delay = 0; SELECT pg_reload_conf();")?;
    assert_eq!(first.sql("BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE t")?, "51");
    until(
        &cluster,
        &writer,
        "SELECT count(feedback_xmin) FROM aurora_replica_status(), pg_replication_slots WHERE xmin IS NOT NULL",
        "2",
    )?;
    cluster.script("UPDATE t SET n = 0; VACUUM t; INSERT INTO t VALUES (0);")?;
    cluster.caught_up("reader-1")?;
    assert_eq!(first.sql("TABLE t")?, "51", "the writer has kept its row");
    cluster.script("ALTER SYSTEM RESET hot_standby_feedback; SELECT pg_reload_conf();")?;
    until(&cluster, &writer, "SELECT xmin IS NULL FROM pg_replication_slots", "t")?;
    // The page leaves the reader's buffers: the record that it skips has to end the query all the same.
    cluster.sql("CREATE EXTENSION pg_prewarm; CREATE TABLE wide WITH (fillfactor = 10) AS SELECT repeat('x', 900) FROM generate_series(1, 2500)")?;
    cluster
        .caught_up("reader-1")?
        .sql("SELECT pg_prewarm('wide') FROM generate_series(1, 3)")?;
    cluster.script("VACUUM t; INSERT INTO t VALUES (0);")?;
    cluster.caught_up("reader-1")?;
    first.refusal("TABLE t")?;

    cluster.borealis(&["stop", "reader-1"])?;
    writer.sql("INSERT INTO t VALUES (1)")?;
    writer.refusal("SELECT aurora_inject_crash('instance')")?;
    until(&cluster, &second, MEMBERS, "instance-1|f\nreader-2|t")?;
    until(&cluster, &second, "SELECT borealis_role()", "writer")
}
