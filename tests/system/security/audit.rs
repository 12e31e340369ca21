//! The audit log: what it records, and what its verification finds.

use std::fs;

use anyhow::{Context, Result, ensure};
use harness::audit::{LIST, matching};
use harness::wire::{Wire, execute, parse};
use harness::{Cluster, SOON, SmallDisk, exposition, hosts};
use serde_json::{Value, json};

const FIRST_FILE: &str = "audit/0000000000000001.jsonl";

fn verified(cluster: &Cluster) -> Result<Value> {
    Ok(serde_json::from_str::<Value>(&cluster.borealis(&["audit", "verify", "--json"])?)?[0].take())
}

fn lacks_pgaudit() -> bool {
    let is_missing = !crate::query::server::has_library("pgaudit");
    if is_missing {
        test_support::skip("this build of PostgreSQL has no pgaudit");
    }
    is_missing
}

fn wait_for_metric(cluster: &Cluster, name: &str) -> Result<()> {
    let file: Value = serde_json::from_slice(&fs::read(cluster.directory().join("cluster.json"))?)?;
    let address = file["metrics"]["agent"].as_str().context("the agent's address")?;
    cluster
        .wait_for(name, SOON, |_| Ok(0.0 < exposition::scrape(address)?.total(name)))
        .map(drop)
}

#[test]
fn logins_and_statements_are_recorded_once_and_cannot_be_forged() -> Result<()> {
    if lacks_pgaudit() {
        return Ok(());
    }
    let cluster = Cluster::up_without_reader("audit-entries", &["shared_buffers=16MB"])?;
    cluster.borealis(&["audit", "sql", "ddl,role,write"])?;
    cluster.script("CREATE ROLE app LOGIN PASSWORD 'hush'; CREATE TABLE t (a text); GRANT ALL ON t TO app;")?;
    cluster.configure_proxy(json!({"backends_max": 1}))?;
    let url = format!("postgres://app:hush@127.0.0.1:{}/postgres", cluster.port());
    let [mut first, mut second] = [Wire::open(&url)?, Wire::open(&url)?];
    assert_eq!(
        first.first_pid(),
        second.first_pid(),
        "pgaudit does not disable pooling"
    );
    assert!(Wire::open(&url.replace("hush", "hush-not")).is_err());
    assert!(Wire::open(&format!("{url}-absent")).is_err());
    assert!(Wire::open(&url.replace("app", "x%22%7D%0Aforged")).is_err());

    let insert = "INSERT INTO t VALUES ('a,\"b\"\n')";
    first.ask(&[parse("insert", insert)])?;
    let forgery = "DO $$ BEGIN RAISE LOG 'AUDIT: SESSION,1,1,DDL,DROP TABLE,,,DROP TABLE t,<none>'; END $$";
    assert_eq!(second.sql(forgery)?, "C DO, Z I");
    assert_eq!(second.sql("SET pgaudit.log = none")?, "E 42501, Z I");
    cluster.borealis(&["password", "reset", "--keep"])?;
    cluster.borealis(&["failover"])?;
    cluster.wait_until_available()?;
    assert!(first.ask(&[execute("insert")])?.contains("INSERT 0 1"));
    cluster.audited(
        json!({"action": "INSERT", "statement": insert, "user": "app", "client": "127.0.0.1", "cluster": "main"}),
    )?;
    cluster.audited(json!({"action": "CREATE ROLE", "user": "postgres", "database": "postgres"}))?;

    // The sessions that were reattached have not logged in again.
    let logins = cluster.audited(json!({"kind": "login", "user": "app"}))?;
    let outcomes = Value::from_iter(logins.iter().map(|entry| entry["outcome"].clone()));
    assert_eq!(
        outcomes,
        json!(["succeeded", "succeeded", "refused", "refused"]),
        "{logins:?}"
    );
    assert!(
        logins
            .iter()
            .all(|entry| entry["method"] == "scram-sha-256" && entry["client"] == "127.0.0.1")
    );
    cluster.audited(json!({"user": "x\"}\nforged", "outcome": "refused"}))?;
    let refusals = cluster.borealis(&["audit", "--refusals"])?;
    assert_eq!(refusals.lines().count(), 3, "{refusals}");
    let listing = cluster.borealis(&LIST)?;
    for absent in ["hush", cluster.password(), "DROP TABLE", "ALTER ROLE", "\"local\""] {
        assert!(!listing.contains(absent), "{absent}: {listing}");
    }
    verified(&cluster).map(drop)
}

#[test]
fn verification_survives_a_crash_and_finds_tampering() -> Result<()> {
    let mut cluster = Cluster::up_without_reader("audit-chain", &["shared_buffers=16MB"])?;
    cluster.borealis(&["connection-string"])?;
    cluster.refusal(&["reader", "remove", "absent"])?;
    cluster.kill_everything()?;
    let last = fs::read_dir(cluster.directory().join("audit"))?
        .flatten()
        .map(|file| file.path());
    let path = last.filter(|path| path.extension().is_some()).max().context("a file")?;
    fs::write(&path, fs::read_to_string(&path)? + "{\"sequence\":")?;
    verified(&cluster)?;
    cluster.start()?;
    cluster.borealis(&["down"])?;
    cluster.audited(json!({"action": "repair", "count": 12}))?;
    cluster.audited(json!({"action": "GetConnectionString", "method": "cli"}))?;
    cluster.audited(json!({"action": "RemoveReader", "object": "absent", "outcome": "failed"}))?;
    assert_eq!(cluster.borealis(&["audit", "--until", "1d"])?, "");

    let (intact, original) = (verified(&cluster)?, fs::read_to_string(&path)?);
    let (head, count) = (intact["head"].as_str().context("a head")?, &intact["entries_count"]);
    let (rest, last) = original.trim_end().rsplit_once('\n').context("two entries")?;
    for (text, problem) in [
        (
            format!("{rest}\n{}\n", last.replace("succeeded", "failed")),
            "was changed",
        ),
        (format!("{rest}\n"), "is missing: the log was truncated"),
    ] {
        fs::write(&path, text)?;
        let error = cluster.refusal(&["audit", "verify"])?;
        assert!(error.contains(&format!("entry {count} {problem}")), "{error}");
    }
    // New entries and a new anchor do not hide the truncation.
    cluster.borealis(&["down"])?;
    assert!(
        cluster
            .refusal(&["audit", "verify"])?
            .contains("does not match its anchor")
    );
    // Only a saved head reveals that both the log and its anchor were replaced.
    cluster.borealis(&["audit", "archive"])?;
    assert_eq!(verified(&cluster)?["entries_count"], 1);
    assert!(
        cluster
            .refusal(&["audit", "verify", "--head", head])?
            .contains("truncated")
    );
    Ok(())
}

#[test]
#[ignore = "waits for the agent several times"]
fn neither_a_full_disk_nor_a_flood_loses_entries_unnoticed() -> Result<()> {
    if lacks_pgaudit() {
        return Ok(());
    }
    let mut cluster = Cluster::up_without_reader("audit-limits", &["shared_buffers=16MB"])?;
    cluster.borealis(&["down"])?;
    cluster.borealis(&["audit", "sql", "read"])?;
    cluster.borealis(&["config", "set", "audit-max-size", "1MiB"])?;
    let Some(disk) = SmallDisk::mount_if_permitted(&cluster.directory().join("audit"), 8 << 20)? else {
        return Ok(());
    };
    cluster.start()?;
    let long = format!("SELECT length('{}');", "x".repeat(8000));
    disk.fill()?;
    assert_eq!(cluster.sql(&long)?, "8000");
    wait_for_metric(&cluster, "agent_audit_entries_lost_total")?;
    fs::remove_file(disk.ballast())?;
    cluster.audited(json!({"action": "lose"}))?;

    // One session occupies the endpoint, which then refuses without starting a backend.
    cluster.configure_proxy(json!({"connections_max": 1}))?;
    let mut session = None;
    cluster.wait_for("the previous session to end", SOON, |cluster| {
        session = Some(Wire::open(cluster.url())?);
        Ok(true)
    })?;
    let mut session = session.context("a session")?;
    let intruder = format!("postgres://intruder@127.0.0.1:{}/postgres", cluster.port());
    for _ in 0..1500 {
        assert!(Wire::open(&intruder).is_err());
    }
    wait_for_metric(&cluster, "agent_audit_refusals_suppressed_total")?;
    cluster.wait_for("every refusal to be counted", SOON, |cluster| {
        let recorded = cluster.audited(json!({"user": "intruder"}))?.len() as u64;
        let summaries = cluster.audited(json!({"action": "suppress"}))?;
        let suppressed: u64 = summaries.iter().filter_map(|entry| entry["count"].as_u64()).sum();
        Ok(recorded + suppressed == 1500)
    })?;
    assert!(cluster.directory().join(FIRST_FILE).exists());

    for _ in 0..120 {
        session.sql(&long)?;
    }
    wait_for_metric(&cluster, "agent_audit_log_overflows_total")?;
    cluster.audited(json!({"action": "expire"}))?;
    assert!(!cluster.directory().join(FIRST_FILE).exists());
    assert!(cluster.borealis(&["events"])?.contains("deleted early"));
    verified(&cluster).map(drop)
}

#[test]
#[ignore = "takes minutes"]
fn any_host_lists_and_verifies_the_logs_of_all_hosts() -> Result<()> {
    if lacks_pgaudit() {
        return Ok(());
    }
    hosts::isolated(|network| {
        let [a, b, c] = network.three_hosts(&[])?;
        b.borealis(&["audit", "sql", "ddl"])?;
        let client = c.sql("SELECT host(inet_client_addr())")?;
        c.sql("CREATE TABLE t ()")?;
        for pattern in [
            json!({"action": "SetSqlAudit", "host": b.name()?}),
            json!({"kind": "login", "client": client}),
            json!({"action": "CREATE TABLE", "client": client, "host": network.writer_host()?.name()?}),
        ] {
            network.wait_for(&pattern.to_string(), || {
                Ok(!matching(&c.borealis(&LIST)?, &pattern)?.is_empty())
            })?;
        }
        network.wait_for("three anchors", || {
            Ok(a.borealis(&["audit", "verify"])?.matches("anchored").count() == 3)
        })?;

        c.borealis(&["down"])?;
        ensure!(a.refusal(&["audit", "verify"])?.contains("cannot be read"));
        ensure!(serde_json::from_str::<Value>(&a.borealis(&LIST)?)?["missing_hosts"] == json!(["host-3"]));
        c.borealis(&["audit", "verify", "--host", "host-3"])?;

        fs::write(b.directory().join(FIRST_FILE), "")?;
        network.wait_for("the event", || {
            Ok(a.borealis(&["events"])?.contains("host-2 is damaged"))
        })?;
        ensure!(a.refusal(&["audit", "verify"])?.contains("host-2 fails verification"));
        Ok(())
    })
}
