//! A copy leaves a full disk by itself, if it may.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::{Cluster, Ledger, SOON, SmallDisk};
use serde_json::Value;

/// Long enough for several decisions, of which there is one a second.
const A_WHILE: Duration = Duration::from_secs(6);
/// A disk of this size is full from the start: that of a copy should have more left.
const DISK_BYTES: u64 = 1 << 30;

fn segments(cluster: &Cluster, name: &str) -> Result<Option<u64>> {
    Ok(cluster.storage_node(name)?["segments"].as_u64())
}

#[test]
fn a_copy_leaves_a_full_disk_by_itself_if_it_may() -> Result<()> {
    let mut cluster = Cluster::prepare("heat", &[])?;
    cluster.start_with(&["--heat", "off"])?;
    cluster.borealis(&["storage", "add", "--zone", "a"])?;
    cluster.borealis(&["down"])?;
    let Some(disk) = SmallDisk::mount_if_permitted(&cluster.directory().join("storage/storage-1"), DISK_BYTES)? else {
        return Ok(());
    };
    // The machine's own disk may be fuller than a good one.
    let settings = cluster.directory().join("config/control.json");
    let mut control: Value = serde_json::from_slice(&std::fs::read(&settings)?)?;
    ensure!(control["heat"].is_null(), "{control}");
    cluster.start()?;
    cluster.connect()?;
    let ledger = Ledger::start_in_background(&cluster, 1)?;
    std::thread::sleep(A_WHILE);
    ensure!(segments(&cluster, "storage-7")? == Some(0), "it was turned off");
    ensure!(segments(&cluster, "storage-1")? == Some(1), "it was turned off");

    cluster.borealis(&["down"])?;
    control["heat"] = serde_json::json!({ "free_percent_min": 1 });
    std::fs::write(&settings, control.to_string())?;
    cluster.start()?;
    cluster.wait_for("the copy to move", SOON, |cluster| {
        Ok(segments(cluster, "storage-7")? == Some(1) && segments(cluster, "storage-1")? == Some(0))
    })?;
    let log = cluster.log_with("instance-1", "membership.rebalance")?;
    ensure!(log.contains("the disk of storage-1 has"), "why is not told");
    // There it stays.
    std::thread::sleep(A_WHILE);
    ensure!(segments(&cluster, "storage-7")? == Some(1));
    ledger.wait_for_more(20, SOON)?;
    ledger.settle(&cluster)?;
    // The disk goes before the cluster's directory is removed, and after those who use it.
    cluster.borealis(&["down"])?;
    drop(disk);
    Ok(())
}

#[test]
fn a_window_gives_way_to_a_disk_that_is_nearly_full_and_says_so() -> Result<()> {
    let mut cluster = Cluster::prepare("gives-way", &[])?;
    cluster.start_with(&["--heat", "off", "--retention", "72h"])?;
    cluster.sql("CREATE TABLE t AS SELECT 1 AS n")?;
    let (before, lsn) = ("SELECT clock_timestamp()", "SELECT pg_current_wal_lsn()");
    let (before, lsn) = (cluster.sql(before)?, cluster.sql(lsn)?);
    cluster.sql("CREATE TABLE later AS SELECT generate_series(1, 10000)")?;
    ensure!(cluster.status()?["volume"]["retention_gives_way"] == false);
    cluster.borealis(&["down"])?;
    let Some(disk) = SmallDisk::mount_if_permitted(&cluster.directory().join("storage/storage-1"), DISK_BYTES)? else {
        return Ok(());
    };
    cluster.start()?;
    cluster.wait_for("the floor to pass what the window would keep", SOON, |cluster| {
        cluster.sql("UPDATE t SET n = n + 1")?;
        let volume = cluster.status()?["volume"].take();
        let Some(floor) = volume["floor_lsn"].as_str() else {
            return Ok(false);
        };
        Ok(volume["retention_gives_way"] == true && cluster.sql(&format!("SELECT '{lsn}' < pg_lsn '{floor}'"))? == "t")
    })?;
    cluster.refusal(&["backtrack", "--to", &before])?;
    ensure!(cluster.sql("SELECT count(*) FROM later")? == "10000");
    cluster.borealis(&["down"])?;
    drop(disk);
    Ok(())
}
