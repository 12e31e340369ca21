//! Sessions that follow each other on one backend find nothing of each other in its caches and generators.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use harness::Cluster;
use harness::wire::{Wire, execute, parse};
use serde_json::json;
use test_support::scaled;

use crate::pooling::differential::TENANTS;
use crate::pooling::shared_backends::value;

/// Runs statements that must succeed.
pub fn run(wire: &mut Wire, statements: &str) -> Result<()> {
    let answer = wire.sql(statements)?;
    ensure!(
        !answer.split(", ").any(|message| message.starts_with("E ")),
        "{statements}: {answer}"
    );
    Ok(())
}

/// Two sessions that have run these statements, and share a backend.
fn pair(url: &str, starts: [&str; 2]) -> Result<[Wire; 2]> {
    let [mut a, mut b] = [Wire::open(url)?, Wire::open(url)?];
    run(&mut a, starts[0])?;
    run(&mut b, starts[1])?;
    let pid = "SELECT pg_backend_pid()";
    assert_eq!(value(&mut a, pid)?, value(&mut b, pid)?);
    Ok([a, b])
}

/// The answer to a prepared statement that returns this value.
fn row(value: &str) -> String {
    format!("2, D {value}, C SELECT 1, Z I")
}

#[test]
fn a_session_finds_nothing_of_the_last_one_in_its_backend() -> Result<()> {
    let cluster = Cluster::up("isolation", &["shared_buffers=16MB"])?;
    cluster.sql(&format!(
        "{TENANTS} CALL add_tenant(0); CALL add_tenant(1); CALL add_tenant(2)"
    ))?;
    cluster.configure_proxy(json!({ "backends_max": 1, "idle_ms_max": 600_000 }))?;
    let url = format!("postgres://app:secret@127.0.0.1:{}/postgres", cluster.port());
    check_plpgsql(&url)?;
    check_plans_under_local_settings(&url)?;
    check_shared_plans(&cluster, &url)?;
    check_temporary_schema(&url)?;
    check_foreign_connections(&cluster)?;
    check_random_numbers(&cluster, &url)
}

fn check_plpgsql(url: &str) -> Result<()> {
    let start = |n, zone| {
        format!("SET app.tenant = t{n}; SET search_path = t{n}, public; SET TIME ZONE '{zone}'; DO 'BEGIN END'")
    };
    let [mut a, mut b] = pair(url, [&start(0, "UTC"), &start(2, "Asia/Tokyo")])?;
    assert_eq!(value(&mut a, "SELECT price()")?, "0(0,0)");
    assert_eq!(value(&mut b, "SELECT price()")?, "2.49(2,2.49)");
    // PostgreSQL itself plans again for another search path.
    run(&mut a, "RESET search_path")?;
    run(&mut b, "RESET search_path")?;
    let question = "SELECT my_notes() || ' ' || opens()";
    assert_eq!(value(&mut a, question)?, "note of t0 1767344400.000000app");
    assert_eq!(value(&mut b, question)?, "note of t2 1767312000.000000app");

    let mut old = Wire::open(url)?;
    run(&mut old, "SET app.tenant = t0; SELECT my_notes()")?;
    let mut new = Wire::open(url)?;
    assert_eq!(new.first_pid(), old.first_pid(), "the used backend takes the login");
    run(&mut new, "SET app.tenant = t1")?;
    assert_eq!(value(&mut new, "SELECT my_notes()")?, "note of t1");
    Ok(())
}

/// Between their transactions, both sessions have the same settings and statements.
fn check_plans_under_local_settings(url: &str) -> Result<()> {
    let hour = "SELECT extract(hour FROM timestamptz '2026-01-01' AT TIME ZONE 'UTC')";
    for (text, setting, cases) in [
        (
            "SELECT body FROM notes",
            "app.tenant",
            [("t0", "note of t0"), ("t1", "note of t1")],
        ),
        (hour, "TimeZone", [("America/Lima", "5"), ("Asia/Tokyo", "15")]),
    ] {
        let mut wires = pair(url, [&format!("PREPARE own AS {text}"); 2].map(String::as_str))?;
        for _ in 0..3 {
            for (wire, (local, expected)) in wires.iter_mut().zip(cases) {
                let set = parse("", &format!("SELECT set_config('{setting}', '{local}', true)"));
                let answer = wire.ask(&[set, execute(""), execute("own")])?;
                ensure!(answer.ends_with(&row(expected)), "{text} with {local}: {answer}");
            }
        }
    }
    Ok(())
}

/// A plain plan is shared, until its names or literals would mean something else.
fn check_shared_plans(cluster: &Cluster, url: &str) -> Result<()> {
    let mut admin = Wire::open(&cluster.endpoint("instances/instance-1")?)?;
    run(&mut admin, "CREATE TABLE place AS SELECT 'public' AS name")?;
    let start =
        "SET search_path = t0, public; PREPARE place AS TABLE place; PREPARE clock AS SELECT timestamptz 'now' = now()";
    let [mut a, mut b] = pair(url, [start; 2])?;
    // Autovacuum may invalidate the plan at any time, but not every time.
    let mut is_shared = false;
    for _ in 0..10 {
        assert_eq!(a.ask(&[execute("place")])?, row("public"));
        is_shared |= value(&mut b, "SELECT sum(generic_plans) FROM pg_prepared_statements")? != "0";
    }
    assert!(
        is_shared,
        "a plain statement is planned again after each change of sessions"
    );
    run(&mut admin, "CREATE TABLE t0.place AS SELECT 'own' AS name")?;
    assert_eq!(a.ask(&[execute("place")])?, row("own"));
    assert_eq!(b.ask(&[execute("clock")])?, row("t"));
    assert_eq!(a.ask(&[execute("clock")])?, row("t"));
    Ok(())
}

fn check_temporary_schema(url: &str) -> Result<()> {
    let [mut a, mut b] = pair(url, [""; 2])?;
    run(&mut a, "CREATE TEMP TABLE t ON COMMIT DROP AS SELECT 1")?;
    assert_eq!(value(&mut b, "SELECT pg_my_temp_schema()")?, "0");
    run(&mut b, "SET temp_buffers = '2MB'")
}

fn check_foreign_connections(cluster: &Cluster) -> Result<()> {
    let instance: tokio_postgres::Config = cluster.endpoint("instances/instance-1")?.parse()?;
    cluster.sql(&format!(
        "CREATE EXTENSION postgres_fdw;
         CREATE SERVER remote FOREIGN DATA WRAPPER postgres_fdw OPTIONS (host '127.0.0.1', port '{}', dbname 'postgres');
         CREATE USER MAPPING FOR postgres SERVER remote OPTIONS (user 'app', password 'secret');
         CREATE VIEW application AS SELECT current_setting('application_name') AS name;
         CREATE FOREIGN TABLE remote_application (name text) SERVER remote OPTIONS (table_name 'application')",
        instance.get_ports()[0]
    ))?;
    let start = |name| format!("LOAD 'postgres_fdw'; SET postgres_fdw.application_name = {name}");
    let [mut a, mut b] = pair(cluster.url(), [&start("a"), &start("b")])?;
    assert_eq!(value(&mut a, "TABLE remote_application")?, "a");
    assert_eq!(value(&mut b, "TABLE remote_application")?, "b");
    Ok(())
}

fn check_random_numbers(cluster: &Cluster, url: &str) -> Result<()> {
    let [mut a, mut b] = pair(url, [""; 2])?;
    // With seeds of 32 bits, the long run would have about ten repeated keys.
    let mut keys = BTreeSet::new();
    for _ in 0..scaled(100, 150_000) {
        for wire in [&mut a, &mut b] {
            assert!(keys.insert(value(wire, "SELECT random() || ' ' || random()")?));
        }
    }
    let dedicated = cluster.endpoint("instances/instance-1")?;
    let expected = cluster.sql_at(&dedicated, "SELECT random() FROM setseed(0.25), generate_series(1, 2)")?;
    run(&mut a, "SELECT setseed(0.25)")?;
    assert!(!expected.contains(&value(&mut b, "SELECT random()")?));
    assert_eq!(a.sql("SELECT setseed(2)")?, "T, E 22023, Z I");
    let first = value(&mut a, "SELECT random()")?;
    cluster.kill_writer()?;
    // Compiled expressions use the session's generator, too.
    run(&mut a, "SET jit_above_cost = 0")?;
    assert_eq!(format!("{first}\n{}", value(&mut a, "SELECT random()")?), expected);
    Ok(())
}
