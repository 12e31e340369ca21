//! A table fills the disk. That is an ordinary error, and writes resume once the table is dropped.

use anyhow::{Context, Result, ensure};
use harness::ext4::Ext4Disk;
use harness::{Cluster, SOON, SmallDisk, incompressible_rows};
use metadata_store::{RedbStore, Store, Transaction};
use serde_json::Value;
use stock_postgresql::Scratch;

const DISK_MEGABYTES: u64 = 5000;
/// The reserve, and room for a small table.
const FREE_MEGABYTES: u64 = 1024 + 500;

fn fill_restart_and_drop(engine: &str, column: &str, rows: &str, message: &str) -> Result<()> {
    // The cluster has to end before its disk does.
    let disk;
    let cluster = Cluster::prepare("full", &[])?;
    let folder = cluster.directory().parent().context("the test's folder")?;
    disk = Ext4Disk::mount_if_permitted(folder, DISK_MEGABYTES);
    let Some(disk) = &disk else { return Ok(()) };
    cluster.borealis(&["up", "--engine", engine, "--port", &cluster.port().to_string()])?;
    let sql = |text: &str| crate::control::client(&cluster, "main", engine == "mariadb", text);
    sql(&format!(
        "CREATE SCHEMA s; CREATE TABLE s.kept AS SELECT 7 n; CREATE TABLE s.other (n int PRIMARY KEY);
         CREATE TABLE s.seed (v {column}); INSERT INTO s.seed {rows}"
    ))?;
    disk.fill(FREE_MEGABYTES)?;
    // The alarm takes a minute.
    if test_support::is_long() {
        cluster.wait_for("the alarm, while tables can still grow", SOON, |cluster| {
            let alarms = crate::control::list(cluster, &["alarm"])?;
            let is_raised = |alarm: &Value| alarm["name"] == "storage-disk-full" && alarm["state"] == "alarm";
            Ok(alarms.iter().any(is_raised) && cluster.status()?["volume"]["is_full"] == false)
        })?;
    }
    let grow = || sql("INSERT INTO s.junk SELECT * FROM s.seed");
    let is_full = || anyhow::Ok(cluster.status()?["volume"]["is_full"] == true);
    for _ in 0..test_support::scaled(1, 5) {
        sql(&format!("CREATE TABLE s.junk (v {column})"))?;
        cluster.wait_for("writes to resume", 2 * SOON, |_| Ok(!is_full()? && grow().is_ok()))?;
        // The first refusals rest on an estimate.
        let mut refusals_count = 0;
        while refusals_count < 5 {
            let Err(error) = grow() else {
                refusals_count = 0;
                continue;
            };
            ensure!(format!("{error:#}").contains(message), "{error:#}");
            refusals_count += 1;
            std::thread::sleep(std::time::Duration::from_secs(1));
        }
        cluster.borealis(&["down"])?;
        cluster.borealis(&["up"])?;
        assert_eq!(sql("SELECT n FROM s.kept")?, "7");
        sql("TRUNCATE s.other; DROP TABLE s.junk")?;
    }
    cluster.wait_for("room for a table", 2 * SOON, |_| {
        Ok(sql("CREATE TABLE s.last AS SELECT * FROM s.seed").is_ok())
    })?;
    for node in 1..=6 {
        let log = cluster.log(&format!("storage-{node}"))?;
        ensure!(!log.contains("disk is full"), "{log}");
    }
    Ok(())
}

#[test]
fn postgresql_survives_a_table_that_fills_the_disk() -> Result<()> {
    let rows = incompressible_rows(8000);
    fill_restart_and_drop("postgresql", "bytea", &rows, "No space left on the storage nodes")
}

#[test]
#[ignore = "repeats the filling of a disk on another engine"]
fn mariadb_survives_a_table_that_fills_the_disk() -> Result<()> {
    fill_restart_and_drop(
        "mariadb",
        "blob",
        "SELECT random_bytes(1000) FROM s.seq_1_to_8000",
        "is full",
    )
}

#[test]
fn a_table_is_dropped_after_another_program_has_taken_every_free_byte() -> Result<()> {
    let disk;
    let mut cluster = Cluster::prepare("taken", &[])?.without_reader();
    let folder = cluster.directory().parent().context("the test's folder")?;
    disk = Ext4Disk::mount_if_permitted(folder, DISK_MEGABYTES);
    let Some(disk) = &disk else { return Ok(()) };
    cluster.start()?;
    cluster.sql(&format!(
        "CREATE TABLE kept AS SELECT 7 n; CREATE TABLE junk AS {}",
        incompressible_rows(30_000)
    ))?;
    // The next server's WAL file has no blocks beyond its last record.
    cluster.kill_writer()?;
    let started = cluster.sql("SELECT pg_postmaster_start_time()")?;
    disk.fill(0)?;
    cluster.sql("SELECT pg_logical_emit_message(true, 'full', repeat('x', 100000))")?;
    assert_eq!(cluster.sql("SELECT pg_postmaster_start_time()")?, started);
    // This needs new journal files.
    drop(cluster.sql("UPDATE junk SET string_agg = string_agg || 'x'"));
    cluster.borealis(&["retention", "0", "--yes"])?;
    cluster.kill_writer()?;
    assert_eq!(cluster.sql("TABLE kept")?, "7");
    assert_eq!(cluster.sql("DROP TABLE junk; UPDATE kept SET n = 8; TABLE kept")?, "8");
    Ok(())
}

#[test]
fn the_metadata_store_commits_again_after_a_write_has_failed() -> Result<()> {
    let scratch = Scratch::new("reopened");
    let folder = scratch.path("disk");
    std::fs::create_dir_all(&folder)?;
    let Some(disk) = SmallDisk::mount_if_permitted(&folder, 16 << 20)? else {
        return Ok(());
    };
    let store = RedbStore::open(&folder.join("store"))?;
    let put = |key: &str| {
        store.commit(&Transaction {
            put: vec![(key.to_owned(), "v".repeat(100_000))],
            ..Transaction::default()
        })
    };
    put("before")?;
    disk.fill()?;
    ensure!((0..200).any(|number| put(&format!("refused-{number}")).is_err()));
    std::fs::remove_file(disk.ballast())?;
    put("after")?;
    let entries = store.read("")?;
    ensure!(entries.get("before").is_some() && entries.get("after").is_some());
    Ok(())
}
