//! `borealis config`, and the global options that guard a change.

use std::io::Write;
use std::process::{Command, Stdio};

use anyhow::{Context, Result};
use harness::{Cluster, program};
use serde_json::{Value, json};

fn json_of(cluster: &Cluster, arguments: &[&str]) -> Result<Value> {
    Ok(serde_json::from_str(
        &cluster.borealis(&[arguments, &["--json"]].concat())?,
    )?)
}

fn value(cluster: &Cluster, key: &str) -> Result<String> {
    Ok(cluster.borealis(&["config", "get", key])?.trim().to_owned())
}

fn error_code(cluster: &Cluster, arguments: &[&str]) -> Result<Value> {
    let text = cluster.refusal(&[arguments, &["--json"]].concat())?;
    let error: Value = serde_json::from_str(text.lines().last().context("an error")?)?;
    Ok(error["error"]["code"].clone())
}

/// Runs a command on a pseudo-terminal on which `typed` is entered. Returns whether it succeeded, and what it showed.
fn on_terminal(cluster: &Cluster, arguments: &str, typed: &str) -> Result<(bool, String)> {
    let mut script = Command::new("script")
        .args(["-qec", &format!("\"$PROGRAM\" {arguments}"), "/dev/null"])
        .env("SHELL", "/bin/sh")
        .env("PROGRAM", program())
        .env("BOREALIS_DIR", cluster.directory())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    script.stdin.as_mut().context("a pipe")?.write_all(typed.as_bytes())?;
    let output = script.wait_with_output()?;
    Ok((output.status.success(), String::from_utf8(output.stdout)?))
}

#[test]
fn settings_take_effect_when_config_says_so() -> Result<()> {
    let cluster = Cluster::up_without_reader("config", &[])?;
    let set =
        |key, value| Ok::<_, anyhow::Error>(json_of(&cluster, &["config", "set", key, value])?["takes_effect"].clone());

    let control_pid = || cluster.status_with("the control process", |status| status["control"]["pid"].as_u64());
    let before = control_pid()?;
    assert_eq!(set("replace-after", "1h30m")?, "immediately");
    assert_ne!(
        control_pid()?,
        before,
        "the control process reads its settings when it starts"
    );
    let entry = json!({ "key": "replace-after", "value": 5400, "scope": "host", "takes_effect": "immediately" });
    assert_eq!(json_of(&cluster, &["config", "get", "replace-after"])?, entry);
    cluster.borealis(&["config", "reset", "replace-after"])?;
    assert_eq!(value(&cluster, "replace-after")?, "10m");

    assert_eq!(set("cache-disk", "100MB")?, "instance-restart");
    cluster.borealis(&["restart"])?;
    assert_eq!(cluster.sql("SHOW borealis.cache_disk_size")?, "100MB");

    assert_eq!(set("advertise", "db.example")?, "next-start");
    assert_eq!(set("log-format", "json")?, "next-start");
    assert!(cluster.borealis(&["connection-string"])?.contains("@127.0.0.1:"));
    assert_eq!(json_of(&cluster, &["down"])?["was_running"], true);
    assert_eq!(set("failure-timeout", "never")?, "next-start");
    assert_eq!(
        error_code(&cluster, &["config", "set", "retention", "2h"])?,
        "not-running"
    );

    let started = json_of(&cluster, &["up"])?;
    assert!(
        started["cluster_endpoint"]
            .as_str()
            .is_some_and(|url| url.contains("@db.example:")),
        "{started}"
    );
    assert_eq!(value(&cluster, "failure-timeout")?, "never");
    for daemon in ["agent", "writer"] {
        let line: Value = serde_json::from_str(&cluster.borealis(&["logs", "-n", "1", daemon])?)?;
        assert!(line["level"].is_string(), "{line}");
    }
    Ok(())
}

#[test]
fn refused_declined_and_dry_runs_change_nothing() -> Result<()> {
    let cluster = Cluster::up_without_reader("confirmation", &[])?;
    let before = json_of(&cluster, &["config", "list"])?;
    assert_eq!(
        error_code(&cluster, &["config", "set", "work_mem", "1MB"])?,
        "not-found"
    );
    for (key, value) in [
        ("pooling", "sometimes"),
        ("retention", "73h"),
        ("max-client-connections", "0"),
        ("cache-disk", "65TiB"),
        ("allow", "192.0.2.7/24"),
    ] {
        assert_eq!(
            error_code(&cluster, &["config", "set", key, value])?,
            "invalid-argument",
            "{key}"
        );
    }
    assert!(json_of(&cluster, &["config", "set", "retention", "0", "--dry-run"])?["consequence"].is_string());
    assert!(json_of(&cluster, &["config", "set", "heat", "off", "--dry-run"])?["consequence"].is_null());
    cluster.borealis(&["down", "--dry-run"])?;
    for typed in ["n\n", "\n"] {
        let (succeeded, shown) = on_terminal(&cluster, "config set retention 10m", typed)?;
        assert!(!succeeded && shown.contains("[y/N]"), "{shown}");
    }
    assert_eq!(json_of(&cluster, &["config", "list"])?, before);

    for (arguments, typed, is_asked, expected) in [
        ("config set retention 30m", "y\n", true, "30m"),
        ("config set retention 20m --yes", "", false, "20m"),
        ("config set retention 2h", "", false, "2h"),
    ] {
        let (succeeded, shown) = on_terminal(&cluster, arguments, typed)?;
        assert!(succeeded && shown.contains("[y/N]") == is_asked, "{shown}");
        assert_eq!(value(&cluster, "retention")?, expected);
    }
    // A script is never asked.
    cluster.borealis(&["config", "set", "retention", "0"])?;
    let (succeeded, shown) = on_terminal(&cluster, "psql -P pager=off -Atc 'SELECT 6 * 7'", "")?;
    assert!(succeeded && shown.contains("42"), "{shown}");
    Ok(())
}
