//! Backups and snapshots in the bucket of a real S3 server, which each test starts on loopback, behind a relay that fails.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::bucket::{KEY, Relay, SECRET, Server, command, isolate};
use harness::exposition::get;
use harness::{Cluster, Ledger, SOON, random_below};
use metadata_store::{Connection, Store};

use crate::backup::backups::{
    Shelf, change, check, check_restore, files, refused, report, with_small_table, with_table,
};
use crate::backup::restores::ways;

pub fn succeeds(command: &mut Command) -> Result<String> {
    let output = command.output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

/// Starts a server, and backs the cluster up there through the relay.
fn backed_up(cluster: &Cluster, shelf: &Shelf, relay: &Relay, options: &[&str]) -> Result<Server> {
    let server = Server::start(&shelf.path("server"))?;
    let to = [&["backup", "to", "s3://backups/shop"], options].concat();
    server.wait_until_ready(cluster)?;
    succeeds(&mut command(cluster, &to, (&relay.start(&server)?, SECRET)))?;
    cluster.borealis(&["backup", "now"]).map(|_| server)
}

#[test]
fn a_bucket_that_fails_takes_a_backup_and_gives_snapshots_to_others() -> Result<()> {
    let (shelf, cluster, relay) = (Shelf::new("bucket")?, with_small_table("bucket")?, Relay::default());
    let server = Server::start(&shelf.path("server"))?;
    let (url, to) = (relay.start(&server)?, ["backup", "to", "s3://backups/shop"]);
    server.wait_until_ready(&cluster)?;
    let said = refused(
        &mut command(&cluster, &to, (&url, "a wrong secret")),
        "403 SignatureDoesNotMatch",
    )?;
    ensure!(!said.contains("a wrong secret") && !said.contains(KEY), "{said}");
    refused(
        &mut command(&cluster, &["backup", "to", "s3://nothing/shop"], (&url, SECRET)),
        "NoSuchBucket",
    )?;
    ensure!(cluster.borealis(&["backup"])?.starts_with("none"));
    succeeds(&mut command(&cluster, &to, (&url, SECRET)))?;

    relay.set_rough(true);
    cluster.borealis(&["backup", "now"])?;
    let kept = change(&cluster, 5_000)?;
    cluster.borealis(&["snapshot", "create", "kept"])?;
    refused(
        &mut cluster.borealis_command(&["snapshot", "create", "kept"]),
        "already",
    )?;
    let later = change(&cluster, 5_000)?;
    change(&cluster, 10)?;
    check_restore(&cluster, &["--at", &later.at], &later)?;
    succeeds(&mut command(
        &cluster,
        &["snapshot", "copy", "kept", "--to", "s3://backups/vault"],
        (&url, SECRET),
    ))?;
    ensure!(9 < relay.faults_count());
    relay.set_rough(false);

    let from_vault = ["restore", "copy", "--from", "s3://backups/vault", "--snapshot", "kept"];
    let said = succeeds(&mut command(&cluster, &from_vault, (&url, SECRET)))?;
    // Only a bucket that has taken a lease is read later.
    ensure!(said.contains("are read from the store when needed"), "{said}");
    check(&cluster.printed_endpoint(&said)?, &kept)?;
    let with_link = |name: &str, time: &str| -> Result<Command> {
        std::fs::write(
            shelf.path(name),
            cluster.borealis(&["snapshot", "share", "kept", "--for", time])?,
        )?;
        let mut command = cluster.borealis_command(&["restore", name, "--from", "-"]);
        isolate(&mut command).stdin(std::fs::File::open(shelf.path(name))?);
        Ok(command)
    };
    let mut late = with_link("late", "1s")?;
    check(
        &cluster.printed_endpoint(&succeeds(&mut with_link("gift", "1h")?)?)?,
        &kept,
    )?;
    let link = std::fs::read_to_string(shelf.path("late"))?;
    let (address, path) = link.trim()["http://".len()..].split_once('/').context("a URL")?;
    cluster.wait_for("the link to end", SOON, |_| {
        Ok(get(address, &format!("/{path}"))?.0 == 403)
    })?;
    ensure!(!refused(&mut late, "403")?.contains("Signature="));

    ensure!(cluster.borealis(&["snapshot", "list"])?.contains("kept"));
    ensure!(cluster.borealis(&["backup", "verify"])?.contains("1 of 1 are intact"));
    // Restores keep credentials until they have everything.
    cluster.wait_for("the restores", SOON, |cluster| Ok(ways(cluster)?.is_empty()))?;
    // The free pages of the store's file can keep a finished job's credentials, so its entries are searched instead.
    let [socket, store] = ["run/control.sock", "control/metadata.redb"].map(|name| cluster.directory().join(name));
    let entries = Connection::new(&socket, &store).read("")?.entries;
    ensure!(entries.iter().all(|entry| !entry.value.contains(SECRET)));
    let search = Command::new("grep")
        .args(["-rlF", "--exclude=metadata.redb", SECRET])
        .arg(cluster.directory())
        .output()?;
    let file = cluster.directory().join("secrets/backup.json");
    assert_eq!(String::from_utf8(search.stdout)?.trim(), file.display().to_string());
    assert_eq!(std::os::unix::fs::MetadataExt::mode(&file.metadata()?) & 0o777, 0o600);
    ensure!(!cluster.borealis(&["status", "--json"])?.contains(SECRET));
    Ok(())
}

#[test]
fn credentials_files_are_resolved_and_renewed_and_no_option_is_ignored() -> Result<()> {
    const URL: &str = "s3://backups/env=prod";
    let (shelf, cluster) = (Shelf::new("bucket")?, with_small_table("store-options")?);
    let server = Server::start(&shelf.path("server"))?;
    let url = Relay::default().start(&server)?;
    server.wait_until_ready(&cluster)?;
    let write_keys = |secret: &str, mode| {
        let profile = format!("\u{feff}[backup]\r\naws_access_key_id = {KEY}\r\naws_secret_access_key = {secret}\r\n");
        std::fs::write(shelf.path("keys"), profile)?;
        std::fs::set_permissions(shelf.path("keys"), Permissions::from_mode(mode))
    };
    let with_profile = |cluster: &Cluster, arguments: &[&str]| {
        let mut command = command(cluster, arguments, (&url, "unused"));
        succeeds(
            command
                .args(["--credentials", "keys"])
                .env("AWS_PROFILE", "backup")
                .current_dir(shelf.path("")),
        )
    };
    let refuses = |arguments: &[&str], words| refused(&mut cluster.borealis_command(arguments), words);

    std::os::unix::fs::symlink(cluster.directory(), shelf.path("link"))?;
    refuses(&["backup", "to", &shelf.url("link/backup")], "lost together")?;
    refuses(
        &["backup", "to", &shelf.url("folder"), "--sse", "kms"],
        "does not apply",
    )?;
    refuses(&["up", "--endpoint", &url], "only for a restore")?;

    write_keys(SECRET, 0o644)?;
    with_profile(&cluster, &["backup", "to", URL, "--credential-source", "file"])?;
    let mut from_a_session = command(
        &cluster,
        &["backup", "to", URL, "--keep", "2 weeks"],
        (&url, "temporary"),
    );
    succeeds(from_a_session.env("AWS_SESSION_TOKEN", "token"))?;
    write_keys("revoked", 0o644)?;
    let noted = change(&cluster, 10)?;
    refuses(&["backup", "now"], "the secret key is wrong")?;
    write_keys(SECRET, 0o644)?;
    cluster.wait_for("the renewed key", SOON, |cluster| {
        cluster.borealis(&["backup", "now"]).map(|_| true)
    })?;
    cluster.borealis(&["backup", "verify"])?;
    cluster.borealis(&["down"])?;

    // Root reads a private file if its own command line names it, but not if the cluster's settings do.
    write_keys(SECRET, 0o600)?;
    if rustix::process::geteuid().is_root() {
        refuses(&["snapshot", "list"], "Permission denied")?;
    }
    with_profile(&cluster, &["snapshot", "list"])?;
    let mut restored = Cluster::prepare("store-options-restored", &[])?;
    with_profile(
        &restored,
        &["up", "--port", &restored.port().to_string(), "--restore", URL],
    )?;
    restored.connect()?;
    check(restored.url(), &noted)
}

#[test]
#[ignore = "takes minutes"]
fn commits_notice_nothing_of_a_bucket_that_takes_five_seconds_for_each_answer() -> Result<()> {
    let (shelf, cluster, relay) = (Shelf::new("bucket")?, with_table("slow-bucket", "0")?, Relay::default());
    let _server = backed_up(&cluster, &shelf, &relay, &["--every", "1s"])?;
    let ledger = Ledger::start(&cluster, 2)?;
    relay.set_delay(Duration::from_secs(5));
    let noted = change(&cluster, 5_000)?;
    ledger.wait_for_more(100, SOON)?;
    cluster.borealis(&["backup", "now"])?;
    let (_, stall) = ledger.settle(&cluster)?;
    ensure!(stall < Duration::from_secs(5), "a commit has waited for {stall:?}");
    relay.set_delay(Duration::ZERO);
    check_restore(&cluster, &["--at", &noted.at], &noted)
}

#[test]
#[ignore = "takes minutes"]
fn without_the_right_to_delete_the_backup_goes_on_and_old_objects_go_once_it_has_that() -> Result<()> {
    let (shelf, cluster, relay) = (Shelf::new("bucket")?, with_table("no-deletes", "0")?, Relay::default());
    relay.set_refusing_deletes(true);
    let _server = backed_up(&cluster, &shelf, &relay, &["--keep", "1s", "--every", "1s"])?;
    let first = files(&shelf.path("server/data/backups/shop/data"))?;
    let left_count = || first.iter().filter(|object| object.exists()).count();
    let insert = "INSERT INTO t (filler) VALUES ('for the next round')";
    cluster.wait_for("the refusal to be told", SOON, |cluster| {
        cluster.sql(insert)?;
        Ok(cluster.borealis(&["status"])?.contains("AccessDenied"))
    })?;
    // A restore could not remove its lease now, which would keep old objects for a week.
    for command in ["now", "verify"] {
        cluster.borealis(&["backup", command])?;
    }
    ensure!(1 < first.len() && left_count() == first.len());
    relay.set_refusing_deletes(false);
    cluster.wait_for("the first generation to go", SOON, |cluster| {
        cluster.sql(insert)?;
        // Later generations name the same settings.
        Ok(left_count() == 1 && !cluster.borealis(&["status"])?.contains("AccessDenied"))
    })?;
    check_restore(&cluster, &[], &change(&cluster, 10)?)
}

#[test]
#[ignore = "takes minutes"]
fn a_restore_that_is_killed_five_times_under_load_goes_on_and_ends_without_the_store() -> Result<()> {
    let (shelf, original, relay) = (Shelf::new("bucket")?, with_table("far-bucket", "0")?, Relay::default());
    let noted = change(&original, 1_500_000)?;
    let server = backed_up(&original, &shelf, &relay, &[])?;
    original.borealis(&["down"])?;
    relay.set_delay(Duration::from_secs(1));
    let mut cluster = Cluster::prepare("killed-restore", &[])?;
    let port = cluster.port().to_string();
    let up = ["up", "--port", &port, "--restore", "s3://backups/shop"];
    succeeds(&mut command(&cluster, &up, (&relay.start(&server)?, SECRET)))?;
    cluster.connect()?;
    let ledger = Ledger::start(&cluster, 2)?;
    for _ in 0..5 {
        ledger.wait_for_more(20, SOON)?;
        std::thread::sleep(random_below(Duration::from_secs(1)));
        ensure!(!cluster.status()?["unfetched"].is_null(), "it has everything too early");
        cluster.kill_everything()?;
        cluster.start()?;
    }
    relay.set_delay(Duration::from_millis(30));
    ledger.settle(&cluster)?;
    cluster.wait_for("everything to be here", SOON, |cluster| Ok(ways(cluster)?.is_empty()))?;
    drop(server);
    cluster.borealis(&["storage", "scrub", "--all", "--wait"])?;
    check(cluster.url(), &noted)
}

#[test]
fn uploads_and_snapshots_go_on_while_listings_hang() -> Result<()> {
    let (shelf, cluster, relay) = (Shelf::new("bucket")?, Cluster::up("listings", &[])?, Relay::default());
    let _server = backed_up(&cluster, &shelf, &relay, &[])?;
    cluster.borealis(&["stop", "backup"])?;
    let stall = relay.stall_listings();
    // A new process begins both a sweep and an integrity check.
    cluster.borealis(&["start", "backup"])?;
    cluster.wait_for("the backup process", SOON, |cluster| {
        Ok(report(cluster)?["archive"]["is_read"] == true)
    })?;
    for command in [&["backup", "now"][..], &["snapshot", "create", "kept"]] {
        cluster.sql("SELECT lo_create(0)")?;
        cluster.borealis(command)?;
    }
    // No listing has succeeded, and none has timed out.
    let archive = &report(&cluster)?["archive"];
    ensure!(
        archive["checked_at"].is_null() && archive["troubles"][0].is_null(),
        "{archive}"
    );
    drop(stall);
    cluster
        .wait_for("the check", SOON, |cluster| {
            Ok(report(cluster)?["archive"]["checked_at"].is_string())
        })
        .map(drop)
}
