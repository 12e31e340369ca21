//! What the volume cannot keep, in statements, commands and dumps.

use anyhow::{Result, ensure};

use crate::{checked, error_of, moving_in, replace_writer, sql, up};

const TABLES: &str = "CREATE DATABASE d; USE d; CREATE TABLE t (id INT PRIMARY KEY, j JSON); INSERT t VALUES (1, '{\"a\": \"ä\"}');
    CREATE TABLE old (id INT PRIMARY KEY) ROW_FORMAT = REDUNDANT; INSERT old VALUES (1);
    CREATE TABLE parts (id INT PRIMARY KEY) ROW_FORMAT = REDUNDANT PARTITION BY HASH (id) PARTITIONS 2;
    CREATE TABLESPACE shared; CREATE TABLE within TABLESPACE shared AS SELECT 1; CREATE TABLE plain ENGINE = MyISAM AS SELECT 2";
const STATEMENTS: [(&str, &str); 13] = [
    (
        "ALTER INSTANCE DISABLE INNODB REDO_LOG",
        "does not support switching the redo log",
    ),
    (
        "CREATE TABLESPACE small FILE_BLOCK_SIZE = 8192",
        "does not support compressed",
    ),
    (
        "CREATE UNDO TABLESPACE u ADD DATAFILE 'u.ibu'",
        "does not support further undo",
    ),
    ("CREATE TABLE c (n INT) DATA DIRECTORY = '/tmp'", "known"),
    (
        "ALTER TABLE old ADD n INT, ALGORITHM = INSTANT",
        "INSTANT is not supported",
    ),
    (
        "ALTER TABLE parts ADD n INT, ALGORITHM = INSTANT",
        "INSTANT is not supported",
    ),
    ("SET GLOBAL innodb_flush_log_at_trx_commit = 0", "read only variable"),
    ("SET GLOBAL innodb_log_checksums = OFF", "read only variable"),
    ("SET GLOBAL innodb_change_buffering = 'all'", "read only variable"),
    ("SET GLOBAL sync_binlog = 0", "read only variable"),
    ("SET GLOBAL binlog_error_action = IGNORE_ERROR", "read only variable"),
    (
        "SET GLOBAL wait_timeout = 9, PERSIST max_connections = 9",
        "does not support SET PERSIST",
    ),
    ("SET PERSIST_ONLY back_log = 9", "does not support SET PERSIST"),
];
const COMMANDS: [(&[&str], &str); 5] = [
    (
        &[
            "cluster",
            "create",
            "second",
            "--engine",
            "mysql",
            "--engine-version",
            "8.4",
            "--writers",
            "2",
        ],
        "MariaDB",
    ),
    (
        &["parameter", "set", "sync_binlog=0"],
        "a commit returns when the volume has it",
    ),
    (&["parameter", "set", "max_conections=9"], "max_conections"),
    (&["up", "--engine", "mariadb"], "runs MySQL, not MariaDB"),
    (&["psql"], "runs MySQL"),
];

#[test]
fn what_the_volume_cannot_keep_is_refused_and_changes_nothing() -> Result<()> {
    let Some(cluster) = up("y-refusals", &[])? else {
        return Ok(());
    };
    let url = cluster.url();
    sql(url, TABLES)?;
    sql(
        url,
        "USE d; ALTER TABLE t ADD n INT, ALGORITHM = INSTANT; ALTER TABLE old ADD m INT; UPDATE old SET m = 5",
    )?;
    let before = checked(url, "d")?;
    for (statement, reason) in STATEMENTS {
        let error = error_of(sql(url, &format!("USE d; {statement}")));
        ensure!(error.contains(reason), "{statement}: {error}");
    }
    assert_eq!(
        sql(url, "SELECT @@GLOBAL.wait_timeout, @@max_connections")?,
        "28800\t151"
    );
    for (command, reason) in COMMANDS {
        let error = cluster.refusal(command)?;
        ensure!(error.contains(reason), "{command:?}: {error}");
    }
    replace_writer(&cluster, &["kill", "writer"])?;
    assert_eq!(checked(url, "d")?, before);
    let of_mysql = "SELECT j->>'$.a', m, @@collation_server, @@transaction_isolation FROM d.t, d.old";
    assert_eq!(sql(url, of_mysql)?, "ä\t5\tutf8mb4_0900_ai_ci\tREPEATABLE-READ");
    moving_in::import_dumps(&cluster)
}
