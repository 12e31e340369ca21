//! The backup that every new cluster has, and what its restores begin with.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, SOON};
use stock_postgresql::{Scratch, Server};

use crate::backup::backups::Shelf;
use crate::control::{json, list, sql};

#[test]
fn a_new_cluster_has_a_day_of_history_that_no_command_deletes_and_a_clone_has_none() -> Result<()> {
    let mut cluster = Cluster::prepare("automatic", &[])?.without_reader();
    cluster.start()?;
    let backup = json(&cluster, &["backup"])?;
    assert_eq!(backup["keep_seconds"], 86_400);
    cluster.sql("CREATE TABLE t AS SELECT 7 n")?;
    cluster.borealis(&["backup", "now"])?;
    let at = cluster.sql("SELECT clock_timestamp()")?;
    cluster.sql("DROP TABLE t")?;

    // Another directory knows only the repository.
    let (url, stranger) = (
        backup["url"].as_str().context("a URL")?,
        Cluster::prepare("stranger", &[])?,
    );
    for from in [&cluster, &stranger] {
        let output = from.borealis_output(&["backup", "prune", url, "--history", "--yes"])?;
        ensure!(!output.status.success(), "{output:?}");
    }
    cluster.borealis(&["restore", "before", "--at", &at])?;
    assert_eq!(sql(&cluster, "before", "TABLE t")?, "7");

    cluster.borealis(&["clone", "copy"])?;
    cluster.borealis(&["cluster", "create", "plain", "--readers", "0", "--no-backup"])?;
    for (name, has_backup) in [("before", true), ("copy", false), ("plain", false)] {
        assert_eq!(
            json(&cluster, &["backup", "--cluster", name])?["url"].is_string(),
            has_backup,
            "{name}"
        );
    }
    Ok(())
}

#[test]
fn the_history_that_an_automatic_backup_leaves_ends_with_its_replacement_or_its_cluster() -> Result<()> {
    let shelf = Shelf::new("replacement")?;
    let mut cluster = Cluster::prepare("replaced", &[])?.without_reader();
    cluster.start()?;
    cluster.borealis(&["cluster", "create", "removed", "--readers", "0"])?;
    let folder_of = |name: &str| {
        cluster.borealis(&["backup", "now", "--cluster", name])?;
        let backup = json(&cluster, &["backup", "--cluster", name])?;
        let folder = backup["url"].as_str().and_then(|url| url.strip_prefix("file://"));
        folder.map(PathBuf::from).context("a folder")
    };
    let (of_main, of_removed) = (folder_of("main")?, folder_of("removed")?);
    cluster.borealis(&["backup", "store", "set", &shelf.url("")])?;
    ensure!(folder_of("main")? != of_main && folder_of("removed")? != of_removed);
    ensure!(of_main.exists() && of_removed.exists());

    cluster.borealis(&["cluster", "stop", "removed", "--yes"])?;
    cluster.borealis(&["cluster", "remove", "removed", "--yes"])?;
    ensure!(!of_removed.exists());
    cluster.borealis(&["backup", "on", "--keep", "1s", "--yes"])?;
    cluster.wait_for("the earlier history to expire", SOON, |cluster| {
        cluster.borealis(&["backup", "now"]).map(|_| !of_main.exists())
    })?;
    Ok(())
}

#[test]
fn clusters_of_every_origin_are_restored_from_the_store_alone() -> Result<()> {
    let (shelf, scratch) = (Shelf::new("outside")?, Scratch::new("outside"));
    let stock = Server::initdb(scratch.path("data"), &[], "");
    stock.start();
    stock.stop();
    let mut lost = Cluster::prepare("lost", &[])?.without_reader();
    lost.start()?;
    lost.borealis(&["backup", "store", "set", &shelf.url("")])?;
    let source = stock.data().to_string_lossy();
    for command in [
        &["cluster", "create", "created", "--readers", "0"][..],
        &["cluster", "create", "imported", "--readers", "0", "--import", &source],
        &["restore", "restored"],
        &["clone", "cloned"],
        &["backup", "on", "--cluster", "cloned"],
    ] {
        lost.borealis(command)?;
    }
    let names = ["main", "cloned", "created", "imported", "restored"];
    for name in names {
        sql(&lost, name, &format!("CREATE TABLE origin AS SELECT '{name}'"))?;
        lost.borealis(&["backup", "now", "--cluster", name])?;
    }
    lost.kill_everything()?;
    drop(lost);

    let mut new = Cluster::prepare("new-host", &[])?.without_reader();
    let repositories = list(&new, &["backup", "list", &shelf.url("")])?;
    for name in names {
        let mut urls = repositories.iter().filter_map(|repository| repository["url"].as_str());
        let url = urls.find(|url| url.contains(&format!("/{name}-"))).context(name)?;
        match name {
            "main" => new.start_with(&["--restore", url])?,
            _ => drop(new.borealis(&["restore", name, "--from", url, "--no-backup"])?),
        }
        assert_eq!(sql(&new, name, "TABLE origin")?, name);
    }
    Ok(())
}

#[test]
fn copies_begin_with_the_restrictions_of_their_source() -> Result<()> {
    const RESTRICTIONS: [[&str; 2]; 3] = [
        ["endpoint-allow", "10.1.0.0/16"],
        ["public-access", "off"],
        ["iam-authentication", "off"],
    ];
    let mut cluster = Cluster::prepare("restricted", &[])?.without_reader();
    cluster.start_with(&["--allow", "10.0.0.0/8"])?;
    for [key, value] in RESTRICTIONS {
        cluster.borealis(&["config", "set", key, value])?;
    }
    let rules = cluster.directory().join("pg_hba.conf");
    std::fs::write(
        &rules,
        format!("host all tenant all reject\n{}", std::fs::read_to_string(&rules)?),
    )?;
    cluster.sql("CREATE ROLE tenant LOGIN PASSWORD 'secret'")?;
    cluster.wait_for("a backup", SOON, |cluster| {
        cluster.borealis(&["backup", "now"]).map(|_| true)
    })?;
    for command in ["clone", "restore"] {
        let url = cluster.printed_endpoint(&cluster.borealis(&[command, command])?)?;
        for [key, value] in RESTRICTIONS {
            assert_eq!(
                cluster.borealis(&["config", "get", key, "--cluster", command])?.trim(),
                value
            );
        }
        let (_, address) = url.split_once('@').context("an address")?;
        let login = cluster.sql_at(&format!("postgres://tenant:secret@{address}"), "SELECT");
        ensure!(format!("{login:?}").contains("pg_hba.conf rejects"), "{login:?}");
    }
    Ok(())
}
