//! The secrets in the metadata store, on one host and on three.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use harness::hosts::{self, Host};
use harness::{Cluster, SOON, marker};
use serde_json::Value;

use crate::control::code;

const ADD_KEY: [&str; 4] = ["key", "add", "deploy", "--json"];
const SHOW_KEY: [&str; 4] = ["api", "environment", "--key", "deploy"];

fn secret_of(added: &str) -> Result<String> {
    let key: Value = serde_json::from_str(added)?;
    Ok(key["secret_access_key"].as_str().context("a secret")?.to_owned())
}

/// Whether a file of the host's part of the store contains the text.
fn is_stored(directory: &Path, text: &str) -> Result<bool> {
    let folders = ["control", "etcd"].map(|name| directory.join(name));
    let present = Vec::from_iter(folders.iter().filter(|folder| folder.exists()));
    Ok(!marker::find(text.as_bytes(), &present)?.is_empty())
}

/// The text with which every envelope of this master key begins.
fn envelope_of(master_key: &str) -> String {
    format!(r#"{{"master_key":"{master_key}""#)
}

#[test]
fn secrets_and_former_envelopes_leave_the_metadata_file_despite_crashes() -> Result<()> {
    let mut cluster = Cluster::prepare("secrets", &[])?.without_reader();
    let crash_file = cluster.directory().join("run/crash");
    cluster.set_variable("BOREALIS_TEST_CRASH_FILE", &crash_file.to_string_lossy());
    cluster.start_with(&[])?;
    let ((first_file, first), (_, second)) = (cluster.generate_key("first")?, cluster.generate_key("second")?);
    let secret = secret_of(&cluster.borealis(&ADD_KEY)?)?;
    for (command, key, point, earlier) in [
        ("on", &first, "metadata-rewritten", &secret),
        ("rotate", &second, "metadata-key-stored", &envelope_of(&first)),
    ] {
        ensure!(is_stored(cluster.directory(), earlier)?);
        std::fs::write(&crash_file, point)?;
        // The agent may die before the command has its answer.
        cluster.borealis_output(&["encryption", command, "--key", key, "--no-wait"])?;
        cluster.wait_for(point, SOON, |_| Ok(!crash_file.exists()))?;
        cluster.kill_everything()?;
        if command == "rotate" {
            std::fs::remove_file(&first_file)?;
        }
        cluster.start()?;
        cluster.wait_until_encrypted("main")?;
        ensure!(
            !is_stored(cluster.directory(), earlier)?,
            "after `encryption {command}`"
        );
        ensure!(cluster.borealis(&SHOW_KEY)?.contains(&secret));
    }
    assert_eq!(
        code(&cluster, &["metadata", "discard-secrets", "--yes"])?,
        "invalid-state"
    );
    Ok(())
}

#[test]
#[ignore = "takes a minute"]
fn an_unencrypted_cluster_outlives_the_master_keys_of_the_others() -> Result<()> {
    let mut cluster = Cluster::up("lost-key", &[])?;
    let secret = secret_of(&cluster.borealis(&ADD_KEY)?)?;
    let create = |cluster: &Cluster, name: &str| {
        let (file, key) = cluster.generate_key(name)?;
        cluster.borealis(&[
            "cluster",
            "create",
            name,
            "--key",
            &key,
            "--readers",
            "0",
            "--idempotency-key",
            name,
        ])?;
        cluster.wait_for("encrypted secrets", SOON, |cluster| {
            Ok(!is_stored(cluster.directory(), &secret)?)
        })?;
        cluster.borealis(&["cluster", "stop", name]).map(|_| file)
    };
    let restart_without = |cluster: &mut Cluster, file: &Path| {
        cluster.borealis(&["down"])?;
        std::fs::remove_file(file)?;
        cluster.start()
    };

    let (one, other) = (create(&cluster, "one")?, create(&cluster, "other")?);
    restart_without(&mut cluster, &one)?;
    cluster.borealis(&["cluster", "remove", "one"])?;
    cluster.borealis(&["cluster", "remove", "other"])?;
    restart_without(&mut cluster, &other)?;
    ensure!(cluster.borealis(&SHOW_KEY)?.contains(&secret));

    let lost = create(&cluster, "lost")?;
    restart_without(&mut cluster, &lost)?;
    assert_eq!(code(&cluster, &SHOW_KEY)?, "unavailable");
    ensure!(cluster.borealis(&["metadata"])?.contains("No such file"));
    cluster.replace_writer(&["failover", "--yes"])?;
    cluster.borealis(&["down"])?;
    cluster.start()?;
    ensure!(
        cluster
            .borealis(&["metadata", "discard-secrets", "--yes"])?
            .contains("access/keys")
    );
    cluster.borealis(&["cluster", "remove", "lost"])?;
    cluster.borealis(&ADD_KEY).map(drop)
}

#[test]
#[ignore = "takes minutes"]
fn secrets_leave_etcd_and_survive_a_recovery_and_a_join() -> Result<()> {
    hosts::isolated(|network| {
        let hosts = network.three_hosts(&["--readers", "0"])?;
        let ([a, b, c], file) = (&hosts, network.shared_folder().join("master.key"));
        let secret = secret_of(&a.borealis(&ADD_KEY)?)?;
        let reads_secret =
            |host: &Host| network.wait_for("the secret", || Ok(host.borealis(&SHOW_KEY)?.contains(&secret)));
        // The authority's key was written before the move to etcd, so it is also in the superseded file.
        let secrets = [secret.as_str(), "PRIVATE KEY"];
        for (host, text) in hosts.iter().flat_map(|host| secrets.map(|text| (host, text))) {
            network.wait_for("the unencrypted secret", || is_stored(&host.directory(), text))?;
        }
        a.borealis(&["encryption", "generate-key", &file.to_string_lossy()])?;
        b.borealis(&["encryption", "on", "--key", &format!("file:{}", file.display())])?;
        let require_absent = || {
            network.hosts().iter().try_for_each(|host| {
                for text in secrets {
                    ensure!(!is_stored(&host.directory(), text)?, "{} has {text}", host.name()?);
                }
                reads_secret(host)
            })
        };
        require_absent()?;

        // The recovery fences the writer, which retries until its host has left the old store.
        harness::expect_restart(harness::INSTANCES);
        c.borealis(&["metadata", "recover", "--force", "--yes"])?;
        network.wait_for("the move to etcd", || {
            Ok(c.borealis(&["metadata"])?.starts_with("etcd: available"))
        })?;
        network.wait_until_redundant()?;
        network.add_host("a")?.join(c, &[])?;
        require_absent()
    })
}

#[test]
#[ignore = "takes minutes"]
fn hosts_without_the_metadata_key_fail_over_and_republish_their_secrets() -> Result<()> {
    hosts::isolated(|network| {
        let hosts = network.three_hosts(&["--readers", "1"])?;
        let (host, file) = (&hosts[0], network.shared_folder().join("master.key"));
        let key = format!("file:{}", file.display());
        host.borealis(&["encryption", "generate-key", &file.to_string_lossy()])?;
        host.borealis(&["cluster", "create", "lost", "--key", &key, "--readers", "0"])?;
        host.borealis(&["cluster", "stop", "lost"])?;
        host.borealis(&ADD_KEY)?;
        hosts.iter().try_for_each(Host::kill)?;
        std::fs::remove_file(file)?;
        hosts.iter().try_for_each(Host::reboot)?;

        let succeeds = |arguments: &[&str]| network.wait_for(arguments[0], || host.borealis(arguments).map(|_| true));
        network.wait_for("the reason", || Ok(host.refusal(&SHOW_KEY)?.contains("No such file")))?;
        succeeds(&["failover", "--yes"])?;
        network.sql("CREATE TABLE written ()")?;
        host.borealis(&["metadata", "discard-secrets", "--yes"])?;
        host.borealis(&["cluster", "remove", "lost"])?;
        succeeds(&["ca", "rotate", "--dry-run"])?;
        for host in &hosts {
            network.wait_for("the end of the warning", || {
                Ok(!host.borealis(&["metadata"])?.contains("waiting"))
            })?;
        }
        let newcomer = network.add_host("a")?;
        newcomer.join(host, &[])?;
        network.wait_for("the new host", || newcomer.sql("TABLE written").map(|_| true))
    })
}
