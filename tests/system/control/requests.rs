//! Idempotency keys and the event log.

use anyhow::{Result, ensure};
use harness::{Cluster, SOON};

use super::{code, json, list, names};

#[test]
fn a_repeated_request_is_carried_out_once() -> Result<()> {
    let cluster = Cluster::up("idempotent", &[])?;
    let add = ["reader", "add", "--idempotency-key", "one"];
    assert_eq!(json(&cluster, &add)?, json(&cluster, &add)?);
    assert_eq!(cluster.readers()?.len(), 2);
    assert_eq!(
        code(&cluster, &["failover", "--idempotency-key", "one"])?,
        "idempotency-conflict"
    );

    // A refused request does not use its key up.
    assert_eq!(
        code(&cluster, &["clone", "main", "--idempotency-key", "two"])?,
        "already-exists"
    );
    let clone = ["clone", "copy", "--idempotency-key", "two"];
    let mut killed = cluster.borealis_command(&clone);
    ensure!(
        !killed
            .env("BOREALIS_TEST_CRASH_AT", "job-creating-volume-end")
            .status()?
            .success()
    );
    let created = json(&cluster, &clone)?;
    assert_eq!((&created["name"], &created), (&"copy".into(), &json(&cluster, &clone)?));
    assert_eq!(names(&cluster)?, ["main", "copy"]);
    assert_eq!(list(&cluster, &["jobs"])?.len(), 1);
    Ok(())
}

#[test]
fn the_event_log_has_changes_jobs_and_failovers_but_no_refusals_and_no_secrets() -> Result<()> {
    let cluster = Cluster::up("events", &[])?;
    let earlier_count = list(&cluster, &["events"])?.len();
    let state = json(&cluster, &["cluster", "describe"])?["generation"].clone();
    for refused in [
        &["reader", "remove", "none"][..],
        &["clone", "main"],
        &["endpoint", "add", "x", "none"],
    ] {
        cluster.refusal(refused)?;
    }
    cluster.borealis(&["clone", "copy", "--dry-run"])?;
    assert_eq!(list(&cluster, &["events"])?.len(), earlier_count);
    assert_eq!(json(&cluster, &["cluster", "describe"])?["generation"], state);

    cluster.borealis(&["clone", "copy"])?;
    cluster.borealis(&["cluster", "stop", "copy"])?;
    let kinds = |cluster: &Cluster, name| -> Result<Vec<String>> {
        let events = list(cluster, &["events", "--cluster", name, "--since", "1h"])?;
        Ok(events
            .iter()
            .filter_map(|event| event["kind"].as_str())
            .map(str::to_owned)
            .collect())
    };
    assert_eq!(
        kinds(&cluster, "copy")?,
        ["job-started", "job-succeeded", "stop-cluster"]
    );
    cluster.kill_writer()?;
    cluster.wait_for("the failover's event", SOON, |cluster| {
        Ok(kinds(cluster, "main")?.iter().any(|kind| kind == "writer-changed"))
    })?;
    ensure!(!cluster.borealis(&["events"])?.contains(cluster.password()));
    Ok(())
}
