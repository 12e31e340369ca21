//! Consumers miss no commit, and get none that was lost.

use anyhow::{Result, ensure};
use harness::wire::{Wire, query};
use harness::{Cluster, SOON, Session, hosts};

use super::consumers::{Consumers, INSERT};

const WAITING: &str =
    "SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'walsender' AND wait_event_type = 'Extension'";

type Fault = fn(&Cluster) -> Result<()>;

const FAULTS: [Fault; 5] = [
    lose_a_visible_commit,
    |cluster| cluster.replace_writer(&["restart"]),
    |cluster| cluster.replace_writer(&["failover"]),
    Cluster::kill_writer,
    |cluster| {
        cluster
            .kill_everything()
            .and_then(|()| cluster.borealis(&["up"]).map(drop))
    },
];

/// An asynchronous commit is flushed and visible, and never reaches the volume. Neither the streams nor a new snapshot may pass it.
fn lose_a_visible_commit(cluster: &Cluster) -> Result<()> {
    let (session, mut exporter) = (
        Session::open(cluster.url())?,
        Wire::open_with(cluster.url(), b"replication\0database\0")?,
    );
    let _held = cluster.hold_wal()?;
    let lost = session.sql(&format!("SET synchronous_commit = off; {INSERT} RETURNING id"))?;
    exporter.send(&query(
        "CREATE_REPLICATION_SLOT late LOGICAL pgoutput (SNAPSHOT 'export')",
    ))?;
    cluster.wait_for("three waiting decoders", SOON, |_| Ok(session.sql(WAITING)? == "3"))?;
    cluster.kill_writer()?;
    ensure!(!exporter.answer().is_ok_and(|answer| answer.contains("late")));
    assert_eq!(
        cluster.sql(&format!("SELECT count(*) FROM t WHERE id = '{lost}'"))?,
        "0"
    );
    Ok(())
}

fn run(faults_count: usize) -> Result<()> {
    let mut cluster = Cluster::prepare(
        "slots",
        &[
            "rds.logical_replication=1",
            "ssl=on",
            "borealis.async_commit_window=60s",
        ],
    )?;
    // Only the slots retain WAL.
    cluster.start_with(&["--retention", "0"])?;
    let mut consumers = Consumers::start(cluster.url())?;
    cluster.lose_quorum()?;
    cluster.wait_for("two waiting decoders", SOON, |cluster| Ok(cluster.sql(WAITING)? == "2"))?;
    cluster.regain_quorum()?;
    for fault in FAULTS.iter().cycle().take(faults_count) {
        consumers.write_difficult_commits()?;
        consumers.catch_up()?;
        // A restartpoint removes the reader's older WAL files.
        cluster.sql("CHECKPOINT")?;
        let reader = cluster.status_with("a reader", |status| {
            let reader = status["instances"]
                .as_array()?
                .iter()
                .find(|one| one["role"] == "reader")?;
            reader["name"].as_str().map(str::to_owned)
        })?;
        cluster.caught_up(&reader)?.sql("CHECKPOINT")?;
        fault(&cluster)?;
    }
    consumers.finish()
}

#[test]
fn consumers_get_exactly_the_durable_commits() -> Result<()> {
    run(2)
}

#[test]
#[ignore = "takes minutes"]
fn twenty_kills_and_failovers_and_five_restarts_change_nothing() -> Result<()> {
    run(test_support::scaled(1, 5) * FAULTS.len())
}

#[test]
#[ignore = "takes minutes"]
fn slots_follow_the_writer_to_another_host() -> Result<()> {
    hosts::isolated(|network| {
        let [first, second, _third] = network.three_hosts(&[])?;
        first.borealis(&["parameter", "set", "rds.logical_replication=1"])?;
        first.borealis(&["restart"])?;
        network.wait_until_redundant()?;
        let writer = network.writer_host()?;
        let other = if writer.address() == first.address() {
            second
        } else {
            first
        };
        let mut consumers = Consumers::start(&other.url()?)?;
        consumers.write_difficult_commits()?;
        writer.isolate()?;
        network.wait_for("a writer on another host", || Ok(other.sql(INSERT).is_ok()))?;
        consumers.finish()
    })
}
