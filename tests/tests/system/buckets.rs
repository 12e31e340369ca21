//! Backups and snapshots in the bucket of a real S3 server, MinIO, which each test starts on loopback, behind a relay that fails.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use system_tests::bucket::{KEY, Relay, SECRET, Server, command};
use system_tests::exposition::get;
use system_tests::{SOON, endpoint};

use crate::backups::{Shelf, change, check, check_restore, refused, with_table};
use crate::restores::ways;

fn succeeds(command: &mut Command) -> Result<String> {
    let output = command.output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

#[test]
fn a_bucket_that_fails_takes_a_backup_and_gives_snapshots_to_others() -> Result<()> {
    let (shelf, cluster, relay) = (Shelf::new("bucket")?, with_table("bucket", "0")?, Relay::default());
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
    check(endpoint(&said)?, &kept)?;
    let with_link = |name: &str, time: &str| -> Result<Command> {
        std::fs::write(
            shelf.path(name),
            cluster.borealis(&["snapshot", "share", "kept", "--for", time])?,
        )?;
        let mut command = cluster.borealis_command(&["restore", name, "--from", "-"]);
        command.stdin(std::fs::File::open(shelf.path(name))?);
        Ok(command)
    };
    let mut late = with_link("late", "1s")?;
    check(endpoint(&succeeds(&mut with_link("gift", "1h")?)?)?, &kept)?;
    let link = std::fs::read_to_string(shelf.path("late"))?;
    let (address, path) = link.trim()["http://".len()..].split_once('/').context("a URL")?;
    cluster.wait_for("the link to end", SOON, |_| {
        Ok(get(address, &format!("/{path}"))?.0 == 403)
    })?;
    ensure!(!refused(&mut late, "403")?.contains("Signature="));

    ensure!(cluster.borealis(&["snapshot", "list"])?.contains("kept"));
    ensure!(cluster.borealis(&["backup", "verify"])?.contains("1 of 1 are whole"));
    // Restores keep credentials until they have everything.
    cluster.wait_for("the restores", SOON, |cluster| Ok(ways(cluster)?.is_empty()))?;
    let search = Command::new("grep")
        .args(["-rlF", SECRET])
        .arg(cluster.directory())
        .output()?;
    let file = cluster.directory().join("secrets/backup.json");
    assert_eq!(String::from_utf8(search.stdout)?.trim(), file.display().to_string());
    assert_eq!(std::os::unix::fs::MetadataExt::mode(&file.metadata()?) & 0o777, 0o600);
    ensure!(!cluster.borealis(&["status", "--json"])?.contains(SECRET));
    Ok(())
}
