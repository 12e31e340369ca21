//! Nothing is repeated, or reported as safe to repeat, that crashes the server or has left an effect.

use anyhow::{Context, Result};
use harness::wire::{Wire, query};
use harness::{Cluster, SOON, Session, signal};

fn wait_until_waiting(cluster: &Cluster, event: &str, count: usize) -> Result<()> {
    let question = format!("SELECT count(*) FROM pg_stat_activity WHERE wait_event = '{event}'");
    cluster
        .wait_for(event, SOON, |_| Ok(cluster.sql(&question)? == count.to_string()))
        .map(drop)
}

#[test]
fn a_crash_repeats_no_effect_and_lets_no_session_of_a_reader_write() -> Result<()> {
    let cluster = Cluster::up("retries", &["shared_buffers=16MB"])?;
    cluster.borealis(&["parameter", "set", "rds.logical_replication=1"])?;
    cluster.borealis(&["restart"])?;
    let (port, password) = (cluster.port(), cluster.password());
    cluster.script(&format!(
        "CREATE TABLE t (n int); CREATE TABLE locked (n int); CREATE SEQUENCE s; CREATE EXTENSION dblink; CREATE EXTENSION postgres_fdw;
        CREATE SERVER own FOREIGN DATA WRAPPER postgres_fdw OPTIONS (host '127.0.0.1', port '{port}');
        CREATE USER MAPPING FOR postgres SERVER own OPTIONS (password '{password}');
        CREATE FOREIGN TABLE remote (n int) SERVER own OPTIONS (table_name 't');
        SELECT pg_create_logical_replication_slot('cdc', 'test_decoding'); INSERT INTO t VALUES (1);"
    ))?;
    cluster.caught_up(cluster.readers()?.first().context("a reader")?)?;
    let of_reader = cluster.borealis(&["connection-string", "reader"])?;
    cluster.wait_for("the reader endpoint", SOON, |_| {
        Ok(Session::open(of_reader.trim())?.sql("SELECT pg_is_in_recovery()")? == "t")
    })?;
    let read_only = Wire::open(of_reader.trim())?;

    let mut interrupted = Vec::new();
    for (number, (statement, code)) in [
        (
            "SELECT count(*) FROM pg_logical_slot_get_changes('cdc', NULL, NULL)",
            "40003",
        ),
        (
            "SELECT count(*) FROM pg_logical_slot_peek_changes('cdc', NULL, NULL)",
            "40001",
        ),
        ("SELECT pg_logical_emit_message(false, 'a', 'b')", "40003"),
        ("SELECT pg_logical_emit_message(true, 'a', 'b')", "40001"),
        ("SELECT setval('s', 100)", "40003"),
        ("INSERT INTO t VALUES (nextval('s'))", "40001"),
        ("COPY t TO PROGRAM 'cat > /dev/null'", "40003"),
        ("INSERT INTO remote VALUES (2)", "40003"),
    ]
    .into_iter()
    .enumerate()
    {
        let (mut idle, mut running) = (Wire::open(cluster.url())?, Wire::open(cluster.url())?);
        assert!(
            idle.sql(&format!("BEGIN; {statement}"))?.ends_with("Z T"),
            "{statement}"
        );
        running.send(&query(&format!("{statement}; SELECT pg_sleep(600)")))?;
        wait_until_waiting(&cluster, "PgSleep", number + 1)?;
        interrupted.push((idle, running, statement, format!("E {code}, Z I")));
    }
    let mut linked = Wire::open(cluster.url())?;
    linked.send(&query(
        "SELECT dblink_exec('own', 'INSERT INTO t VALUES (3)'), pg_sleep(600)",
    ))?;
    wait_until_waiting(&cluster, "PgSleep", interrupted.len() + 1)?;

    crash_one_of_two_requests(&cluster)?;
    for (mut idle, mut running, statement, expected) in interrupted {
        assert_eq!(
            [idle.sql("COMMIT")?, running.answer()?],
            [expected.as_str(); 2],
            "{statement}"
        );
    }
    assert_eq!(linked.answer()?, "E 40003, Z I");
    require_read_only(&cluster, read_only)
}

/// Neither has begun to execute. Only the bystander's is sent to the next writer.
fn crash_one_of_two_requests(cluster: &Cluster) -> Result<()> {
    let holder = Session::open(cluster.url())?;
    holder.sql("BEGIN; LOCK locked")?;
    let (mut culprit, mut bystander) = (Wire::open(cluster.url())?, Wire::open(cluster.url())?);
    [&mut culprit, &mut bystander]
        .into_iter()
        .try_for_each(|wire| wire.send(&query("TABLE locked")))?;
    wait_until_waiting(cluster, "relation", 2)?;
    harness::expect_restart(harness::INSTANCES);
    harness::expect_crash(&format!("(PID {})", culprit.first_pid()));
    signal("-SEGV", &culprit.first_pid().to_string())?;
    assert!(culprit.hear()?.contains("57P02"));
    assert_eq!(bystander.answer()?, "T, C SELECT 0, Z I");
    Ok(())
}

/// The session is on the writer, first because its reader was promoted, and then because it has moved there.
fn require_read_only(cluster: &Cluster, mut session: Wire) -> Result<()> {
    cluster.wait_for("the former writer", SOON, |_| Ok(!cluster.readers()?.is_empty()))?;
    for reader in cluster.readers()? {
        cluster.borealis(&["reader", "remove", &reader])?;
    }
    for _ in 0..2 {
        assert!(session.sql("SELECT pg_is_in_recovery()")?.contains("D f"));
        for statement in [
            "DELETE FROM t",
            "SET TRANSACTION READ WRITE; DROP TABLE t",
            "SELECT nextval('s')",
            "SELECT lo_create(0)",
            "VACUUM t",
        ] {
            assert!(session.sql(statement)?.ends_with("E 25006, Z I"), "{statement}");
        }
        cluster.borealis(&["restart"])?;
    }
    Ok(())
}
