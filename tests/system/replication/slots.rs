//! The life of a slot: the switch, who may use it, its limit, and what forks and pauses do with it.

use anyhow::{Context, Result, ensure};
use harness::exposition::scrape;
use harness::wire::Wire;
use harness::{Cluster, SOON, Session};
use serde_json::Value;

const REPLICATION: &[u8] = b"replication\0database\0";

fn create(name: &str, plugin: &str) -> String {
    format!("SELECT FROM pg_create_logical_replication_slot('{name}', '{plugin}')")
}

fn changes(name: &str) -> String {
    format!("SELECT data FROM pg_logical_slot_get_changes('{name}', NULL, NULL)")
}

fn as_consumer(url: &str) -> String {
    format!("{url}{}replication=database", if url.contains('?') { '&' } else { '?' })
}

#[track_caller]
fn refused(result: Result<String>, reason: &str) {
    assert!(
        result
            .as_ref()
            .is_err_and(|error| format!("{error:#}").contains(reason)),
        "{result:?} instead of: {reason}"
    );
}

fn slot_when(cluster: &Cluster, name: &str, state: &str) -> Result<Value> {
    cluster.status_with("the state of a slot", |status| {
        let mut slots = status["volume"]["replication_slots"].as_array()?.iter();
        slots
            .find(|slot| slot["name"] == name && slot["state"] == state)
            .cloned()
    })
}

#[test]
fn a_slot_is_guarded_bounded_and_never_continues_on_another_history() -> Result<()> {
    let cluster = Cluster::up("slot-life", &[])?;
    refused(
        cluster.sql_at(&as_consumer(cluster.url()), "IDENTIFY_SYSTEM"),
        "rds.logical_replication=1",
    );
    cluster.refusal(&["parameter", "set", "rds.logical_replication=2"])?;
    cluster.refusal(&["parameter", "set", "borealis.max_slot_wal_keep_size=-1"])?;
    cluster.borealis(&["parameter", "set", "rds.logical_replication=1"])?;
    cluster.borealis(&["restart"])?;
    cluster.sql("CREATE TABLE t (n int PRIMARY KEY)")?;
    check_refusals(&cluster)?;
    check_master_user(&cluster)?;
    check_limit(&cluster)?;

    cluster.sql(&create("old", "test_decoding"))?;
    let target = cluster.sql("SELECT clock_timestamp()")?;
    cluster.sql("INSERT INTO t VALUES (2)")?;
    cluster.borealis(&["parameter", "set", "rds.logical_replication=0"])?;
    let output = cluster.borealis(&["backtrack", "--to", &target])?;
    ensure!(
        output.contains("slot old is invalid") && output.contains("stays on until"),
        "{output}"
    );
    refused(cluster.sql(&changes("old")), "can no longer");
    let slots =
        "SELECT string_agg(slot_name, ',' ORDER BY slot_name) FROM pg_replication_slots WHERE wal_status = 'lost'";
    assert_eq!(cluster.sql(slots)?, "old,slow");
    Ok(())
}

fn check_refusals(cluster: &Cluster) -> Result<()> {
    let mut consumer = Wire::open_with(cluster.url(), REPLICATION)?;
    let position = cluster.sql("SELECT pg_current_wal_flush_lsn()")?;
    for command in [
        &format!("START_REPLICATION {position}"),
        "BASE_BACKUP (CHECKPOINT 'fast')",
        "CREATE_REPLICATION_SLOT p PHYSICAL",
    ] {
        // From 16 on, PostgreSQL warns that it aborts the backup.
        assert_eq!(
            consumer.sql(command)?.trim_start_matches("N 01000, "),
            "E 0A000, Z I",
            "{command}"
        );
    }
    let (url, shipper) = (
        as_consumer(cluster.url()),
        cluster.sql("SHOW borealis.synchronous_name")?,
    );
    assert_eq!(
        consumer.sql(&format!("SET application_name = {shipper}"))?,
        "E 22023, Z I"
    );
    refused(
        cluster.sql_at(&format!("{url}&application_name={shipper}"), "IDENTIFY_SYSTEM"),
        "application_name",
    );
    assert_eq!(cluster.sql_at(&url, "SHOW wal_sender_timeout")?, "1min");
    let many = "SELECT pg_create_physical_replication_slot('s' || n, false, true) FROM generate_series(1, 21) n";
    refused(cluster.sql(many), "replication slots are in use");

    let reader = cluster.readers()?.pop().context("a reader")?;
    ensure!(cluster.caught_up(&reader)?.sql(&create("s", "pgoutput")).is_err());
    let url = as_consumer(&cluster.endpoint(&format!("instances/{reader}"))?);
    refused(cluster.sql_at(&url, "IDENTIFY_SYSTEM"), "cluster endpoint");
    Ok(())
}

fn check_master_user(cluster: &Cluster) -> Result<()> {
    let mut command = cluster.borealis_command(&["password", "set-master", "app", "--restricted"]);
    let password = std::fs::File::open(cluster.directory().join("secrets/password"))?;
    ensure!(command.stdin(password).status()?.success());
    let password = cluster.password();
    let url = |role: &str| format!("postgresql://{role}:{password}@127.0.0.1:{}/postgres", cluster.port());
    let master = Session::open(&url("app"))?;
    master.sql(&format!(
        "CREATE ROLE cdc LOGIN CREATEROLE PASSWORD '{password}'; CREATE PUBLICATION everything FOR ALL TABLES"
    ))?;
    assert_eq!(master.sql("SELECT tablename FROM pg_publication_tables")?, "t");
    let (user, consumer) = (Session::open(&url("cdc"))?, as_consumer(&url("cdc")));
    refused(user.sql(&create("s", "pgoutput")), "replication slots");
    refused(user.sql("CREATE ROLE rds_replication"), "permission denied");
    refused(cluster.sql_at(&consumer, "IDENTIFY_SYSTEM"), "sender");

    master.sql("GRANT rds_replication TO cdc")?;
    refused(
        user.sql(&create("s", "auto_explain")),
        "may not be used as an output plugin",
    );
    let physical = "SELECT pg_create_physical_replication_slot('p')";
    refused(user.sql(physical), "replication slots");
    refused(cluster.sql_at(&consumer, physical), "replication slots");
    // Of the builds under test, only Debian's have wal2json.
    let (plugin, expected) = match harness::postgresql_bin().starts_with("/usr/lib/postgresql") {
        true => ("wal2json", r#""columnvalues":[1]"#),
        false => ("test_decoding", "n[integer]:1"),
    };
    cluster.sql_at(&consumer, &format!("CREATE_REPLICATION_SLOT slow LOGICAL {plugin}"))?;
    master.sql("INSERT INTO t VALUES (1)")?;
    ensure!(user.sql(&changes("slow"))?.contains(expected));
    master.sql("SELECT pg_copy_logical_replication_slot('slow', 'copy'); SELECT pg_drop_replication_slot('copy')")?;
    Ok(())
}

fn check_limit(cluster: &Cluster) -> Result<()> {
    let mut consumer = Wire::open_with(cluster.url(), REPLICATION)?;
    consumer.send(&harness::wire::query("START_REPLICATION SLOT slow LOGICAL 0/0"))?;
    assert_eq!(
        slot_when(cluster, "slow", "active")?["retained_bytes_max"],
        10_u64 << 30
    );
    cluster.borealis(&["parameter", "set", "borealis.max_slot_wal_keep_size=8MB"])?;
    cluster.script(&"SELECT txid_current(), pg_switch_wal();".repeat(2))?;
    assert_eq!(slot_when(cluster, "slow", "invalid")?["retained_bytes"], 0);
    refused(cluster.sql(&changes("slow")), "can no longer");
    ensure!(
        cluster
            .borealis(&["status"])?
            .contains("replication slot slow: invalid, because")
    );
    ensure!(
        cluster
            .status()?
            .to_string()
            .contains("the replication slot slow is invalid")
    );
    let metrics = scrape(
        cluster.writer()?["metrics"]
            .as_str()
            .context("the writer has no metrics")?,
    )?;
    assert_eq!(metrics.total("instance_replication_slot_invalid"), 1.0);
    let is_recorded = |cluster: &Cluster| {
        Ok(cluster
            .borealis(&["events"])?
            .contains("replication slot slow is invalid"))
    };
    cluster.wait_for("the event", SOON, is_recorded).map(drop)
}

#[test]
#[ignore = "takes a minute"]
fn a_slot_outlives_its_local_wal_and_a_pause_but_does_not_serve_a_clone() -> Result<()> {
    let mut cluster = Cluster::prepare("slot-wal", &["rds.logical_replication=1"])?.without_reader();
    let (_, key) = cluster.generate_key("master.key")?;
    cluster.start_with(&["--retention", "0", "--key", &key])?;
    cluster.sql("CREATE TABLE t (n serial, filler text); ALTER TABLE t ALTER filler SET STORAGE external")?;
    cluster.sql(&create("s", "test_decoding"))?;
    cluster.script(&"INSERT INTO t (filler) VALUES (repeat('x', 500000)); SELECT pg_switch_wal();".repeat(30))?;
    assert_eq!(cluster.sql("SELECT count(*) < 25 FROM pg_ls_waldir()")?, "t");
    let count = format!(
        "SELECT count(*) FROM ({}) changes WHERE data LIKE 'table%'",
        changes("s")
    );
    assert_eq!(cluster.sql(&count)?, "30");

    cluster.sql("INSERT INTO t DEFAULT VALUES")?;
    let output = cluster.borealis(&["clone", "copy"])?;
    ensure!(output.contains("slot s is invalid"), "{output}");
    refused(
        cluster.sql_at(&cluster.printed_endpoint(&output)?, &count),
        "can no longer",
    );
    cluster.borealis(&["cluster", "stop", "copy"])?;

    let consumer = Wire::open_with(cluster.url(), REPLICATION)?;
    cluster.borealis(&["capacity", "0.5-1", "--pause-after", "1s"])?;
    cluster.wait_for("the obstacle", SOON, |cluster| {
        Ok(cluster.borealis(&["capacity"])?.contains("connected consumers"))
    })?;
    drop(consumer);
    cluster.wait_for("the pause", SOON, |cluster| {
        Ok(cluster.borealis(&["status"])?.contains("auto-paused"))
    })?;
    slot_when(&cluster, "s", "inactive")?;
    assert_eq!(cluster.sql(&count)?, "1");
    Ok(())
}
