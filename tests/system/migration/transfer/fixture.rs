//! A stock server with data of every kind, and the checks that a copy of it must pass.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::Cluster;
use serde_json::Value;
use stock_postgresql::{Scratch, Server, command, run, text};

const SETTINGS: &str = "max_prepared_transactions = 2\ntrack_commit_timestamp = on\nwork_mem = 7MB\nrestore_command = 'false'\nautovacuum = off";
/// A checksum of all logged rows, and of the state that is not in a table.
pub const CONTENTS: &str = "SELECT md5(string_agg(line, ',' ORDER BY line)) FROM (
    SELECT concat(items, extract(epoch FROM pg_xact_commit_timestamp(xmin))) FROM items
    UNION ALL SELECT documents::text FROM documents
    UNION ALL SELECT md5(lo_get(oid)) FROM pg_largeobject_metadata
    UNION ALL SELECT concat(count(*), '/', sum(balance)) FROM accounts
    UNION ALL SELECT remote_lsn::text FROM pg_replication_origin_status) AS lines (line)";
pub const UNLOGGED: &str = "SELECT count(*) FROM cached";

/// A running server on timeline 2, with data checksums and small WAL files. As on Debian, its settings are outside the data directory.
pub fn source(scratch: &Scratch) -> Result<Server> {
    let server = Server::initdb(
        scratch.path("source"),
        &["--data-checksums", "--wal-segsize=1"],
        SETTINGS,
    );
    std::fs::write(server.data().join("recovery.signal"), "")?;
    start(&server, "-c hot_standby=off");
    while !server.log().contains("ready to accept connections") {
        std::thread::sleep(std::time::Duration::from_millis(20));
    }
    server.stop();
    start(
        &server,
        "-c wal_level=minimal -c max_wal_senders=0 -c wal_skip_threshold=0",
    );
    add_tablespace(&server, "elsewhere", &scratch.path("table space"));
    server.query(include_str!("source.sql"));
    server.query("VACUUM FULL pg_class, pg_depend, pg_extension");
    server.query(
        "BEGIN; SELECT FROM items WHERE id < 9 FOR SHARE; SAVEPOINT s; UPDATE items SET name = '' WHERE id < 5; COMMIT",
    );
    server.query("BEGIN; DELETE FROM items WHERE id % 3 = 0; ROLLBACK");
    server.stop();
    std::fs::rename(server.data().join("postgresql.conf"), scratch.path("etc.conf"))?;
    start(
        &server,
        &format!("-c config_file={}", scratch.path("etc.conf").display()),
    );
    server.query("SELECT pg_create_physical_replication_slot('standby')");
    server.query("CREATE SUBSCRIPTION feed CONNECTION 'host=/nonexistent' PUBLICATION p WITH (connect = false)");
    server.query("ALTER SUBSCRIPTION feed ENABLE");
    server.query("BEGIN; INSERT INTO documents (body) VALUES ('prepared'); PREPARE TRANSACTION 'pending'");
    Ok(server)
}

pub fn add_tablespace(server: &Server, name: &str, folder: &Path) {
    server.query(&format!(
        "COPY (SELECT WHERE false) TO PROGRAM 'mkdir \"{}\"'",
        folder.display()
    ));
    server.query(&format!("CREATE TABLESPACE {name} LOCATION '{}'", folder.display()));
}

fn start(server: &Server, options: &str) {
    let mut start = command("pg_ctl");
    start
        .args(["start", "-t", "180", "-o", options, "-D"])
        .arg(server.data());
    run(start.arg("-l").arg(server.data().with_extension("log")));
}

/// Starts stock PostgreSQL on an export, with the export's own settings, and checks it.
pub fn start_export(data: &Path) -> Result<Server> {
    let settings = std::fs::read_to_string(data.join("postgresql.conf"))?;
    let server = Server::on(data.to_owned(), &settings);
    std::fs::write(
        data.join("pg_hba.conf"),
        "local all postgres trust\nlocal all,replication copier scram-sha-256\n",
    )?;
    let log = server.start();
    ensure!(!log.contains("recovery in progress"), "{log}");
    amcheck(&format!("host={} user=postgres", data.display()));
    Ok(server)
}

pub fn amcheck(connection: &str) {
    run(command("pg_amcheck").args(["--heapallindexed", connection]));
}

/// The path, size and change time of everything in a data directory and its tablespaces.
pub fn inventory(data: &Path) -> String {
    run(Command::new("find")
        .arg("-L")
        .arg(data)
        .args(["-printf", "%p %s %C@\n"]))
}

pub fn json(cluster: &Cluster, arguments: &[&str]) -> Result<Value> {
    Ok(serde_json::from_str(
        &cluster.borealis(&[arguments, &["--json"]].concat())?,
    )?)
}

/// Imports a source as an additional cluster, and returns its URL and the report.
pub fn import(cluster: &Cluster, name: &str, source: &str) -> Result<(String, Value)> {
    let created = json(
        cluster,
        &["cluster", "create", name, "--readers", "0", "--import", source],
    )?;
    Ok((
        created["endpoint"].as_str().context("no endpoint")?.to_owned(),
        created["import"].clone(),
    ))
}

pub fn require_warnings(report: &Value, subjects: &[&str]) -> Result<()> {
    let warnings = report["warnings"].to_string();
    ensure!(
        subjects.iter().all(|subject| warnings.contains(subject)),
        "{subjects:?}: {warnings}"
    );
    Ok(())
}

pub fn refused(cluster: &Cluster, arguments: &[&str], reason: &str) -> Result<()> {
    let output = cluster.borealis_output(arguments)?;
    ensure!(
        output.status.code() == Some(1) && text(&output).contains(reason),
        "{reason}: {}",
        text(&output)
    );
    Ok(())
}

pub fn kill_at(cluster: &Cluster, point: &str, arguments: &[&str]) -> Result<()> {
    let output = cluster
        .borealis_command(arguments)
        .env("BOREALIS_TEST_CRASH_AT", point)
        .output()?;
    ensure!(output.status.code().is_none(), "{}", text(&output));
    Ok(())
}
