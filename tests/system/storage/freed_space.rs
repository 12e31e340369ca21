//! The space of dropped data is freed although no new layer is written.

use std::fs;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, SOON, incompressible_rows};

use crate::control::{client, json};

/// Each table has this much, and cannot be compressed.
const TABLE_BYTES: u64 = 20_000_000;
const ROWS_COUNT: u64 = TABLE_BYTES / 1000;
const FULL_SEGMENTS_COUNT: u64 = 3;

/// What `borealis storage` says about `main`, in tables.
fn tables_in(cluster: &Cluster, field: &str) -> Result<u64> {
    let usage = json(cluster, &["storage", "--cluster", "main"])?;
    let bytes = usage["clusters"][0][field]
        .as_u64()
        .with_context(|| usage.to_string())?;
    Ok((bytes / FULL_SEGMENTS_COUNT + TABLE_BYTES / 3) / TABLE_BYTES)
}

/// `create` makes four tables and `s.kept`, and `remove` leaves nothing of the four.
fn hold_and_free(engine: &str, create: &[&str], remove: &[&str]) -> Result<()> {
    let mut cluster = Cluster::prepare("freed", &[])?;
    cluster.take_more_ports();
    cluster.start_with(&["--engine", engine, "--readers", "0"])?;
    let run = |cluster: &Cluster, statements: &[&str]| {
        let run_one = |statement: &&str| client(cluster, "main", engine == "mariadb", statement).map(drop);
        statements.iter().try_for_each(run_one)
    };
    run(&cluster, create)?;
    // A clone writes the memtables to layers.
    cluster.borealis(&["clone", "copy"])?;
    let (before, live) = (layer_bytes(&cluster)?, tables_in(&cluster, "live_bytes")?);
    ensure!(4 <= live, "{}", cluster.borealis(&["storage"])?);
    let wait_for = |field: &str| {
        cluster.wait_for(&format!("the tables in {field}"), SOON, |cluster| {
            let has_moved = 4 <= tables_in(cluster, field)? && tables_in(cluster, "live_bytes")? <= live - 4;
            ensure!(has_moved, "{}", cluster.borealis(&["storage"])?);
            Ok(true)
        })
    };
    run(&cluster, remove)?;
    wait_for("history_bytes")?;
    cluster.borealis(&["retention", "0"])?;
    wait_for("clone_bytes")?;
    ensure!(
        before <= layer_bytes(&cluster)? + TABLE_BYTES,
        "the clone's layers are gone"
    );

    cluster.borealis(&["cluster", "stop", "copy"])?;
    cluster.borealis(&["cluster", "remove", "copy"])?;
    let began = Instant::now();
    cluster.wait_for("90% of the tables to be freed", 2 * SOON, |cluster| {
        Ok(layer_bytes(cluster)? + 4 * TABLE_BYTES * 9 / 10 < before)
    })?;
    eprintln!("the space is free after {:.0?}", began.elapsed());
    cluster.kill_everything()?;
    cluster.borealis(&["up"])?;
    let query = |text| client(&cluster, "main", engine == "mariadb", text);
    assert_eq!(query("SELECT n FROM s.kept")?, "7");
    assert_eq!(query("SELECT count(*) FROM s.truncated")?, "0");
    Ok(())
}

#[test]
fn dropped_and_truncated_tables_free_their_layers() -> Result<()> {
    let mut cluster = Cluster::prepare("freed", &[])?;
    cluster.start_with(&["--retention", "0"])?;
    cluster.sql(&format!(
        "CREATE TABLE dropped AS {}; CREATE TABLE kept AS SELECT 7; CREATE TABLE truncated AS TABLE dropped",
        incompressible_rows(ROWS_COUNT)
    ))?;
    // A shutdown writes the memtables to layers.
    cluster.borealis(&["down"])?;
    cluster.start()?;
    let before = layer_bytes(&cluster)?;
    cluster.sql("DROP TABLE dropped; TRUNCATE truncated")?;
    cluster.wait_for("90% of both tables to be freed", 2 * SOON, |cluster| {
        Ok(layer_bytes(cluster)? + 2 * TABLE_BYTES * 9 / 10 < before)
    })?;
    cluster.kill_everything()?;
    cluster.start()?;
    assert_eq!(cluster.sql("SELECT (TABLE kept), count(*) FROM truncated")?, "7|0");
    Ok(())
}

#[test]
#[ignore = "writes hundreds of megabytes"]
fn postgresql_frees_dropped_truncated_and_rewritten_tables_after_their_last_clone() -> Result<()> {
    let create = [
        &format!(
            "CREATE SCHEMA s; CREATE TABLE s.kept AS SELECT 7 n; CREATE TABLE dropped AS {}",
            incompressible_rows(ROWS_COUNT)
        ),
        "CREATE DATABASE other TEMPLATE postgres",
        "CREATE TABLE s.truncated AS TABLE dropped; CREATE TABLE rewritten AS TABLE dropped",
    ];
    let remove = [
        "DROP TABLE dropped; TRUNCATE s.truncated; DELETE FROM rewritten",
        "VACUUM FULL rewritten",
        "DROP DATABASE other",
    ];
    hold_and_free("postgresql", &create, &remove)
}

#[test]
#[ignore = "writes hundreds of megabytes"]
fn mariadb_frees_dropped_truncated_and_rewritten_tables_after_their_last_clone() -> Result<()> {
    let create = [
        "CREATE SCHEMA s; CREATE SCHEMA other; USE s; CREATE TABLE kept SELECT 7 n;
         CREATE TABLE dropped (n int, v blob) SELECT seq n, random_bytes(1000) v FROM seq_1_to_20480;
         CREATE TABLE truncated SELECT * FROM dropped; CREATE TABLE rewritten SELECT * FROM dropped;
         CREATE TABLE other.t SELECT * FROM dropped",
    ];
    let remove =
        ["USE s; DROP TABLE dropped; TRUNCATE truncated; ALTER TABLE rewritten DROP v, FORCE; DROP SCHEMA other"];
    hold_and_free("mariadb", &create, &remove)
}

/// The most that any node has. A file may be removed meanwhile.
fn layer_bytes(cluster: &Cluster) -> Result<u64> {
    fs::read_dir(cluster.directory().join("storage"))?.try_fold(0, |most, node| {
        let folder = node?.path().join("layers");
        if !folder.try_exists()? {
            return Ok(most);
        }
        let files = fs::read_dir(folder)?;
        Ok(files
            .filter_map(|file| Some(file.ok()?.metadata().ok()?.len()))
            .sum::<u64>()
            .max(most))
    })
}
