//! PostgreSQL keeps its WAL files until the instance has all of them. No commit waits for a file that is gone, or for the walsender.

use anyhow::{Result, ensure};
use harness::wire::{Wire, query};
use harness::{Cluster, SOON, signal};

/// Looks at the walsender while it sends the padding of a WAL file.
const SWITCH: &str = "DO $$ DECLARE file_end pg_lsn; sender record; BEGIN
    PERFORM pg_logical_emit_message(false, 'some', 'log'), pg_switch_wal();
    file_end := pg_current_wal_flush_lsn();
    LOOP
        SELECT * INTO STRICT sender FROM pg_stat_replication;
        ASSERT sender.flush_lsn <= sender.sent_lsn, format('%s is given up at %s', sender.flush_lsn, sender.sent_lsn);
        EXIT WHEN file_end <= sender.flush_lsn;
    END LOOP;
END $$";

#[test]
fn a_wal_file_is_not_given_up_before_its_padding_is_sent() -> Result<()> {
    let cluster = Cluster::up("switched", &["shared_buffers=16MB"])?;
    (0..20).try_for_each(|_| cluster.sql(SWITCH).map(drop))
}

#[test]
fn a_writer_that_has_lost_a_wal_file_is_followed_by_another() -> Result<()> {
    harness::expect_restart(harness::INSTANCES);
    let cluster = Cluster::up("lost-wal", &["shared_buffers=16MB"])?;
    cluster.sql("CREATE TABLE t (n int); INSERT INTO t VALUES (1)")?;
    let (epoch, mut wire) = (cluster.epoch()?, Wire::open(cluster.url())?);
    let held = cluster.hold_wal()?;
    wire.send(&query("INSERT INTO t VALUES (2)"))?;
    cluster.wait_for("the commit to wait", SOON, |cluster| {
        Ok(cluster
            .sql("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND application_name = 'wire'")?
            == "1")
    })?;
    std::fs::remove_file(
        cluster
            .sql("SELECT current_setting('data_directory') || '/pg_wal/' || pg_walfile_name(pg_current_wal_lsn())")?,
    )?;
    held.release()?;

    cluster.wait_for("the next writer", SOON, |cluster| Ok(epoch < cluster.epoch()?))?;
    assert_eq!(wire.answer()?, "E 40001, Z I");
    cluster.sql("INSERT INTO t VALUES (3)")?;
    assert_eq!(cluster.sql("SELECT string_agg(n::text, ' ' ORDER BY n) FROM t")?, "1 3");
    ensure!(
        cluster
            .borealis(&["logs", "instance-1"])?
            .contains("has already been removed")
    );
    Ok(())
}

/// The frozen walsender cannot make up for a lost notice or wake-up.
#[test]
fn commits_do_not_wait_for_the_walsender() -> Result<()> {
    let cluster = Cluster::up("direct-commits", &[])?;
    cluster.sql("CREATE TABLE t (n int)")?;
    let walsender = cluster.sql("SELECT active_pid FROM pg_replication_slots")?;
    let mut clients = Vec::new();
    for level in ["on", "on", "on", "on", "on", "remote_apply"] {
        let mut wire = Wire::open(cluster.url())?;
        wire.sql(&format!("SET synchronous_commit = {level}"))?;
        clients.push(wire);
    }
    cluster.set_failure_timeout(None)?;
    signal("-STOP", &walsender)?;
    for _ in 0..50 {
        for wire in &mut clients {
            wire.send(&query("INSERT INTO t VALUES (1)"))?;
        }
        for wire in &mut clients {
            assert_eq!(wire.answer()?, "C INSERT 0 1, Z I");
        }
    }
    cluster.kill_writer()?;
    assert_eq!(cluster.sql("SELECT count(*) FROM t")?, "300");
    Ok(())
}

#[test]
fn wal_files_are_reused_before_a_checkpoint_unless_a_slot_keeps_them() -> Result<()> {
    let cluster = Cluster::up("reused-wal", &[])?;
    let switch = |count| {
        (0..count).try_for_each(|_| {
            cluster.sql(SWITCH)?;
            cluster
                .sql("SET synchronous_commit = remote_apply; INSERT INTO t VALUES (1)")
                .map(drop)
        })
    };
    cluster.sql("CREATE TABLE t (n int)")?;
    let first = cluster.sql("SELECT pg_walfile_name(lsn) FROM pg_create_physical_replication_slot('kept', true)")?;
    let count_first = format!("SELECT count(*) FROM pg_ls_waldir() WHERE name = '{first}'");
    switch(3)?;
    assert_eq!(cluster.sql(&count_first)?, "1");
    cluster.sql("SELECT pg_drop_replication_slot('kept')")?;
    switch(2)?;
    assert_eq!(cluster.sql(&count_first)?, "0");

    // The reader is promoted in the middle of a file that it has reused.
    cluster.replace_writer(&["failover"])?;
    assert_eq!(cluster.sql(&count_first)?, "0");
    switch(1)?;
    assert_eq!(cluster.sql("SELECT count(*) FROM t")?, "6");
    Ok(())
}
