//! `borealis restart` and `borealis reload` apply settings on every instance, keep clients, and refuse what would not start.

use std::fs;

use anyhow::{Result, ensure};
use harness::{Cluster, SOON, Session};
use serde_json::{Value, json};

fn json_of(cluster: &Cluster, command: &str) -> Result<Value> {
    Ok(serde_json::from_str(&cluster.borealis(&[command, "--json"])?)?)
}

/// A field of each instance in the status.
fn of_instances(cluster: &Cluster, field: &str) -> Result<Value> {
    let status = cluster.status()?;
    Ok(json!([status["instances"][0][field], status["instances"][1][field]]))
}

fn expect_pending(cluster: &Cluster, names: &[&str]) -> Result<()> {
    cluster.wait_for(&format!("pending restarts for {names:?}"), SOON, |cluster| {
        Ok(of_instances(cluster, "pending_restart")? == json!([names, names]))
    })?;
    Ok(())
}

#[test]
fn a_restart_raises_and_lowers_a_limit_everywhere_and_keeps_sessions_and_unlogged_tables() -> Result<()> {
    let cluster = Cluster::up("restart", &[])?;
    // A promoted reader has the limits of the old writer on its command line.
    cluster.borealis(&["failover"])?;
    cluster.available("instance-1", "reader")?;
    let (writer, reader) = (
        Session::open(cluster.url())?,
        Session::open(&cluster.endpoint("reader")?)?,
    );
    writer.sql("CREATE UNLOGGED TABLE scratch (n int); SET application_name = kept")?;
    expect_pending(&cluster, &[])?;
    for (change, limit) in [("SET max_connections = 170", "170"), ("RESET max_connections", "100")] {
        writer.sql(&format!("ALTER SYSTEM {change}"))?;
        expect_pending(&cluster, &["max_connections"])?;
        writer.sql("BEGIN; INSERT INTO scratch VALUES (1)")?;
        let restarts_count = || Ok::<_, anyhow::Error>(cluster.log("agent")?.matches("process.restart").count());
        let before = restarts_count()?;
        let outcome = std::thread::scope(|scope| {
            let restart = scope.spawn(|| json_of(&cluster, "restart"));
            cluster.wait_for("the restart", SOON, |_| Ok(before < restarts_count()?))?;
            writer.sql("SELECT pg_sleep(0.2); COMMIT")?;
            restart.join().expect("it does not panic")
        })?;
        assert_eq!(outcome, json!({"restarted": ["reader-1", "instance-1"], "skipped": []}));
        for session in [&writer, &reader, &cluster.caught_up("instance-1")?] {
            assert_eq!(session.sql("SHOW max_connections")?, limit);
        }
        expect_pending(&cluster, &[])?;
    }
    assert_eq!(
        writer.sql("SELECT count(*), current_setting('application_name') FROM scratch")?,
        "2|kept"
    );
    Ok(())
}

#[test]
fn a_reload_lists_what_is_left_and_invalid_settings_stop_nothing() -> Result<()> {
    let cluster = Cluster::up("reload", &[])?;
    let pids = of_instances(&cluster, "pid")?;
    for (name, text, command, complaint) in [
        (
            "postgresql.conf",
            "max_connections = plenty",
            &["restart"][..],
            "postgresql.conf, line 1",
        ),
        (
            "postgresql.conf",
            "work_mem = plenty",
            &["reload"],
            "postgresql.conf, line 1",
        ),
        ("postgresql.conf", "fsync = on", &["restart"], "set by Borealis"),
        (
            "postgresql.conf",
            "shared_preload_libraries = nowhere",
            &["restart"],
            "nowhere",
        ),
        (
            "postgresql.conf",
            "ssl = on\nssl_key_file = 'lost.key'",
            &["restart"],
            "lost.key",
        ),
        (
            "postgresql.conf",
            "borealis.cache_size = plenty",
            &["reload"],
            "postgresql.conf, line 1",
        ),
        ("pg_hba.conf", "local all all magic", &["restart"], "magic"),
        ("config/reader-1.json", "{\"moons\": 2}", &["restart"], "moons"),
        ("config/proxy.json", "{\"moons\": 2}", &["restart", "proxy"], "moons"),
    ] {
        let file = cluster.directory().join(name);
        let before = fs::read(&file)?;
        fs::write(&file, text)?;
        let refusal = cluster.refusal(command)?;
        ensure!(
            refusal.contains("nothing was re") && refusal.contains(complaint),
            "{text}: {refusal}"
        );
        fs::write(&file, before)?;
    }

    let file = cluster.directory().join("postgresql.conf");
    fs::write(
        &file,
        "work_mem = 7MB\nmax_connections = 100\nmax_files_per_process = 999\nshared_preload_libraries = auto_explain",
    )?;
    let left = ["max_files_per_process", "shared_preload_libraries"];
    assert_eq!(
        json_of(&cluster, "reload")?["pending_restart"],
        json!({"instance-1": left, "reader-1": left})
    );
    assert_eq!(cluster.sql("SHOW work_mem")?, "7MB");
    assert_eq!(cluster.caught_up("reader-1")?.sql("SHOW work_mem")?, "7MB");
    ensure!(
        cluster
            .borealis(&["status"])?
            .contains("pending restart of reader-1: max_files_per_process")
    );
    fs::write(&file, "")?;
    expect_pending(&cluster, &[])?;

    let session = Session::open(cluster.url())?;
    session.sql("CREATE TABLE t ()")?;
    for (name, pid) in [
        ("proxy", "/proxy/pid"),
        ("control", "/control/pid"),
        ("storage-1", "/storage/0/pid"),
    ] {
        let before = cluster.status()?;
        cluster.borealis(&["restart", name])?;
        assert_ne!(cluster.status()?.pointer(pid), before.pointer(pid), "{name}");
        session.sql("INSERT INTO t DEFAULT VALUES")?;
    }
    assert_eq!(of_instances(&cluster, "pid")?, pids);
    ensure!(cluster.refusal(&["restart", "nobody"])?.contains("there is no nobody"));
    cluster.borealis(&["stop", "reader-1"])?;
    ensure!(cluster.refusal(&["restart", "reader-1"])?.contains("is stopped"));
    assert_eq!(json_of(&cluster, "restart")?["skipped"], json!(["reader-1"]));
    Ok(())
}
