//! Clusters of both engines side by side, `main` as an ordinary one, and their desired state.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::{Cluster, SOON};
use serde_json::json;

use super::{code, json, names, pid_of, sql};

#[test]
fn both_engines_live_side_by_side_and_main_can_be_removed_and_created_again() -> Result<()> {
    let mut cluster = Cluster::up("side-by-side", &[])?;
    cluster.sql("CREATE TABLE t AS SELECT 7 AS n")?;
    let old_id = json(&cluster, &["cluster", "describe"])?["id"].clone();
    assert_eq!(
        code(
            &cluster,
            &["cluster", "create", "shop", "--engine", "mariadb", "--readers", "16"]
        )?,
        "limit-exceeded"
    );
    cluster.borealis(&["cluster", "create", "shop", "--engine", "mariadb"])?;
    let shop = |cluster: &Cluster, statements| {
        let mut client = cluster.borealis_command(&["sql", "--cluster", "shop"]);
        let output = client.args(["--", "-Ne", statements]).output()?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?.trim().to_owned())
    };
    shop(&cluster, "CREATE DATABASE shop; CREATE TABLE shop.t AS SELECT 8 AS n")?;
    cluster.borealis(&["clone", "copy"])?;

    cluster.borealis(&["cluster", "stop", "main"])?;
    cluster.borealis(&["cluster", "remove", "main"])?;
    assert_eq!(code(&cluster, &["reader", "add"])?, "not-found");
    cluster.borealis(&["down"])?;
    cluster.borealis(&["up"])?;
    assert_eq!(names(&cluster)?, ["shop", "copy"]);
    assert_eq!(shop(&cluster, "SELECT n FROM shop.t")?, "8");
    assert_eq!(sql(&cluster, "copy", "SELECT n FROM t")?, "7");
    cluster.borealis(&["status"])?;
    cluster.borealis(&["storage", "add"])?;
    cluster.borealis(&["storage", "remove", "storage-7"])?;
    cluster.borealis(&["restart", "storage-1"])?;

    // The running daemons' files come and go in the same directory.
    let (file, (sender, receiver)) = (cluster.directory().join("run/transient"), mpsc::channel::<()>());
    let changes = std::thread::spawn(move || {
        while receiver.recv_timeout(Duration::from_millis(1)) == Err(RecvTimeoutError::Timeout) {
            std::fs::remove_file(&file).or_else(|_| std::fs::write(&file, ""))?;
        }
        anyhow::Ok(())
    });
    cluster.borealis(&["clone", "main", "--from", "copy"])?;
    drop(sender);
    changes.join().expect("it does not panic")?;
    cluster.connect()?;
    assert_eq!(cluster.sql("SELECT n FROM t")?, "7");
    ensure!(json(&cluster, &["cluster", "describe"])?["id"] != old_id);
    Ok(())
}

#[test]
fn ids_tags_and_settings_are_in_the_store_and_outlast_a_failover_and_a_restart() -> Result<()> {
    let mut cluster = Cluster::up("desired", &[])?;
    cluster.borealis(&["endpoint", "add", "reports", "reader-1"])?;
    cluster.borealis(&["tag", "team=shop", "note=a=b ü"])?;
    cluster.borealis(&["tag", "--instance", "reader-1", "size=small"])?;
    assert_eq!(code(&cluster, &["tag", "kept=no", "--remove", "none"])?, "not-found");
    assert_eq!(code(&cluster, &["tag", "=empty"])?, "invalid-argument");
    let before = json(&cluster, &["cluster", "describe"])?;
    assert_eq!(before["tags"], json!({"team": "shop", "note": "a=b ü"}));
    assert_eq!(before["instances"][1]["tags"], json!({"size": "small"}));

    let version =
        |cluster: &Cluster| Ok(json(cluster, &["cluster", "describe"])?["settings"]["postgresql.conf"].as_u64());
    cluster.wait_for("the first version", SOON, |cluster| {
        version(cluster).map(|version| version.is_some())
    })?;
    let first = version(&cluster)?;
    let file = cluster.directory().join("postgresql.conf");
    std::fs::write(&file, std::fs::read_to_string(&file)? + "work_mem = 9MB\n")?;
    cluster.wait_for("the next version", SOON, |cluster| Ok(first < version(cluster)?))?;

    cluster.borealis(&["failover"])?;
    cluster.borealis(&["down"])?;
    cluster.start()?;
    let after = json(&cluster, &["cluster", "describe"])?;
    for field in ["id", "tags", "instances", "endpoints"] {
        assert_eq!(after[field], before[field], "{field}");
    }
    Ok(())
}

#[test]
fn commits_reads_and_logins_continue_without_the_control_process_and_the_agent() -> Result<()> {
    let cluster = Cluster::up("no-control", &[])?;
    let reader = cluster.borealis(&["connection-string", "reader"])?;
    for daemon in ["agent", "control"] {
        ensure!(
            std::process::Command::new("kill")
                .args(["-9", &pid_of(&cluster, daemon)?])
                .status()?
                .success()
        );
    }
    cluster.sql("CREATE TABLE t (n int)")?;
    for n in 1..=20 {
        cluster.sql(&format!("INSERT INTO t VALUES ({n})"))?;
    }
    cluster.wait_for("the rows on the reader", SOON, |cluster| {
        Ok(cluster
            .sql_at(reader.trim(), "SELECT count(*) FROM t")
            .is_ok_and(|count| count == "20"))
    })?;
    assert_eq!(code(&cluster, &["reader", "add"])?, "not-running");
    Ok(())
}
