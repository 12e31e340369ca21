//! The commands for instances, endpoints and storage nodes have JSON results, error codes, and dry runs that change nothing.

use std::fs;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, SOON};
use serde_json::{Value, json};

fn result(cluster: &Cluster, command: &str) -> Result<Value> {
    let arguments: Vec<&str> = command.split(' ').chain(["--json"]).collect();
    serde_json::from_str(&cluster.borealis(&arguments)?).with_context(|| command.to_owned())
}

fn error_code(cluster: &Cluster, command: &str) -> Result<Value> {
    let arguments: Vec<&str> = command.split(' ').chain(["--json"]).collect();
    let errors = cluster.refusal(&arguments)?;
    let failure: Value = serde_json::from_str(errors.lines().last().unwrap_or_default()).context(errors.clone())?;
    Ok(failure["error"]["code"].clone())
}

/// Everything that the commands of this file could change.
fn snapshot(cluster: &Cluster) -> Result<Value> {
    let status = cluster.status()?;
    let fields = |list: &Value, names: &[&str]| -> Vec<Value> {
        let items = list.as_array().into_iter().flatten();
        items
            .flat_map(|item| names.iter().map(|name| item[name].clone()))
            .collect()
    };
    Ok(json!([
        fields(&status["instances"], &["name", "role", "state", "pid"]),
        fields(&status["storage"], &["name", "pid"]),
        fields(&result(cluster, "storage list")?["storage"], &["wish", "state"]),
        status["endpoints"],
        result(cluster, "retention")?,
        fs::read_to_string(cluster.directory().join("postgresql.conf"))?,
    ]))
}

#[test]
fn a_dry_run_checks_the_request_names_the_loss_and_changes_nothing() -> Result<()> {
    let cluster = Cluster::up("dry-instances", &[])?;
    result(&cluster, "endpoint add reports reader-1")?;
    result(&cluster, "storage add --zone b")?;
    cluster.wait_for("the spare and the saved settings", SOON, |cluster| {
        let is_spare_available = result(cluster, "storage list")?["storage"][6]["state"] == "available";
        Ok(is_spare_available && result(cluster, "settings")?["changes"] == json!([]))
    })?;
    let settings = cluster.directory().join("postgresql.conf");
    fs::write(&settings, fs::read_to_string(&settings)? + "work_mem = 7MB\n")?;
    let before = snapshot(&cluster)?;

    for (command, is_destructive) in [
        ("reader add", false),
        ("reader remove reader-1", true),
        ("failover --to reader-1", false),
        ("endpoint add web --except reader-1", false),
        ("endpoint remove reports", true),
        ("clients terminate --role nobody", false),
        ("restart", false),
        ("reload", false),
        ("password reset", false),
        ("settings restore", true),
        ("kill writer", false),
        ("stop storage-1", false),
        ("pause reader-1", false),
        ("az fail a", false),
        ("storage add", false),
        ("storage replace storage-3", false),
        ("storage drain storage-3", false),
        ("storage remove storage-7", true),
        ("retention 2h", false),
        ("retention 10m", true),
    ] {
        let plan = result(&cluster, &format!("{command} --dry-run"))?;
        ensure!(plan["action"].is_string(), "{command}: {plan}");
        ensure!(plan["consequence"].is_string() == is_destructive, "{command}: {plan}");
    }
    for (command, code) in [
        ("reader remove instance-1", "not-found"),
        ("endpoint add reports reader-1", "already-exists"),
        ("endpoint add a.b reader-1", "invalid-argument"),
        ("endpoint add web reader-9", "not-found"),
        ("endpoint remove cluster", "not-found"),
        ("clients terminate 1", "not-found"),
        ("restart nobody", "not-found"),
        ("stop storage-9", "not-found"),
        ("storage drain storage-9", "not-found"),
        ("storage remove storage-1", "invalid-state"),
    ] {
        assert_eq!(
            error_code(&cluster, &format!("{command} --dry-run"))?,
            code,
            "{command}"
        );
        assert_eq!(error_code(&cluster, command)?, code, "{command}");
    }
    assert_eq!(snapshot(&cluster)?, before);
    ensure!(cluster.sql("SHOW work_mem")? != "7MB", "the settings were reloaded");
    Ok(())
}

#[test]
fn results_name_what_has_changed_and_an_instance_keeps_its_id() -> Result<()> {
    let cluster = Cluster::up_without_reader("typed-instances", &[])?;
    assert_eq!(result(&cluster, "reader list")?, json!([]));
    let reader = result(&cluster, "reader add --tier 3")?;
    ensure!(reader["id"].as_str().is_some_and(|id| !id.is_empty()), "{reader}");
    let listed = &result(&cluster, "reader list")?[0];
    assert_eq!(
        json!([listed["id"], listed["state"], listed["promotion_tier"]]),
        json!([reader["id"], "available", 3])
    );

    let endpoint = result(&cluster, "endpoint add reports reader-1")?;
    assert_eq!(endpoint["instances"], json!(["reader-1"]));
    assert_eq!(result(&cluster, "endpoint list")?[2], endpoint);
    assert_eq!(result(&cluster, "endpoint remove reports")?["id"], endpoint["id"]);

    let switched = result(&cluster, "switchover")?;
    assert_eq!(
        json!([switched["id"], switched["previous"]]),
        json!([reader["id"], "instance-1"])
    );
    assert_eq!(cluster.writer()?["id"], reader["id"]);

    assert_eq!(result(&cluster, "retention 90s")?, json!({"retention_seconds": 90}));
    assert_eq!(result(&cluster, "stop storage-2")?, json!({"name": "storage-2"}));
    assert_eq!(result(&cluster, "storage list")?["storage"][1]["state"], "stopped");

    result(&cluster, "cluster stop main")?;
    result(&cluster, "cluster remove main")?;
    result(&cluster, "start storage-2")?;
    cluster.wait_for("a healthy host without a cluster", SOON, |cluster| {
        let status = cluster.status()?;
        Ok(status["health"]["state"] == "healthy" && status["volume"].is_null())
    })?;
    assert_eq!(error_code(&cluster, "reader list")?, "not-found");
    Ok(())
}

#[test]
fn status_tells_a_failed_authentication_from_a_stopped_node() -> Result<()> {
    let cluster = Cluster::up_without_reader("probe-errors", &[])?;
    cluster.borealis(&["stop", "storage-2"])?;
    // The nodes have read the secret already. Only commands that start from now on see the wrong one.
    let file = cluster.directory().join("secrets/cluster");
    let secret = fs::read_to_string(&file)?;
    fs::write(&file, secret.trim().chars().rev().collect::<String>())?;
    let (status, text) = (cluster.status(), cluster.borealis(&["status"]));
    fs::write(&file, secret)?;

    let (nodes, text) = (&status?["storage"], text?);
    let reason = nodes[0]["probe_error"].as_str().unwrap_or_default();
    ensure!(reason.starts_with("access was denied"), "{nodes}");
    ensure!(nodes[1]["probe_error"].is_null(), "{nodes}");
    ensure!(text.contains(&format!("no status from storage-1: {reason}")), "{text}");
    Ok(())
}
