//! Frozen processes are replaced without losing a client or a commit. Paused and suspended ones are left alone.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use harness::exposition::scrape;
use harness::{Cluster, Ledger, SOON, Session, signal};
use serde_json::Value;

/// Long enough for the agent to act on a failure timeout of one second.
const PAST_THE_TIMEOUT: Duration = Duration::from_millis(2500);

/// Freezes these processes of the writer, and checks that an old and a new client commit on its successor.
fn check_replacement(cluster: &Cluster, pids: &[String]) -> Result<()> {
    let (epoch, kept) = (cluster.epoch()?, Session::open(cluster.url())?);
    kept.sql("SET app.own = 'kept'")?;
    pids.iter().try_for_each(|pid| signal("-STOP", pid))?;
    let frozen_at = Instant::now();
    let new = Session::open(cluster.url())?;
    cluster.wait_for("the next writer", SOON, |cluster| Ok(epoch < cluster.epoch()?))?;
    new.sql("SELECT pg_logical_emit_message(true, 'a', 'commit')")?;
    test_support::assert_within("the next commit", frozen_at.elapsed(), Duration::from_secs(5));
    assert_eq!(kept.sql("SHOW app.own")?, "kept");
    Ok(())
}

fn reader_of(cluster: &Cluster) -> Result<Value> {
    cluster.available(&cluster.readers()?[0], "reader")
}

pub(super) fn agent_metric(cluster: &Cluster, name: &str) -> Result<f64> {
    let status = cluster.status()?;
    Ok(scrape(status["agent"]["metrics"].as_str().context("the agent's metrics")?)?.total(name))
}

#[test]
fn a_frozen_writer_is_replaced_and_its_clients_are_kept() -> Result<()> {
    let cluster = Cluster::up("frozen", &[])?;
    let ledger = Ledger::start(&cluster, 2)?;
    for victim in ["process_pid", "pid", "walsender"] {
        let reader = reader_of(&cluster)?;
        ledger.wait_for_more(5, SOON)?;
        let pid = match victim {
            "walsender" => cluster.sql("SELECT pid FROM pg_stat_replication")?,
            field => cluster.writer()?[field].to_string(),
        };
        check_replacement(&cluster, &[pid]).context(victim)?;
        assert_eq!(cluster.writer()?["name"], reader["name"], "{victim}");
    }
    assert_eq!(agent_metric(&cluster, "agent_failures_detected_total")?, 3.0);

    cluster.borealis(&["reader", "remove", &cluster.readers()?[0]])?;
    let writer = cluster.writer()?;
    let children = cluster.sql("SELECT pid FROM pg_stat_activity WHERE backend_type ~ 'wal|writer|checkpointer'")?;
    let mut pids = vec![writer["process_pid"].to_string(), writer["pid"].to_string()];
    pids.extend(children.lines().map(str::to_owned));
    check_replacement(&cluster, &pids).context("without a reader")?;
    ledger.wait_for_more(5, SOON)?;
    assert_eq!(ledger.troubles().dropped, 0);
    ledger.settle(&cluster).map(drop)
}

#[test]
fn a_frozen_reader_is_reported_passed_over_and_restarted_but_a_pause_is_no_failure() -> Result<()> {
    let mut cluster = Cluster::prepare("unresponsive", &[])?;
    cluster.start_with(&["--failure-timeout", "never"])?;
    let postmaster = reader_of(&cluster)?["pid"].clone();
    signal("-STOP", &postmaster.to_string())?;
    cluster.log_with("agent", "process.unresponsive")?;
    assert!(
        cluster
            .refusal(&["failover", "--to", "reader-1"])?
            .contains("reader-1 is unresponsive")
    );
    cluster.kill_writer()?;
    let writer = cluster.available("instance-1", "writer")?;
    let reader = &cluster.status()?["instances"][1];
    assert_eq!(reader["state"], "unresponsive");
    assert_eq!(
        reader["activity"],
        format!("its server process (pid {postmaster}) is frozen")
    );
    assert_eq!(agent_metric(&cluster, "agent_daemon_unresponsive")?, 1.0);
    cluster.set_failure_timeout(Some(1))?;
    assert_ne!(reader_of(&cluster)?["pid"], postmaster);

    // A suspended host stops the agent, too.
    let agent = std::fs::read_to_string(cluster.directory().join("run/agent.pid"))?;
    let agent = agent.split(' ').next().context("the agent's pid")?;
    let host = [agent, &writer["process_pid"].to_string()];
    host.iter().try_for_each(|pid| signal("-STOP", pid))?;
    std::thread::sleep(PAST_THE_TIMEOUT);
    host.iter().rev().try_for_each(|pid| signal("-CONT", pid))?;

    // The next agent tells the paused writer from the frozen reader.
    let frozen = reader_of(&cluster)?["process_pid"].clone();
    cluster.borealis(&["pause", "writer"])?;
    signal("-KILL", agent)?;
    signal("-STOP", &frozen.to_string())?;
    cluster.wait_for("the agent to exit", SOON, |cluster| {
        Ok(!cluster.processes().contains(&agent.parse()?))
    })?;
    std::thread::scope(|scope| {
        let up = scope.spawn(|| cluster.borealis(&["up"]));
        cluster.wait_for("the reader's restart", SOON, |cluster| {
            Ok(cluster.status()?["instances"][1]["process_pid"] != frozen)
        })?;
        assert_eq!(cluster.writer()?["state"], "paused");
        cluster.borealis(&["start", "writer"])?;
        up.join().expect("it does not panic")
    })?;
    assert_eq!(cluster.available("instance-1", "writer")?["pid"], writer["pid"]);
    Ok(())
}
