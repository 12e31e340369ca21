//! What an application from Aurora or RDS finds: its dump loads, and time zones, procedures and status queries work.

use std::process::Command;

use anyhow::Result;
use harness::{Cluster, SOON};
use mariadb_tests::{Address, Session, replace_writer, sql, up};
use serde_json::Value;

use crate::error_of;

/// mysqldump 8.4 has written it.
const DUMP: &[u8] = include_bytes!("../../../../crates/mariadb/sql-dump/samples/mysql-8.sql");

#[test]
fn an_application_of_aurora_moves_in() -> Result<()> {
    let cluster = up("m-moving-in", &["log_bin=bin", "expire_logs_days=1"], &[])?;
    a_dump_of_mysql_loads(&cluster)?;
    cluster.borealis(&["parameter", "set", "require_secure_transport=ON"])?;
    import(&cluster, b"CREATE TABLE shop.imported (n int);", &[])?;
    cluster.borealis(&["parameter", "reset", "require_secure_transport"])?;
    sql(&cluster, "DROP TABLE shop.imported")?;
    a_failed_import_says_what_it_has_loaded(&cluster)?;
    a_restricted_master_user_calls_the_procedures(&cluster)?;

    cluster.borealis(&["parameter", "set", "default_time_zone=Europe/Berlin"])?;
    // A dump of another server's system tables has this effect.
    sql(
        &cluster,
        "TRUNCATE mysql.proc; DELETE FROM mysql.global_priv WHERE host = '0.0.0.0'",
    )?;
    sql(
        &cluster,
        "CREATE TABLE shop.big AS SELECT REPEAT('x', 200) AS pad FROM shop.seq_1_to_10000",
    )?;
    for order in [&["failover"][..], &["kill", "writer"]] {
        replace_writer(&cluster, order)?;
        let is_warm = "SELECT 100 < COUNT(*) FROM information_schema.innodb_buffer_page_lru WHERE space = \
                       (SELECT space FROM information_schema.innodb_sys_tables WHERE name = 'shop/big')";
        cluster.wait_for("a warm buffer pool", SOON, |cluster| Ok(sql(cluster, is_warm)? == "1"))?;
    }
    assert!(sql(&cluster, "CALL mysql.rds_show_configuration")?.starts_with("binlog retention hours\t48\t"));
    let settings = "SELECT @@binlog_expire_logs_seconds, @@time_zone, seen, CONVERT_TZ('2026-03-08 02:30', 'america/new_york', 'UTC') \
                    FROM shop.customers WHERE id = 1";
    assert_eq!(
        sql(&cluster, settings)?,
        "172800\tEurope/Berlin\t2026-07-01 14:00:00.500\t2026-03-08 07:00:00"
    );
    let status = "SELECT server_id = @@aurora_server_id, session_id, @@innodb_read_only, aurora_version() = @@aurora_version \
                  FROM information_schema.replica_host_status WHERE NOW() - INTERVAL 5 MINUTE < last_update_timestamp";
    assert_eq!(sql(&cluster, status)?, "1\tMASTER_SESSION_ID\t0\t1");
    Ok(())
}

fn import(cluster: &Cluster, dump: &[u8], options: &[&str]) -> Result<String> {
    let path = cluster.directory().with_file_name("dump");
    std::fs::write(&path, dump)?;
    assert!(Command::new("gzip").arg("--force").arg(&path).status()?.success());
    cluster.borealis(&[&["import", &format!("{}.gz", path.display())], options].concat())
}

fn a_dump_of_mysql_loads(cluster: &Cluster) -> Result<()> {
    let planned: Value = serde_json::from_str(&import(cluster, DUMP, &["--json", "--dry-run"])?)?;
    assert!(error_of(import(cluster, &DUMP[..DUMP.len() - 100], &[])).contains("truncated"));
    assert_eq!(sql(cluster, "SHOW DATABASES LIKE 'shop'")?, "");
    let loaded: Value = serde_json::from_str(&import(cluster, DUMP, &["--json"])?)?;
    assert_eq!((&loaded["mapped"], &loaded["rows"]), (&planned["mapped"], &5.into()));
    assert!(loaded["mapped"].to_string().contains("ROW_FORMAT=COMPRESSED"));
    assert_eq!(
        sql(
            cluster,
            "SELECT path, HEX(content), firsts.id FROM shop.files, shop.firsts"
        )?,
        "it's; COLLATE utf8mb4_0900_ai_ci ROW_FORMAT=COMPRESSED */\t00275C0D0A1A3B\t1"
    );
    let insert = |values| {
        sql(
            cluster,
            &format!("INSERT INTO shop.customers (name, mail) VALUES ({values})"),
        )
    };
    insert("'a  ', 'c@x'")?;
    let token = "SELECT HEX(token) LIKE CONCAT('1%', UPPER(RIGHT(UUID(), 12))) FROM shop.customers WHERE mail = 'c@x'";
    assert_eq!(sql(cluster, token)?, "1");
    let generated = r"CREATE TABLE g (n int, t text AS (concat(_utf8mb4'ö🍣\'\\', n))); INSERT INTO g (n) VALUES (1);";
    import(cluster, generated.as_bytes(), &["--database", "shop"])?;
    assert_eq!(sql(cluster, "SELECT HEX(t) FROM shop.g")?, "C3B6F09F8DA3275C31");
    for (values, reason) in [
        ("'A', NULL", "Duplicate"),
        ("'d', 'B@X'", "folded"),
        ("'d', 'x'", "has_at"),
    ] {
        assert!(error_of(insert(values)).contains(reason), "{values}");
    }
    Ok(())
}

fn a_failed_import_says_what_it_has_loaded(cluster: &Cluster) -> Result<()> {
    let dump =
        b"CREATE TABLE t (b blob);\nINSERT INTO t VALUES ('\xff\xfe');\nINSERT INTO absent VALUES (1);\nDROP TABLE t;";
    let error = error_of(import(cluster, dump, &["--database", "other"]));
    assert!(
        error.contains("line 3:") && error.contains("tables: 1, rows: 1"),
        "{error}"
    );
    assert_eq!(sql(cluster, "SELECT HEX(b) FROM other.t")?, "FFFE");
    let lossy = b"SET sql_mode = ''; CREATE TABLE u (t text); INSERT INTO u VALUES ('caf\xe9s');";
    assert!(error_of(import(cluster, lossy, &["--database", "other"])).contains("another value"));
    Ok(())
}

fn a_restricted_master_user_calls_the_procedures(cluster: &Cluster) -> Result<()> {
    let (password, administrator) = (
        cluster.directory().with_file_name("password"),
        Address::of(cluster.url())?,
    );
    std::fs::write(&password, "of-the-master")?;
    let mut command = cluster.borealis_command(&["password", "set-master", "master", "--restricted"]);
    assert!(command.stdin(std::fs::File::open(password)?).output()?.status.success());
    let master = Address {
        user: "master".to_owned(),
        password: "of-the-master".to_owned(),
        ..administrator
    };
    let mut victim = Session::open(&master)?;
    master.sql(&format!(
        "CALL mysql.rds_kill({})",
        victim.sql("SELECT CONNECTION_ID()")?
    ))?;
    assert!(victim.sql("DO 1").is_err());
    sql(
        cluster,
        "SET GLOBAL log_output = 'TABLE', slow_query_log = 1; SET slow_query_log = 1, long_query_time = 0; DO 7",
    )?;
    let rotated = "CALL mysql.rds_rotate_slow_log; SELECT COUNT(*) FROM mysql.slow_log_backup WHERE sql_text = 'DO 7'";
    assert_eq!(master.sql(rotated)?, "1");
    master.sql("CALL mysql.rds_set_configuration('binlog retention hours', 48)")?;

    let set_source = format!(
        "CALL mysql.rds_set_external_source('127.0.0.1', {}, 'o''neil', 'x', 'bin.000001', 4, 0)",
        master.port
    );
    for (statement, code) in [
        (set_source.as_str(), "1227"),
        ("ALTER USER 'mariadb.sys'@'0.0.0.0' ACCOUNT UNLOCK", "1396"),
        ("DROP PROCEDURE mysql.rds_kill", "1227"),
        (
            "ALTER PROCEDURE mysql.rds_set_external_source SQL SECURITY DEFINER",
            "1227",
        ),
        ("ALTER PROCEDURE sys.execute_prepared_stmt SQL SECURITY DEFINER", "1227"),
        ("CALL mysql.rds_set_configuration('binlog retention hours', 0)", "1644"),
        ("CALL mysql.rds_skip_repl_error", "1644"),
    ] {
        let error = error_of(master.sql(statement));
        assert!(error.contains(code), "{statement}: {error}");
    }
    master.sql("CREATE PROCEDURE shop.p() DO 1; ALTER PROCEDURE shop.p COMMENT 'own'; DROP PROCEDURE shop.p")?;
    sql(cluster, &set_source)?;
    assert!(
        master
            .sql("CALL mysql.rds_start_replication; SHOW SLAVE STATUS")?
            .contains("o'neil")
    );
    assert_eq!(
        master.sql("CALL mysql.rds_reset_external_source; SHOW SLAVE STATUS")?,
        ""
    );
    Ok(())
}
