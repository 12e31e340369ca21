//! The backup commands as scripts use them: JSON results, error codes and dry runs.

use anyhow::{Context, Result, ensure};
use harness::Cluster;
use serde_json::{Value, json};

use crate::backup::backups::{Shelf, files, report};

fn result(cluster: &Cluster, arguments: &[&str]) -> Result<Value> {
    let printed = cluster.borealis(&[arguments, &["--json"]].concat())?;
    serde_json::from_str(&printed).with_context(|| format!("{arguments:?} printed {printed}"))
}

/// Whether the dry run succeeds with a consequence, for which a terminal would ask for confirmation.
fn needs_confirmation(cluster: &Cluster, arguments: &[&str]) -> Result<bool> {
    let plan = result(cluster, &[arguments, &["--dry-run"]].concat())?;
    ensure!(plan["action"].is_string(), "{arguments:?}: {plan}");
    Ok(plan["consequence"].is_string())
}

/// The command and its dry run both fail with this code.
fn check_refused(cluster: &Cluster, arguments: &[&str], code: &str) -> Result<()> {
    for options in [&["--json", "--dry-run"][..], &["--json"]] {
        let output = cluster.borealis_output(&[arguments, options].concat())?;
        let printed = String::from_utf8([output.stdout, output.stderr].concat())?;
        let is_refused = output.status.code() == Some(1) && printed.contains(&format!("\"{code}\""));
        ensure!(is_refused, "{arguments:?} {options:?}: {printed}");
    }
    Ok(())
}

/// The jobs of the temporary cluster neither take the export's idempotency key nor write to its output.
fn check_export(cluster: &Cluster, shelf: &Shelf) -> Result<()> {
    std::fs::create_dir(shelf.path("lake"))?;
    let lake = shelf.url("lake");
    let export = [
        "snapshot",
        "export",
        "kept",
        "--to",
        &lake,
        "--idempotency-key",
        "nightly",
    ];
    let exported = result(cluster, &export)?;
    let table = json!({"database": "postgres", "schema": "public", "name": "t", "bytes": 9});
    assert_eq!(exported["tables"], json!([table]));
    let file = shelf.path("lake/postgres/public-t-00001.csv");
    assert_eq!(std::fs::read_to_string(file)?, "number\n7\n");
    assert_eq!(result(cluster, &export)?, exported);
    ensure!(!cluster.borealis(&["cluster", "list"])?.contains("export"));
    Ok(())
}

#[test]
fn backup_commands_have_results_error_codes_and_dry_runs_that_change_nothing() -> Result<()> {
    let (shelf, mut cluster) = (Shelf::new("operations")?, Cluster::prepare("dry-runs", &[])?);
    cluster.start_with(&["--no-backup"])?;
    cluster.sql("CREATE TABLE t AS SELECT 7 AS number")?;
    let (url, vault) = (shelf.url("shop"), shelf.url("vault"));
    check_refused(&cluster, &["backup", "off"], "not-found")?;
    check_refused(&cluster, &["backup", "to", "s3://a//b"], "invalid-argument")?;
    check_refused(&cluster, &["backup", "to", &shelf.url("no/parent")], "not-found")?;
    assert!(!needs_confirmation(&cluster, &["backup", "to", &url])?);
    assert!(report(&cluster)?.is_null() && !shelf.path("shop").exists());

    let configured = result(&cluster, &["backup", "to", &url, "--keep", "2d"])?;
    assert_eq!(
        (&configured["cluster"], &configured["url"]),
        (&json!("main"), &json!(url))
    );
    assert!(result(&cluster, &["backup", "now"])?["archive"]["spans"][0].is_object());
    assert!(needs_confirmation(&cluster, &["backup", "to", &url, "--keep", "1d"])?);
    assert!(!needs_confirmation(&cluster, &["backup", "to", &url, "--keep", "3d"])?);
    assert!(needs_confirmation(&cluster, &["backup", "off"])?);
    assert_eq!(report(&cluster)?["keep_seconds"], 2 * 86_400);

    assert!(!needs_confirmation(&cluster, &["snapshot", "create", "kept"])?);
    check_refused(&cluster, &["snapshot", "remove", "kept"], "not-found")?;
    assert_eq!(
        result(&cluster, &["snapshot", "create", "kept"])?,
        json!({"name": "kept", "url": url})
    );
    check_refused(&cluster, &["snapshot", "create", "kept"], "already-exists")?;
    check_refused(&cluster, &["snapshot", "share", "kept"], "unsupported")?;
    check_refused(&cluster, &["snapshot", "copy", "kept", "--to", &url], "already-exists")?;
    assert!(needs_confirmation(&cluster, &["snapshot", "remove", "kept"])?);

    std::fs::create_dir(shelf.path("vault"))?;
    for command in ["copy", "export"] {
        assert!(!needs_confirmation(
            &cluster,
            &["snapshot", command, "kept", "--to", &vault]
        )?);
    }
    assert!(files(&shelf.path("vault"))?.is_empty());
    let copied = result(&cluster, &["snapshot", "copy", "kept", "--to", &vault])?;
    assert_eq!(
        result(&cluster, &["snapshot", "list", "--from", &vault])?[0]["bytes"],
        copied["bytes"]
    );
    let verified = result(&cluster, &["backup", "verify"])?;
    assert!(verified["error"].is_null() && verified["snapshots"] == 1, "{verified}");

    check_export(&cluster, &shelf)?;

    let wal = shelf.path("wal").display().to_string();
    assert!(!needs_confirmation(&cluster, &["wal", "export", "--into", &wal])?);
    assert!(!shelf.path("wal").exists());
    let exported = result(&cluster, &["wal", "export", "--into", &wal])?;
    assert_eq!(exported["files"], files(&shelf.path("wal"))?.len());
    check_refused(&cluster, &["log", "export", "--into", &wal], "already-exists")?;

    assert_eq!(
        result(&cluster, &["backup", "off"])?,
        json!({"cluster": "main", "url": url})
    );
    assert!(report(&cluster)?.is_null());
    Ok(())
}

#[test]
fn a_backup_can_be_configured_before_a_new_control_process_has_any_heartbeat() -> Result<()> {
    let (shelf, cluster) = (Shelf::new("heartbeats")?, Cluster::up("heartbeats", &[])?);
    std::fs::create_dir(shelf.path("store"))?;
    for _ in 0..3 {
        cluster.borealis(&["restart", "control"])?;
        result(&cluster, &["backup", "to", &shelf.url("store"), "--dry-run"])?;
        let listed = result(&cluster, &["storage", "list"])?;
        let nodes = listed["storage"].as_array().context("a list of nodes")?;
        let has_reported = |node: &Value| Some(0) < node["disk_total_bytes"].as_u64();
        ensure!(nodes.iter().all(has_reported), "{listed}");
    }
    Ok(())
}
