//! Turning encryption on, rotating keys and losing the master key, on one host.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, Ledger, SOON, marker, random_below};

use crate::control::{code, pid_of, sql};

/// The documented places in which a row stays readable.
const UNENCRYPTED: &[&str] = &["pg_wal"];
const COUNT: &str = "SELECT count(*) FROM marked";

/// Writes a new marker into 500 rows and their index. No statement contains it.
fn write_marker(cluster: &Cluster, name: &str) -> Result<Vec<u8>> {
    let marker = marker::random();
    let (head, tail) = marker.split_at(16);
    let statements = format!(
        "CREATE TABLE IF NOT EXISTS marked (body text PRIMARY KEY);
         INSERT INTO marked SELECT '{head}' || '{tail}' || n FROM generate_series(1, 500) AS n"
    );
    sql(cluster, name, &statements).map(|_| marker.into_bytes())
}

/// The bytes with which every ciphertext of the active key of `main` begins.
fn active_key(cluster: &Cluster) -> Result<Vec<u8>> {
    let encryption = cluster.encryption("main")?;
    let id = u128::from_str_radix(encryption["data_key"].as_str().context("a data key")?, 16)?;
    Ok([&[0xB0, 0x45, 1, 0xFF][..], &id.to_be_bytes()].concat())
}

fn crash(cluster: &mut Cluster, ledger: &Ledger) -> Result<()> {
    std::thread::sleep(random_below(Duration::from_millis(800)));
    cluster.kill_everything()?;
    cluster.start()?;
    ledger.wait_for_more(20, SOON).map(drop)
}

fn remove(cluster: &Cluster, name: &str) -> Result<()> {
    cluster.borealis(&["cluster", "stop", name])?;
    cluster.borealis(&["cluster", "remove", name]).map(drop)
}

#[test]
fn encryption_and_rotation_survive_kills_and_leave_no_marker_and_no_old_key() -> Result<()> {
    let mut cluster = Cluster::up_without_reader("keys-on", &[])?;
    let ((first_file, first), (_, second)) = (cluster.generate_key("first")?, cluster.generate_key("second")?);
    let before = write_marker(&cluster, "main")?;
    cluster.back_up_beside()?;
    cluster.require_stored(&before)?;

    let inside = format!("file:{}", cluster.directory().join("secrets/cluster").display());
    assert_eq!(
        code(&cluster, &["encryption", "on", "--key", &inside])?,
        "invalid-argument"
    );
    assert_eq!(
        code(&cluster, &["encryption", "on", "--key", &format!("{first}.absent")])?,
        "unavailable"
    );
    assert_eq!(
        code(&cluster, &["encryption", "generate-key", &first_file.to_string_lossy()])?,
        "already-exists"
    );
    assert_eq!(code(&cluster, &["encryption", "rotate"])?, "invalid-state");
    assert_eq!(code(&cluster, &["up", "--key", &first])?, "invalid-argument");
    cluster.borealis(&["encryption", "on", "--key", &first, "--dry-run"])?;
    let cluster_file = cluster.directory().join("cluster.json");
    ensure!(std::fs::read_to_string(&cluster_file)?.contains(r#""format_version": 8"#));

    // A node that is down keeps its unencrypted files, so the encryption cannot be complete.
    let ledger = Ledger::start_in_background(&cluster, 2)?;
    cluster.borealis(&["stop", "storage-1"])?;
    cluster.borealis(&["encryption", "on", "--key", &first, "--no-wait"])?;
    crash(&mut cluster, &ledger)?;
    let encryption = &cluster.status()?["encryption"];
    ensure!(
        encryption["state"] == "encrypting" && encryption["parts"][0]["waiting_for"].is_string(),
        "{encryption}"
    );
    ensure!(std::fs::read_to_string(&cluster_file)?.contains(r#""format_version": 9"#));
    assert_eq!(
        code(&cluster, &["encryption", "on", "--key", &second])?,
        "invalid-state"
    );
    let during = write_marker(&cluster, "main")?;
    cluster.borealis(&["start", "storage-1"])?;
    cluster.wait_until_encrypted("main")?;
    cluster.require_absent(&before, UNENCRYPTED)?;
    cluster.require_absent(&during, UNENCRYPTED)?;

    for _ in 0..test_support::scaled(1, 5) {
        let retired = active_key(&cluster)?;
        cluster.require_stored(&retired)?;
        cluster.borealis(&["encryption", "rotate", "--key", &second, "--no-wait"])?;
        crash(&mut cluster, &ledger)?;
        cluster.wait_until_encrypted("main")?;
        cluster.require_absent(&retired, &[])?;
    }
    std::fs::remove_file(first_file)?;
    crash(&mut cluster, &ledger)?;
    assert_eq!(cluster.sql(COUNT)?, "1000");
    let events = cluster.borealis(&["events", "--json"])?;
    ensure!(
        events.contains("encryption-completed") && events.contains("key-rotation-completed"),
        "{events}"
    );
    ledger.settle(&cluster).map(drop)
}

#[test]
fn a_clone_outlives_its_source_and_only_a_start_waits_for_a_missing_key_file() -> Result<()> {
    let mut cluster = Cluster::prepare("keys-new", &[])?.without_reader();
    let ((file, key), (_, other)) = (cluster.generate_key("main")?, cluster.generate_key("other")?);
    cluster.start_with(&["--key", &key])?;
    let first = write_marker(&cluster, "main")?;
    let lsn = cluster.status_with("the LSN", |status| {
        status["volume"]["durable_lsn"].as_str().map(str::to_owned)
    })?;
    cluster.borealis(&["clone", "copy", "--key", &other])?;
    // Until this rotation, the master key of the clone unwraps all keys of its source too.
    cluster.borealis(&["encryption", "rotate", "--no-wait"])?;
    cluster.sql("DROP TABLE marked")?;

    // A new agent regains the keys from the storage nodes, and passes them to those that restart.
    let moved = file.with_extension("moved");
    std::fs::rename(&file, &moved)?;
    harness::signal("-KILL", &pid_of(&cluster, "agent")?)?;
    cluster.wait_for("the agent's exit", SOON, |_| {
        Ok(cluster.status()?["agent"]["running"] == false)
    })?;
    cluster.start()?;
    ensure!(
        cluster
            .borealis(&["status"])?
            .contains("the next start would have to wait")
    );
    (1..=6).try_for_each(|number| cluster.borealis(&["kill", &format!("storage-{number}")]).map(drop))?;
    cluster.replace_writer(&["kill", "instance-1"])?;
    cluster.wait_until_available()?;
    cluster.borealis(&["backtrack", "--to", &lsn])?;
    for marker in [first, write_marker(&cluster, "main")?, write_marker(&cluster, "copy")?] {
        cluster.require_absent(&marker, UNENCRYPTED)?;
    }

    // The host's copy of the wrapped keys is damaged as well.
    cluster.kill_everything()?;
    std::fs::write(cluster.directory().join("secrets/data-keys.json"), "{")?;
    let up = cluster
        .borealis_command(&["up"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    cluster.wait_for("the other cluster", SOON, |_| {
        Ok(sql(&cluster, "copy", COUNT)? == "1000")
    })?;
    let health = &cluster.status()?["health"];
    ensure!(
        health["state"] == "unavailable" && health["reasons"][0].to_string().contains(&key),
        "{health}"
    );
    ensure!(cluster.borealis(&["status"])?.contains("make the master key available"));
    // A node without the keys has no vote that its restart could take away.
    cluster.borealis(&["restart", "storage-1"])?;
    cluster.borealis(&["encryption", "relocate", "--key", &format!("file:{}", moved.display())])?;
    ensure!(String::from_utf8(up.wait_with_output()?.stdout)?.contains(&key));
    cluster.wait_for("main", SOON, |_| Ok(cluster.sql(COUNT)? == "1000"))?;

    remove(&cluster, "main")?;
    std::fs::remove_file(moved)?;
    cluster.kill_everything()?;
    cluster.borealis(&["up"])?;
    assert_eq!(sql(&cluster, "copy", COUNT)?, "1000");
    Ok(())
}

#[test]
#[ignore = "takes minutes"]
fn a_kill_at_any_step_of_a_key_change_and_an_older_metadata_store_lose_no_key() -> Result<()> {
    let mut cluster = Cluster::up_without_reader("keys-steps", &[])?;
    let ((file, key), marker) = (cluster.generate_key("main")?, write_marker(&cluster, "main")?);
    let ledger = Ledger::start_in_background(&cluster, 2)?;
    for command in [&["encryption", "on", "--key", &key][..], &["encryption", "rotate"]] {
        for point in ["keys-verified", "keys-activated", "keys-committed"] {
            let status = cluster
                .borealis_command(command)
                .env("BOREALIS_TEST_CRASH_AT", point)
                .status()?;
            ensure!(status.code().is_none(), "{point} was not reached");
            crash(&mut cluster, &ledger)?;
        }
    }
    cluster.wait_until_encrypted("main")?;
    cluster.require_absent(&marker, UNENCRYPTED)?;

    let (store, active) = (cluster.directory().join("control/metadata.redb"), active_key(&cluster)?);
    cluster.borealis(&["stop", "control"])?;
    let older = std::fs::read(&store)?;
    cluster.borealis(&["start", "control"])?;
    cluster.wait_for("a rotation", SOON, |_| {
        cluster.borealis(&["encryption", "rotate"]).map(|_| true)
    })?;
    cluster.borealis(&["down"])?;
    std::fs::write(store, older)?;

    // The directory and the master key move while nothing runs.
    cluster.replace_by_copy()?;
    std::fs::rename(&file, file.with_extension("moved"))?;
    let wrong = cluster.generate_key("wrong")?.1;
    assert_eq!(
        code(&cluster, &["encryption", "relocate", "--key", &wrong])?,
        "invalid-argument"
    );
    cluster.borealis(&["encryption", "relocate", "--key", &format!("{key}.moved")])?;
    cluster.start()?;
    assert_ne!(active_key(&cluster)?, active);
    cluster.borealis(&["encryption", "rotate"])?;
    ledger.settle(&cluster).map(drop)
}

#[test]
#[ignore = "takes minutes"]
fn rotations_race_with_clones_backtracks_and_each_other() -> Result<()> {
    let cluster = Cluster::up_without_reader("keys-race", &[])?;
    let ((_, key), marker) = (cluster.generate_key("main")?, write_marker(&cluster, "main")?);
    let lsn = cluster.status_with("the LSN", |status| {
        status["volume"]["durable_lsn"].as_str().map(str::to_owned)
    })?;
    cluster.borealis(&["clone", "plain"])?;
    cluster.borealis(&["cluster", "create", "new", "--readers", "0", "--key", &key])?;
    cluster.require_absent(&write_marker(&cluster, "new")?, UNENCRYPTED)?;
    remove(&cluster, "new")?;
    cluster.borealis(&["encryption", "on", "--key", &key])?;
    assert_eq!(
        cluster.encryption("main")?["unencrypted_clones"],
        serde_json::json!(["plain"])
    );
    cluster.borealis(&["cluster", "stop", "plain"])?;
    cluster.borealis(&["encryption", "on", "--key", &key, "--cluster", "plain"])?;
    cluster.require_absent(&marker, UNENCRYPTED)?;

    for rival in [&["clone", "copy"][..], &["backtrack", "--to", &lsn]] {
        let rotate = || cluster.borealis(&["encryption", "rotate", "--no-wait", "--json"]);
        std::thread::scope(|scope| {
            let rotations = [scope.spawn(rotate), scope.spawn(rotate)];
            cluster.borealis(rival)?;
            let errors = Vec::from_iter(rotations.into_iter().filter_map(|thread| thread.join().unwrap().err()));
            ensure!(
                errors.len() < 2 && errors.iter().all(|error| error.to_string().contains("\"busy\"")),
                "{errors:?}"
            );
            Ok(())
        })?;
    }
    cluster.wait_until_encrypted("main")?;
    assert_eq!(cluster.sql(COUNT)?, "500");
    cluster.borealis(&["encryption", "rotate", "--no-wait"])?;
    remove(&cluster, "main")?;
    cluster.wait_for("the deletion of the removed clusters' keys", 2 * SOON, |_| {
        let file = std::fs::read_to_string(cluster.directory().join("secrets/data-keys.json"))?;
        Ok(file.matches("\"current\"").count() == 2)
    })?;
    cluster.kill_everything()?;
    cluster.borealis(&["up"])?;
    assert_eq!(sql(&cluster, "copy", COUNT)?, "500");
    cluster
        .borealis(&["encryption", "rotate", "--cluster", "copy"])
        .map(drop)
}
