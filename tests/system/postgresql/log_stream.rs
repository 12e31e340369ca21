//! PostgreSQL keeps its WAL files until the instance has all of them, and no commit waits for one that is gone.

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
    let cluster = Cluster::up("lost-wal", &["shared_buffers=16MB"])?;
    cluster.sql("CREATE TABLE t (n int); INSERT INTO t VALUES (1)")?;
    let (epoch, mut wire) = (cluster.epoch()?, Wire::open(cluster.url())?);
    let walsender = cluster.sql("SELECT pid FROM pg_stat_replication")?;
    cluster.set_failure_timeout(None)?;
    signal("-STOP", &walsender)?;
    // The walsender has its present file open, and would not miss that one.
    cluster.sql("SELECT pg_logical_emit_message(false, 'some', 'log'), pg_switch_wal()")?;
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
    signal("-CONT", &walsender)?;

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
