//! Binlog replication does not continue across a backtrack or into a clone.

use anyhow::{Context, Result, ensure};
use harness::{Cluster, SOON};
use mariadb_tests::{Address, SMALLEST_POOL, Stock, replace_writer, sql, up};

const ROWS: &str = "SELECT GROUP_CONCAT(n ORDER BY n) FROM d.t";
const BY_GTID: &str = "master_use_gtid = slave_pos";

fn follow(replica: &Address, source: &Address, position: &str) -> Result<()> {
    let Address { port, user, password } = source;
    let source = format!(
        "master_host = '127.0.0.1', master_port = {port}, master_user = '{user}', master_password = '{password}'"
    );
    replica
        .sql(&format!(
            "STOP SLAVE; CHANGE MASTER TO {source}, {position}; START SLAVE"
        ))
        .map(drop)
}

/// The end of the binlog, as options of `CHANGE MASTER`.
fn file_position(source: &Address) -> Result<String> {
    let status = source.sql("SHOW MASTER STATUS")?;
    let (file, offset) = status.trim().split_once('\t').context("a binlog")?;
    Ok(format!(
        "master_use_gtid = no, master_log_file = '{file}', master_log_pos = {offset}"
    ))
}

pub(crate) fn now(cluster: &Cluster) -> Result<String> {
    sql(cluster, "SELECT CONCAT(UTC_TIMESTAMP(6), 'Z')")
}

#[test]
fn replication_stops_in_both_directions_when_history_changes() -> Result<()> {
    let cluster = up("m-replication", &[SMALLEST_POOL, "log_bin=", "binlog_format=ROW"], &[])?;
    // It is not in GTID strict mode, so it would pass over a gap.
    let stock = Stock::up("m-replica", &["server_id=77", "log_bin=bin"])?;
    let (own, other) = (Address::of(cluster.url())?, stock.address());
    let wait_for_rows = |server: &Address, rows: &str| cluster.wait_for(rows, SOON, |_| Ok(server.sql(ROWS)? == rows));
    let is_refused = |source: &Address, position: &str| {
        follow(&other, source, position)?;
        cluster.wait_for("error 1236", SOON, |_| {
            Ok(other.sql("SHOW SLAVE STATUS")?.contains("fatal error 1236"))
        })
    };
    own.sql("CREATE DATABASE d; CREATE TABLE d.t (n INT PRIMARY KEY)")?;
    let target = now(&cluster)?;
    own.sql("FLUSH BINARY LOGS; INSERT INTO d.t VALUES (1)")?;
    follow(&other, &own, BY_GTID)?;
    wait_for_rows(&other, "1")?;
    other.sql("STOP SLAVE")?;
    let (position, gtid) = (file_position(&own)?, own.sql("SELECT @@gtid_binlog_pos")?);

    let output = cluster.borealis(&["clone", "copy", "--at", &target])?;
    ensure!(output.contains("the binlog was reset"), "{output}");
    let clone = Address::of(&cluster.printed_endpoint(&output)?)?;
    let output = cluster.borealis(&["backtrack", "--to", &target])?;
    ensure!(
        output.contains("the binlog was reset") && !output.contains("into this cluster"),
        "{output}"
    );
    assert_ne!(own.sql("INSERT INTO d.t VALUES (2); SELECT @@last_gtid")?, gtid);
    clone.sql("INSERT INTO d.t VALUES (2)")?;
    for source in [&clone, &own] {
        source.sql("INSERT INTO d.t VALUES (3)")?;
        is_refused(source, BY_GTID)?;
        is_refused(source, &position)?;
    }
    assert_eq!(other.sql(ROWS)?, "1");
    cluster.borealis(&["cluster", "stop", "copy"])?;

    // A reloaded replica follows through a crash, and stops again at the undo.
    let gtid = own.sql("SELECT @@gtid_binlog_pos")?;
    other.sql(&format!("STOP SLAVE; SET sql_log_bin = 0, GLOBAL gtid_slave_pos = '{gtid}'; DELETE FROM d.t; INSERT INTO d.t VALUES (2), (3)"))?;
    replace_writer(&cluster, &["kill", "writer"])?;
    own.sql("INSERT INTO d.t VALUES (4)")?;
    follow(&other, &own, BY_GTID)?;
    wait_for_rows(&other, "2,3,4")?;
    let position = file_position(&own)?;
    cluster.borealis(&["backtrack", "--undo"])?;
    is_refused(&own, BY_GTID)?;
    is_refused(&own, &position)?;

    // Now the cluster is the replica, and the target has a prepared transaction.
    other.sql("STOP SLAVE")?;
    follow(&own, &other, BY_GTID)?;
    other.sql("INSERT INTO d.t VALUES (5)")?;
    wait_for_rows(&own, "1,5")?;
    own.sql("INSERT INTO d.t VALUES (6); XA START 'x'; INSERT INTO d.t VALUES (8); XA END 'x'; XA PREPARE 'x'")?;
    let target = now(&cluster)?;
    other.sql("INSERT INTO d.t VALUES (7)")?;
    wait_for_rows(&own, "1,5,6,7")?;
    let output = cluster.borealis(&["backtrack", "--to", &target])?;
    ensure!(output.contains("replication into this cluster is stopped"), "{output}");
    replace_writer(&cluster, &["kill", "writer"])?;
    assert_eq!(
        own.sql(&format!("SHOW STATUS LIKE 'Slaves_running'; {ROWS}"))?,
        "Slaves_running\t0\n1,5,6"
    );
    own.sql("XA COMMIT 'x'; START ALL SLAVES")?;
    wait_for_rows(&own, "1,5,6,7,8").map(drop)
}
