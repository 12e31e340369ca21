//! Roles, databases, sessions and `pg_hba.conf` are their owner's: whatever becomes of them, the writer works, and so does the next one.

use std::process::Command;

use anyhow::{Result, ensure};
use harness::{Cluster, SOON, postgresql_bin};

/// What an administrator of his own asks, in a database that nobody renames.
fn ask(cluster: &Cluster, statement: &str) -> Result<String> {
    let output = Command::new(format!("{}/psql", postgresql_bin()))
        .args(["-X", "-A", "-t", "-q", "-v", "ON_ERROR_STOP=1", "-c", statement])
        .env("PGHOST", "127.0.0.1")
        .env("PGPORT", cluster.port().to_string())
        .env("PGUSER", "admin")
        .env("PGPASSWORD", "secret")
        .env("PGDATABASE", "mine")
        .output()?;
    ensure!(
        output.status.success(),
        "{statement}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

fn with_administrator(name: &str) -> Result<Cluster> {
    let cluster = Cluster::up(name, &[])?;
    cluster.sql("CREATE ROLE admin SUPERUSER LOGIN PASSWORD 'secret'")?;
    cluster.sql("CREATE DATABASE mine")?;
    ask(&cluster, "CREATE TABLE t (n int)")?;
    Ok(cluster)
}

/// A new writer, of which only the administrator knows anything.
fn next_writer(cluster: &Cluster) -> Result<()> {
    let started = |cluster: &Cluster| ask(cluster, "SELECT pg_postmaster_start_time()");
    let before = started(cluster)?;
    cluster.borealis(&["kill", "writer"])?;
    cluster.wait_for("the next writer", SOON, |cluster| Ok(started(cluster)? != before))?;
    Ok(())
}

#[test]
fn the_first_role_and_its_database_may_be_changed_in_every_way() -> Result<()> {
    let cluster = with_administrator("first-role")?;
    for (count, statement) in [
        "ALTER ROLE postgres NOSUPERUSER NOREPLICATION NOLOGIN CONNECTION LIMIT 0",
        "ALTER ROLE postgres PASSWORD NULL VALID UNTIL '2001-01-01'",
        "ALTER ROLE postgres RENAME TO \"a name that is as long as PostgreSQL lets the names of roles be\"",
        "DROP DATABASE postgres",
        "ALTER ROLE ALL SET session_preload_libraries = 'pg_stat_statements'",
    ]
    .into_iter()
    .enumerate()
    {
        ask(&cluster, statement)?;
        next_writer(&cluster)?;
        ask(&cluster, "INSERT INTO t VALUES (1)")?;
        ensure!(
            ask(&cluster, "SELECT count(*) FROM t")? == (count + 1).to_string(),
            "{statement}"
        );
    }
    Ok(())
}

/// Nobody can log in, as with stock PostgreSQL, but its server runs, and its files say why.
#[test]
fn a_library_that_no_session_can_load_ends_no_writer() -> Result<()> {
    let cluster = with_administrator("session-library")?;
    ask(&cluster, "ALTER SYSTEM SET session_preload_libraries = 'nowhere'")?;
    let next_epoch = || -> Result<()> {
        let epoch = cluster.epoch()?;
        cluster.borealis(&["kill", "writer"])?;
        cluster.wait_for("a writer of a later epoch", SOON, |cluster| {
            Ok(epoch < cluster.epoch()? && cluster.writer()?["state"] == "available")
        })?;
        Ok(())
    };
    next_epoch()?;
    let refused = ask(&cluster, "SELECT 1").expect_err("no session can begin").to_string();
    ensure!(refused.contains("could not access file \"nowhere\""), "{refused}");
    std::fs::write(cluster.directory().join("postgresql.auto.conf"), "")?;
    next_epoch()?;
    ask(&cluster, "SELECT 1").map(drop)
}

#[test]
fn no_line_of_pg_hba_conf_is_ours() -> Result<()> {
    let cluster = with_administrator("hba")?;
    let file = cluster.directory().join("pg_hba.conf");
    std::fs::write(
        &file,
        "# mine\nlocal replication all reject\nhost all admin 127.0.0.1/32 scram-sha-256\n",
    )?;
    next_writer(&cluster)?;
    ask(&cluster, "INSERT INTO t VALUES (1)")?;
    ensure!(
        ask(&cluster, "SHOW hba_file")? == file.to_string_lossy(),
        "a person's own file"
    );
    let rules = "SELECT string_agg(line_number || type, ' ') FROM pg_hba_file_rules";
    ensure!(ask(&cluster, rules)? == "2local 3host", "a person's own lines");
    Ok(())
}

#[test]
fn ending_all_other_sessions_ends_no_writer() -> Result<()> {
    let cluster = with_administrator("terminated")?;
    let started = "SELECT pg_postmaster_start_time()";
    let before = ask(&cluster, started)?;
    let rounds = 20;
    for round in 1..=rounds {
        let ended = ask(
            &cluster,
            "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE pid <> pg_backend_pid() AND backend_type IN \
             ('client backend', 'walsender', 'autovacuum launcher', 'logical replication launcher')",
        )?;
        ensure!(ended != "0", "nobody was ended");
        if round % 5 == 0 {
            // The slot cannot be kept, either.
            let drop = "SELECT count(pg_drop_replication_slot(slot_name)) FROM pg_replication_slots WHERE NOT active";
            ask(&cluster, drop)?;
        }
        // It returns when the log shipper is back.
        ask(&cluster, &format!("INSERT INTO t VALUES ({round})"))?;
    }
    ensure!(ask(&cluster, started)? == before, "another PostgreSQL");
    next_writer(&cluster)?;
    ensure!(ask(&cluster, "SELECT count(*) FROM t")? == rounds.to_string());
    Ok(())
}
