//! `borealis status` reports a cluster's health, and shows no password on a terminal.

use std::process::Command;

use anyhow::{Result, ensure};
use harness::{Cluster, SOON, program};

/// What a command prints on a pseudo-terminal.
fn on_terminal(cluster: &Cluster, arguments: &str) -> Result<String> {
    let output = Command::new("script")
        .args([
            "-qec",
            &format!("\"$PROGRAM\" {arguments} --dir \"$DIRECTORY\""),
            "/dev/null",
        ])
        .env("SHELL", "/bin/sh")
        .env("PROGRAM", program())
        .env("DIRECTORY", cluster.directory())
        .output()?;
    ensure!(output.status.success(), "{output:?}");
    Ok(String::from_utf8(output.stdout)?)
}

fn expect_health(cluster: &Cluster, code: i32, line: &str) -> Result<()> {
    cluster.wait_for(line, SOON, |cluster| {
        let check = cluster.borealis_output(&["status", "--check"])?;
        ensure!(
            check.status.code() == Some(code) && check.stdout.starts_with(line.as_bytes()),
            "{check:?}"
        );
        ensure!(cluster.status()?["health"]["state"].as_str() == line.split(':').next());
        Ok(on_terminal(cluster, "status")?.starts_with(line))
    })?;
    Ok(())
}

#[test]
fn health_follows_the_cluster_and_text_masks_passwords() -> Result<()> {
    let cluster = Cluster::up("health", &[])?;
    expect_health(&cluster, 0, "healthy")?;
    for command in ["status", "endpoint add reports reader-1", "endpoint list"] {
        let shown = on_terminal(&cluster, command)?;
        ensure!(
            shown.contains("postgres:***@") && !shown.contains(cluster.password()),
            "{shown}"
        );
    }
    for command in ["status --json", "cluster list --json", "connection-string"] {
        ensure!(on_terminal(&cluster, command)?.contains(cluster.url()), "{command}");
    }
    let piped = cluster.borealis(&["status"])?;
    ensure!(
        piped.starts_with("volume ") && piped.contains("postgres:***@"),
        "{piped}"
    );
    assert_eq!(
        cluster.borealis(&["connection-string", "reports"])?.trim(),
        cluster.endpoint("custom/reports")?
    );
    ensure!(
        cluster
            .refusal(&["connection-string", "nowhere"])?
            .contains("cluster, reader, reports")
    );

    cluster.borealis(&["az", "fail", "a"])?;
    expect_health(&cluster, 3, "degraded: storage-1 is stopped; storage-2 is stopped")?;
    cluster.borealis(&["az", "fail", "b"])?;
    expect_health(&cluster, 4, "unavailable: the volume has no write quorum")?;
    ensure!(cluster.borealis(&["status"])?.contains("writer   no-quorum"));
    cluster.wait_for("the list of clusters", SOON, |cluster| {
        Ok(cluster.status()?["clusters"][0]["state"] == "unavailable")
    })?;
    for command in [&["restart"][..], &["password", "reset"]] {
        ensure!(cluster.refusal(command)?.contains("no write quorum"), "{command:?}");
    }
    cluster.borealis(&["az", "restore", "a"])?;
    cluster.borealis(&["az", "restore", "b"])?;
    expect_health(&cluster, 0, "healthy")?;

    cluster.borealis(&["down"])?;
    expect_health(&cluster, 5, "stopped")?;
    let piped = cluster.borealis(&["status"])?;
    ensure!(!piped.contains("lost") && !piped.contains("0 MiB"), "{piped}");
    assert_eq!(cluster.borealis(&["connection-string"])?.trim(), cluster.url());
    Ok(())
}
