//! An epoch with several servers has one history, which can be forked, backed up, exported and recovered.

use anyhow::{Context, Result};
use harness::{Cluster, SOON, signal};

use super::observation::{mariadb_sql, paused, writer_when};
use crate::scaling::PAUSE_SOON;

const COUNT: &str = "SELECT count(*) FROM shop.orders";

/// `numbers` is a table of 20,000 rows with the column `seq`.
fn check_history(engine: &str, numbers: &str, sql: impl Fn(&Cluster, &str, &str) -> Result<String>) -> Result<Cluster> {
    let mut cluster = Cluster::prepare("pause-past", &[])?.without_reader();
    cluster.start_with(&["--engine", engine, "--group-size", "16MiB", "--stripe-size", "1MiB"])?;
    let (url, epoch) = (cluster.url(), cluster.epoch()?);
    let insert = format!("INSERT INTO shop.orders SELECT repeat(md5(concat(seq)), 8) FROM {numbers}");
    sql(
        &cluster,
        url,
        "CREATE SCHEMA shop; CREATE TABLE shop.orders (note text)",
    )?;
    cluster.back_up_beside()?;
    cluster.borealis(PAUSE_SOON)?;
    let mut ends = Vec::new();
    for _ in 0..3 {
        sql(&cluster, url, &insert)?;
        ends.push(
            paused(cluster.directory())?["durable_lsn"]
                .as_str()
                .context("an LSN")?
                .to_owned(),
        );
    }
    assert_eq!(cluster.epoch()?, epoch);
    cluster.borealis(&["backup", "now"])?;
    for (command, count) in [
        (&["clone", "past", "--at", &ends[1]][..], "40000"),
        (&["restore", "latest"], "60000"),
    ] {
        assert_eq!(
            sql(&cluster, &cluster.printed_endpoint(&cluster.borealis(command)?)?, COUNT)?,
            count
        );
        cluster.borealis(&["cluster", "stop", command[1]])?;
    }
    if engine == "postgresql" {
        let folder = cluster.directory().join("wal").display().to_string();
        cluster.borealis(&["wal", "export", "--into", &folder])?;
        let records = cluster.client(
            "pg_waldump",
            &["-r", "XLOG", "-p", &folder, "-s", &ends[0], "-e", &ends[2]],
        )?;
        assert!(3 <= records.matches("CHECKPOINT_SHUTDOWN").count(), "{records}");
    }

    cluster.borealis(&["capacity", "0.5-1", "--pause-after", "never"])?;
    sql(&cluster, url, &insert)?;
    cluster.replace_writer_asking(&["kill", "writer"], |query| sql(&cluster, url, query))?;
    assert_eq!(sql(&cluster, url, COUNT)?, "80000");
    cluster.borealis(PAUSE_SOON)?;
    paused(cluster.directory())?;
    cluster.borealis(&["backtrack", "--to", &ends[1], "--yes"])?;
    assert_eq!(sql(&cluster, url, COUNT)?, "40000");
    Ok(cluster)
}

#[test]
#[ignore = "takes half a minute"]
fn postgresql_has_one_history_across_pauses() -> Result<()> {
    let cluster = check_history("postgresql", "generate_series(1, 20000) seq", Cluster::sql_at)?;
    let directory = cluster.directory();
    cluster.sql("CREATE UNLOGGED TABLE scratch AS SELECT 7")?;
    paused(directory)?;

    // A resume needs neither the agent nor the metadata store.
    let pid = |daemon: &str| {
        let text = std::fs::read_to_string(directory.join(format!("run/{daemon}.pid")))?;
        anyhow::Ok(text.split_whitespace().next().context("a process ID")?.to_owned())
    };
    let pids = [pid("agent")?, pid("control")?];
    pids.iter().try_for_each(|pid| signal("-STOP", pid))?;
    let answer = cluster.sql("TABLE scratch");
    pids.iter().rev().try_for_each(|pid| signal("-CONT", pid))?;
    assert_eq!(answer?, "7");

    // Invalid settings delay it until they are corrected.
    paused(directory)?;
    std::fs::write(directory.join("postgresql.conf"), "work_mem = plenty")?;
    let _client = harness::wire::Wire::knock(cluster.url(), b"")?;
    writer_when(directory, "the refusal", |status| {
        status["failure"].to_string().contains("work_mem")
    })?;
    std::fs::write(directory.join("postgresql.conf"), "")?;
    cluster
        .wait_for("the unlogged table", SOON, |_| Ok(cluster.sql("TABLE scratch")? == "7"))
        .map(drop)
}

#[test]
#[ignore = "takes half a minute"]
fn mariadb_has_one_history_across_pauses() -> Result<()> {
    check_history("mariadb", "shop.seq_1_to_20000", |_, url, statements| {
        mariadb_sql(url, statements)
    })
    .map(drop)
}
