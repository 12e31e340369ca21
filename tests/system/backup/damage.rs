//! A store that loses objects, corrupts them or goes back in time.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::exposition::scrape;
use harness::{Cluster, SOON, run_tool};
use serde_json::{Value, json};

use crate::backup::backups::{Shelf, change, check_restore, files, refused, report, with_table};

fn archive(cluster: &Cluster) -> Result<Value> {
    Ok(report(cluster)?["archive"].take())
}

fn metric(cluster: &Cluster, name: &str) -> Result<f64> {
    scrape(report(cluster)?["metrics"].as_str().context("an address")?)?.value(name)
}

/// Flips a bit in an object of the newest base backup, and returns the object with its former content.
fn corrupt_base(shelf: &Shelf) -> Result<(PathBuf, Vec<u8>)> {
    let is_large = |path: &PathBuf| path.metadata().is_ok_and(|file| 4 << 20 < file.len());
    let object = files(&shelf.path("shop/data"))?
        .into_iter()
        .rfind(is_large)
        .context("a large object")?;
    let (intact, mut corrupt) = (fs::read(&object)?, fs::read(&object)?);
    corrupt[500_000] ^= 1;
    fs::write(&object, corrupt)?;
    Ok((object, intact))
}

#[test]
fn lost_objects_are_noticed_shown_and_replaced() -> Result<()> {
    let (shelf, cluster) = (Shelf::new("shelf")?, with_table("damage", "0")?);
    cluster.borealis(&["backup", "to", &shelf.url("shop"), "--every", "1h"])?;
    cluster.borealis(&["snapshot", "create", "first"])?;
    ensure!(archive(&cluster)?["damage"].is_null());
    a_request_waits_for_a_process_that_is_slow_to_listen(&cluster)?;
    the_store_goes_back(&cluster, &shelf)?;
    a_lifecycle_rule_deletes_the_base(&cluster, &shelf)?;
    objects_are_corrupted(&cluster, &shelf)
}

fn a_request_waits_for_a_process_that_is_slow_to_listen(cluster: &Cluster) -> Result<()> {
    let [socket, hidden] = ["run/backup.status", "hidden"].map(|name| cluster.directory().join(name));
    fs::rename(&socket, &hidden)?;
    let requests = [
        &["backup", "now"][..],
        &["backup", "now", "--dry-run"],
        &["snapshot", "create", "waited"],
    ]
    .map(|arguments| cluster.borealis_command(arguments).spawn());
    // This is longer than a request waits for a stopped process.
    std::thread::sleep(Duration::from_secs(5));
    fs::rename(&hidden, &socket)?;
    for request in requests {
        ensure!(request?.wait()?.success());
    }
    cluster.borealis(&["snapshot", "remove", "waited", "--yes"]).map(drop)
}

fn the_store_goes_back(cluster: &Cluster, shelf: &Shelf) -> Result<()> {
    // The process may be deleting the objects of a removed snapshot, which would make `cp` fail.
    cluster.borealis(&["stop", "backup"])?;
    run_tool(
        Command::new("cp")
            .arg("-a")
            .args([shelf.path("shop"), shelf.path("replica")]),
    )?;
    cluster.borealis(&["start", "backup"])?;
    for _ in 0..3 {
        change(cluster, 10)?;
        cluster.borealis(&["backup", "now"])?;
    }
    fs::rename(shelf.path("shop"), shelf.path("primary"))?;
    fs::rename(shelf.path("replica"), shelf.path("shop"))?;
    cluster.borealis(&["backup", "to", &shelf.url("shop")])?;
    let (noted, said) = (change(cluster, 10)?, cluster.borealis(&["backup", "now"])?);
    ensure!(said.contains("the store went back in time"), "{said}");
    check_restore(cluster, &[], &noted)
}

/// The check at the start finds it. The replacement has to wait for the control process, so the damaged state can be observed.
fn a_lifecycle_rule_deletes_the_base(cluster: &Cluster, shelf: &Shelf) -> Result<()> {
    cluster.borealis(&["stop", "backup"])?;
    cluster.borealis(&["stop", "control"])?;
    for object in files(&shelf.path("shop/data"))? {
        if object.to_string_lossy().contains("/000000000002-") {
            fs::remove_file(object)?;
        }
    }
    cluster.borealis(&["start", "backup"])?;
    cluster.wait_for("the damage", SOON, |cluster| {
        Ok(archive(cluster)?["damage"]["needs_base"] == true)
    })?;
    assert_eq!(archive(cluster)?["spans"], json!([]));
    let said = cluster.borealis(&["status"])?;
    for words in [
        "no time can be restored",
        "restore of the newest state fails",
        "snapshot first is damaged",
    ] {
        ensure!(said.contains(words), "{said}");
    }
    assert_eq!(metric(cluster, "backup_damaged_snapshots")?, 1.0);
    ensure!(0.0 < metric(cluster, "backup_damaged_objects")?);

    cluster.borealis(&["start", "control"])?;
    cluster.wait_for("the new base backup", SOON, |cluster| {
        Ok(metric(cluster, "backup_failing")? == 0.0)
    })?;
    ensure!(cluster.borealis(&["snapshot", "list"])?.contains("damaged"));
    refused(
        &mut cluster.borealis_command(&["restore", "lost", "--snapshot", "first"]),
        "is missing",
    )?;
    refused(&mut cluster.borealis_command(&["backup", "verify"]), "first is not")?;
    cluster.borealis(&["snapshot", "remove", "first"])?;
    ensure!(cluster.borealis(&["backup", "verify"])?.contains("already known"));
    Ok(())
}

fn objects_are_corrupted(cluster: &Cluster, shelf: &Shelf) -> Result<()> {
    corrupt_base(shelf)?;
    let noted = change(cluster, 10)?;
    cluster.borealis(&["snapshot", "create", "safe"])?;

    let (object, intact) = corrupt_base(shelf)?;
    refused(&mut cluster.borealis_command(&["backup", "verify"]), "is damaged")?;
    // This interrupts the replacement.
    cluster.borealis(&["kill", "backup"])?;
    cluster.wait_for("the next backup process", SOON, |cluster| {
        cluster.borealis(&["backup", "now"]).map(|_| true)
    })?;
    assert_eq!(archive(cluster)?["damage"]["snapshots"], json!(["safe"]));
    check_restore(cluster, &["--fetch-first"], &noted)?;

    fs::write(object, intact)?;
    ensure!(cluster.borealis(&["backup", "verify"])?.contains("1 of 1 are intact"));
    assert_eq!(archive(cluster)?["damage"]["snapshots"], json!([]));
    Ok(())
}
