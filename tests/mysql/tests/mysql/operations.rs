//! Clones, backtracks, restores, settings and passwords.

use anyhow::{Context, Result, ensure};
use harness::{Cluster, SOON};

use crate::{checked, error_of, replace_writer, sql, up};

const TABLE: &str = "CREATE DATABASE shop; USE shop; CREATE TABLE t (id INT PRIMARY KEY AUTO_INCREMENT, body TEXT);
    INSERT t WITH RECURSIVE s (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s WHERE n < 900) SELECT n, REPEAT(MD5(n), 50) FROM s;
    ALTER TABLE t ADD KEY (body(99)); INSERT t VALUES (5000, ''); DELETE FROM t WHERE id = 5000";
const NEXT_ID: &str = "INSERT shop.t (body) VALUES (''); SELECT LAST_INSERT_ID()";

#[test]
#[ignore = "repeats a scenario of MariaDB"]
fn a_dropped_database_is_back_by_clone_backtrack_and_restore() -> Result<()> {
    let Some(cluster) = up("y-time", &[])? else {
        return Ok(());
    };
    let url = cluster.url();
    cluster.back_up_beside()?;
    sql(url, TABLE)?;
    let (before, status) = (checked(url, "shop")?, cluster.status()?);
    let lsn = status["volume"]["durable_lsn"].as_str().context("an LSN")?;
    sql(url, "DROP DATABASE shop")?;
    cluster.borealis(&["backup", "now"])?;

    for command in ["clone", "restore"] {
        let output = cluster.borealis(&[command, command, "--at", lsn])?;
        let copy = &cluster.printed_endpoint(&output)?;
        assert_eq!(checked(copy, "shop")?, before, "{command}");
        assert_eq!(
            sql(copy, &format!("{NEXT_ID}; SELECT @@event_scheduler"))?,
            "5001\nOFF",
            "{command}"
        );
        let (_, address) = copy.rsplit_once('@').context("an address")?;
        let error = error_of(sql(&format!("mysql://admin:{}@{address}", cluster.password()), "DO 0"));
        ensure!(error.contains("Access denied"), "{error}");
    }
    cluster.borealis(&["backtrack", "--to", lsn])?;
    assert_eq!(checked(url, "shop")?, before);
    assert_eq!(sql(url, NEXT_ID)?, "5001");
    Ok(())
}

#[test]
fn settings_are_reloaded_and_no_statement_locks_the_owner_out() -> Result<()> {
    let Some(mut cluster) = up("y-settings", &[])? else {
        return Ok(());
    };
    let file = cluster.directory().join("mysql.cnf");
    for (text, reason) in [
        ("innodb-doublewrite = on", "is set by Borealis"),
        ("max_conections = 9", "max_conections"),
        ("# Settings\rrequire_secure_transport = on\r", "carriage returns"),
    ] {
        std::fs::write(&file, text)?;
        let error = cluster.refusal(&["reload"])?;
        ensure!(error.contains(reason), "{error}");
    }
    std::fs::write(
        &file,
        "\u{feff}max_connections = 77\r\nsort-buffer-size = 1M\r\nback_log = 9\r\n",
    )?;
    let output = cluster.borealis(&["reload"])?;
    ensure!(
        output.contains("back_log") && !output.contains("max_connections"),
        "{output}"
    );
    assert_eq!(
        sql(cluster.url(), "SELECT @@max_connections, @@sort_buffer_size")?,
        "77\t1048576"
    );

    cluster.borealis(&["parameter", "set", "max_connections=88", "default_time_zone=+02:00"])?;
    let managed = "SELECT @@max_connections, @@time_zone";
    cluster.wait_for("the parameters", SOON, |cluster| {
        Ok(sql(cluster.url(), managed)? == "88\t+02:00")
    })?;

    sql(
        cluster.url(),
        "DROP PROCEDURE mysql.rds_show_configuration; DROP USER 'borealis.sys'@localhost",
    )?;
    replace_writer(&cluster, &["restart"])?;
    let show = "CALL mysql.rds_show_configuration";
    cluster.wait_for("the procedures", SOON, |cluster| {
        Ok(sql(cluster.url(), show)?.starts_with("binlog retention hours"))
    })?;
    a_rotation_keeps_one_previous_password_for_its_grace_period(&mut cluster)?;
    ensure!(!cluster.log("instance-1")?.contains("certificate.reload"));
    sql(cluster.url(), "DROP USER admin")?;
    cluster.borealis(&["password", "reset"])?;
    cluster.connect()?;
    let mut client = cluster.borealis_command(&["sql"]);
    let output = client
        .args(["--", "-Ne", "SELECT @@back_log, CURRENT_USER()"])
        .output()?;
    assert_eq!(String::from_utf8(output.stdout)?, "9\tadmin@%\n");
    Ok(())
}

fn a_rotation_keeps_one_previous_password_for_its_grace_period(cluster: &mut Cluster) -> Result<()> {
    let accepts = |url: &str| match sql(url, "DO 1") {
        Err(error) if format!("{error:#}").contains("Access denied") => Ok(false),
        outcome => outcome.map(|_| true),
    };
    let mut rotate = |grace: &str| {
        let previous = cluster.url().to_owned();
        cluster.borealis(&["password", "rotate", "--grace", grace])?;
        cluster.connect().map(|()| previous)
    };
    let (first, second) = (rotate("1h")?, rotate("1h")?);
    replace_writer(cluster, &["kill", "writer"])?;
    ensure!(!accepts(&first)? && accepts(&second)? && accepts(cluster.url())?);
    let third = cluster.url().to_owned();
    cluster.borealis(&["password", "rotate", "--grace", "1s"])?;
    cluster.connect()?;
    cluster.wait_for("the end of the grace period", SOON, |_| Ok(!accepts(&third)?))?;
    ensure!(accepts(cluster.url())?);
    Ok(())
}

#[test]
fn the_log_changes_its_capacity_only_in_a_restart() -> Result<()> {
    let Some(cluster) = up("y-capacity", &[])? else {
        return Ok(());
    };
    let url = cluster.url();
    sql(url, TABLE)?;
    let error = error_of(sql(url, "SET GLOBAL innodb_redo_log_capacity = 8388608"));
    ensure!(error.contains("read only variable"), "{error}");
    std::fs::write(cluster.directory().join("mysql.cnf"), "innodb_redo_log_capacity = 8M\n")?;
    let said = cluster.borealis(&["reload"])?;
    ensure!(said.contains("innodb_redo_log_capacity"), "{said}");
    replace_writer(&cluster, &["restart"])?;
    // The statement has three times as much log.
    let update = "UPDATE shop.t SET body = REPEAT(MD5(id), 900); SELECT @@innodb_redo_log_capacity";
    assert_eq!(sql(url, update)?, "8388608");
    let before = checked(url, "shop")?;
    replace_writer(&cluster, &["kill", "writer"])?;
    assert_eq!(checked(url, "shop")?, before);
    Ok(())
}

#[test]
fn a_serverless_instance_resizes_its_buffer_pool_and_pauses() -> Result<()> {
    let Some(cluster) = up("y-serverless", &[])? else {
        return Ok(());
    };
    let url = cluster.url();
    sql(url, TABLE)?;
    let before = checked(url, "shop")?;
    for (capacity, mib) in [("2", "1024"), ("0.5", "256")] {
        cluster.borealis(&["capacity", capacity])?;
        let size = "SELECT @@innodb_buffer_pool_size >> 20";
        cluster.wait_for("the size of the buffer pool", SOON, |_| {
            let found = sql(url, size)?;
            ensure!(found == mib, "it has {found} MiB");
            Ok(true)
        })?;
    }
    cluster.borealis(&["capacity", "0.5-1", "--pause-after", "1s"])?;
    cluster.wait_for("a pause", SOON, |cluster| {
        Ok(cluster.status()?["instances"][0]["state"] == "auto-paused")
    })?;
    assert_eq!(checked(url, "shop")?, before);
    Ok(())
}
