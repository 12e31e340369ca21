//! Encrypted backups: re-encryption of an existing repository, copies, shares, and restores with and without the master key.

use std::fs::{File, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use harness::bucket::{Relay, SECRET, Server, command, isolate};
use harness::{Cluster, SOON, marker};

use crate::backup::backups::{Noted, Shelf, change, check, check_restore, files, refused, report};
use crate::backup::buckets::succeeds;

/// A cluster with the marker in a table, an index and a setting.
fn with_marker(name: &str, marker: &str) -> Result<Cluster> {
    let cluster = Cluster::up(name, &[])?;
    cluster.script(&format!(
        "CREATE TABLE t (id serial PRIMARY KEY, filler text); CREATE EXTENSION amcheck;
         CREATE TABLE secrets (secret text PRIMARY KEY); INSERT INTO secrets VALUES ('{marker}');
         ALTER SYSTEM SET application_name = '{marker}';"
    ))?;
    Ok(cluster)
}

fn new_key(cluster: &Cluster, shelf: &Shelf, name: &str) -> Result<String> {
    let path = shelf.path(name).display().to_string();
    cluster.borealis(&["encryption", "generate-key", &path])?;
    Ok(format!("file:{path}"))
}

fn new_store(shelf: &Shelf, name: &str) -> Result<String> {
    std::fs::create_dir(shelf.path(name))?;
    std::fs::set_permissions(shelf.path(name), Permissions::from_mode(0o777))?;
    Ok(shelf.url(name))
}

fn find(text: &str, folder: PathBuf) -> Result<Vec<PathBuf>> {
    marker::find(text.as_bytes(), &[folder])
}

fn wait_for_reencryption(cluster: &Cluster) -> Result<()> {
    let data_key =
        serde_json::from_str::<serde_json::Value>(&cluster.borealis(&["encryption", "--json"])?)?["data_key"].take();
    cluster.wait_for("the backup's re-encryption", SOON, |cluster| {
        let progress = &report(cluster)?["archive"]["encryption"];
        Ok(progress["active_key"] == data_key && progress["pending_bytes"] == 0)
    })?;
    Ok(())
}

#[test]
fn a_reencrypted_backup_hides_its_data_and_is_restored_only_with_the_master_key() -> Result<()> {
    let (shelf, marker) = (Shelf::new("encrypted-store")?, marker::random());
    let mut cluster = with_marker("encrypted-backup", &marker)?;
    let (first, second) = (
        new_key(&cluster, &shelf, "first.key")?,
        new_key(&cluster, &shelf, "second.key")?,
    );
    cluster.borealis(&["backup", "to", &shelf.url("shop"), "--every", "1s"])?;
    cluster.borealis(&["snapshot", "create", "kept"])?;
    let early = change(&cluster, 100)?;
    change(&cluster, 100)?;
    ensure!(
        2 <= find(&marker, shelf.path("shop"))?.len(),
        "the search finds the table and the setting"
    );

    cluster.borealis(&["encryption", "on", "--key", &first, "--no-wait"])?;
    cluster.kill_everything()?;
    cluster.start()?;
    cluster.sql(&format!("INSERT INTO secrets VALUES ('later {marker}')"))?;
    cluster.borealis(&["backup", "now"])?;
    wait_for_reencryption(&cluster)?;
    assert_eq!(find(&marker, shelf.path("shop"))?, [] as [PathBuf; 0]);
    ensure!(!find(&first, shelf.path("shop/lists"))?.is_empty());

    cluster.borealis(&["encryption", "rotate", "--key", &second, "--no-wait"])?;
    wait_for_reencryption(&cluster)?;
    ensure!(
        find(&first, shelf.path("shop/lists"))?.is_empty(),
        "an envelope under the former master key is left"
    );
    ensure!(
        cluster
            .borealis(&["snapshot", "list"])?
            .contains(&format!("encrypted under {second}"))
    );
    cluster.kill_everything()?;
    drop(cluster);
    restore_with_moved_key(&shelf, &first, &early)
}

fn restore_with_moved_key(shelf: &Shelf, former: &str, noted: &Noted) -> Result<()> {
    std::fs::rename(shelf.path("second.key"), shelf.path("moved.key"))?;
    let (mut cluster, url) = (Cluster::prepare("encrypted-restore", &[])?, shelf.url("shop"));
    let (port, objects) = (cluster.port().to_string(), files(&shelf.path("shop/data"))?);
    let up = || cluster.borealis_command(&["up", "--port", &port, "--restore", &url]);
    refused(&mut up(), "second.key is unavailable")?;
    refused(up().args(["--backup-key", former]), "is the wrong master key")?;
    ensure!(!cluster.directory().join("cluster.json").exists());
    ensure!(
        cluster
            .borealis(&["backup", "verify", "--from", &url])?
            .contains("1 of 1 are intact")
    );
    assert_eq!(files(&shelf.path("shop/data"))?, objects);

    let moved = format!("file:{}", shelf.path("moved.key").display());
    cluster.start_with(&["--restore", &url, "--at", &noted.at, "--backup-key", &moved])?;
    ensure!(cluster.borealis(&["encryption"])?.contains(&moved));
    check(cluster.url(), noted)
}

#[test]
#[ignore = "takes minutes"]
fn a_shared_copy_under_another_master_key_needs_no_key_of_its_source() -> Result<()> {
    let (shelf, marker) = (Shelf::new("encrypted-bucket")?, marker::random());
    let cluster = with_marker("encrypted-shares", &marker)?;
    let (own, partner) = (
        new_key(&cluster, &shelf, "own.key")?,
        new_key(&cluster, &shelf, "partner.key")?,
    );
    let server = Server::start(&shelf.path("server"))?;
    let url = Relay::default().start(&server)?;
    server.wait_until_ready(&cluster)?;
    let in_bucket = |arguments: &[&str]| succeeds(&mut command(&cluster, arguments, (&url, SECRET)));
    in_bucket(&["backup", "to", "s3://backups/shop", "--every", "1s"])?;
    let kept = change(&cluster, 100)?;
    cluster.borealis(&["snapshot", "create", "kept"])?;
    cluster.borealis(&["snapshot", "share", "kept"])?;

    cluster.borealis(&["encryption", "on", "--key", &own, "--no-wait"])?;
    cluster.wait_for("the reason", SOON, |cluster| {
        Ok(cluster.borealis(&["encryption"])?.contains("a share link keeps"))
    })?;
    ensure!(!find(&marker, shelf.path("server/data/backups"))?.is_empty());
    std::fs::remove_dir_all(shelf.path("server/data/backups/shop/shares"))?;
    wait_for_reencryption(&cluster)?;
    for _ in 0..2 {
        in_bucket(&[
            "snapshot",
            "copy",
            "kept",
            "--to",
            "s3://backups/partner",
            "--key",
            &partner,
        ])?;
    }
    // The rest of the folder has the objects that MinIO has deleted and not yet purged.
    ensure!(find(&marker, shelf.path("server/data/backups"))?.is_empty());
    ensure!(find(&own, shelf.path("server/data/backups/partner"))?.is_empty());

    std::fs::write(
        shelf.path("link"),
        in_bucket(&["snapshot", "share", "kept", "--from", "s3://backups/partner"])?,
    )?;
    cluster.kill_everything()?;
    std::fs::remove_file(shelf.path("own.key"))?;
    let recipient = Cluster::up("recipient", &[])?;
    let mut restore = recipient.borealis_command(&["restore", "gift", "--from", "-"]);
    refused(
        isolate(&mut restore).stdin(File::open(shelf.path("link"))?),
        "is encrypted under the master key",
    )?;
    let said = succeeds(restore.args(["--key", &partner]).stdin(File::open(shelf.path("link"))?))?;
    ensure!(said.contains("are read from the store when needed"), "{said}");
    check(&recipient.printed_endpoint(&said)?, &kept)
}

#[test]
fn the_snapshots_of_a_removed_encrypted_cluster_are_copied_restored_exported_and_pruned() -> Result<()> {
    let (shelf, marker) = (Shelf::new("encrypted-copies")?, marker::random());
    let cluster = with_marker("removal", &marker)?;
    let (key, url) = (new_key(&cluster, &shelf, "shop.key")?, shelf.url("shop"));
    let kept = change(&cluster, 100)?;
    cluster.borealis(&["backup", "to", &shelf.url("plain")])?;
    cluster.borealis(&["backup", "now"])?;
    refused(
        &mut cluster.borealis_command(&["restore", "shop", "--backup-key", &key]),
        "is not encrypted",
    )?;
    cluster.borealis(&["restore", "shop", "--key", &key])?;
    let in_shop = |arguments: &[&str]| cluster.borealis(&[arguments, &["--cluster", "shop"]].concat());
    in_shop(&["backup", "to", &url])?;
    in_shop(&["snapshot", "create", "kept"])?;
    in_shop(&["backup", "off"])?;
    ensure!(in_shop(&["encryption"])?.contains(&format!("the earlier backup repository {url}")));
    cluster.borealis(&["cluster", "stop", "shop"])?;
    cluster.borealis(&["cluster", "remove", "shop"])?;

    let (copies, lake) = (new_store(&shelf, "copies")?, new_store(&shelf, "lake")?);
    cluster.borealis(&["snapshot", "copy", "kept", "--from", &url, "--to", &copies])?;
    ensure!(marker::find(marker.as_bytes(), &[shelf.path("shop"), shelf.path("copies")])?.is_empty());
    check_restore(
        &cluster,
        &["--from", &copies, "--snapshot", "kept", "--fetch-first"],
        &kept,
    )?;
    cluster.borealis(&["backup", "prune", &copies, "--snapshot", "kept"])?;
    ensure!(files(&shelf.path("copies/data"))?.is_empty());
    cluster.borealis(&[
        "snapshot", "export", "kept", "--from", &url, "--to", &lake, "--table", "secrets",
    ])?;
    assert_eq!(find(&marker, shelf.path("lake"))?.len(), 1);
    Ok(())
}
