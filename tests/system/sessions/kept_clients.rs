//! A client outlives its backend with its session, unless that holds what cannot move.

use anyhow::{Context, Result, ensure};
use harness::exposition::scrape;
use harness::wire::{Wire, execute, message, parse, query};
use harness::{Cluster, Ledger, SOON, Troubles};
use serde_json::json;

use crate::readers::replicas::with_readers;

/// The answer to `SELECT 1`.
pub const ONE: &str = "T, D 1, C SELECT 1, Z I";
pub const SETUP: &str = "CREATE ROLE tenant; CREATE SCHEMA own AUTHORIZATION tenant; CREATE EXTENSION pg_trgm;
    CREATE TABLE own.t AS SELECT 7 n; CREATE TABLE own.wider AS SELECT 1 n; CREATE TABLE own.gone AS SELECT 1 n;
    GRANT ALL ON ALL TABLES IN SCHEMA own TO tenant";
const SESSION: &str = "SELECT concat_ws(' ', current_user, session_user, '2026-01-01 0:00Z'::timestamptz, current_setting('app.user'),
    current_setting('app.local'), current_setting('application_name'), current_setting('log_min_duration_statement'), public.show_limit(),
    (SELECT string_agg(name || setting || source, ',') FROM pg_settings WHERE source IN ('session', 'client')),
    (SELECT string_agg(concat(name, statement, parameter_types, from_sql), ',' ORDER BY name) FROM pg_prepared_statements))";

/// A session with much of its own.
pub fn furnished(url: &str) -> Result<Wire> {
    let mut wire = Wire::open(url)?;
    for statements in [
        "SET log_min_duration_statement = '1h'; SET search_path = own; SET TIME ZONE 'Asia/Tokyo'; SET random_page_cost = 1.23456789",
        "SELECT set_config('app.user', 'it''s \"me\"', false), set_config('app.local', 'passing', true)",
        "SELECT public.set_limit(0.75)",
        "BEGIN; SET work_mem = '77MB'; ROLLBACK",
        "SET ROLE tenant; PREPARE dropped AS SELECT 1; PREPARE twice (int) AS SELECT n * $1 FROM t; DEALLOCATE dropped",
    ] {
        let answer = wire.sql(statements)?;
        ensure!(!answer.contains("E "), "{answer}");
    }
    let statements = [
        ("row", "TABLE t"),
        ("end", "COMMIT"),
        ("show", "SHOW TimeZone"),
        ("empty", ""),
        ("closed", "SELECT 1"),
        ("", "SELECT n + 1 FROM t"),
    ];
    wire.ask(&statements.map(|(name, text)| parse(name, text)))?;
    assert_eq!(wire.ask(&[message(b'C', b"Sclosed\0")])?, "3, Z I");
    Ok(wire)
}

/// Every message that it gets for using all of that.
pub fn all_answers(wire: &mut Wire) -> Result<Vec<String>> {
    Ok(vec![
        wire.ask(&[execute("")])?,
        wire.ask(&[
            message(b'D', b"Srow\0"),
            execute("row"),
            execute("show"),
            execute("empty"),
            execute("end"),
        ])?,
        wire.ask(&[execute("closed")])?,
        wire.sql("EXECUTE twice(3)")?,
        wire.sql(SESSION)?,
        wire.ask(&[parse("", "SELECT n + 1 FROM t")])?,
    ])
}

pub fn proxy_says(cluster: &Cluster, metric: &str, value: f64) -> Result<()> {
    let address = cluster.status()?["proxy"]["metrics"]
        .as_str()
        .context("its address")?
        .to_owned();
    let has_it = |_: &Cluster| Ok(scrape(&address)?.total(metric) == value);
    cluster
        .wait_for(&format!("{metric} to be {value}"), SOON, has_it)
        .map(drop)
}

#[test]
fn an_idle_client_notices_nothing_however_its_server_ends() -> Result<()> {
    let cluster = Cluster::up_without_reader("kept", &["shared_buffers=16MB"])?;
    cluster.sql(SETUP)?;
    let (mut wire, mut sleeper) = (furnished(cluster.url())?, furnished(cluster.url())?);
    wire.ask(&[parse("wider", "TABLE wider"), parse("gone", "TABLE gone")])?;
    cluster.sql("ALTER TABLE own.wider ADD m int; DROP TABLE own.gone")?;
    let before = all_answers(&mut wire)?;
    assert_eq!(before[0], "2, D 8, C SELECT 1, Z I");
    let ends: [&[&[&str]]; 6] = [
        &[&["kill", "writer"]],
        &[&["kill", "instance-1"]],
        &[&["stop", "writer"], &["start", "writer"]],
        &[&["pause", "writer"], &["failover"]],
        &[&["reader", "add"], &["failover"]],
        &[&["kill", "writer"]],
    ];
    for orders in ends {
        let pid = wire.ask(&[
            parse("pid", "SELECT pg_backend_pid()"),
            execute("pid"),
            message(b'C', b"Spid\0"),
        ])?;
        let epoch = cluster.epoch()?;
        orders.iter().try_for_each(|order| cluster.borealis(order).map(drop))?;
        cluster.wait_for("the next writer", SOON, |cluster| Ok(epoch < cluster.epoch()?))?;
        assert_eq!(all_answers(&mut wire)?, before, "after {orders:?}");
        assert_ne!(
            wire.ask(&[
                parse("pid", "SELECT pg_backend_pid()"),
                execute("pid"),
                message(b'C', b"Spid\0")
            ])?,
            pid
        );
    }
    assert_eq!(
        wire.ask(&[execute("wider")])?,
        "E 0A000, Z I",
        "the client knows other columns"
    );
    assert_eq!(wire.ask(&[execute("gone")])?, "E 42P01, Z I");
    cluster.sql("CREATE TABLE own.gone AS SELECT 2 n; GRANT ALL ON own.gone TO tenant")?;
    assert_eq!(wire.ask(&[execute("gone")])?, "2, D 2, C SELECT 1, Z I");
    proxy_says(&cluster, "proxy_connections_kept", 1.0)?;
    assert_eq!(all_answers(&mut sleeper)?[..4], before[..4]);

    wire.send(&query("SELECT pg_sleep(600)"))?;
    cluster.wait_for("the query", SOON, |cluster| {
        Ok(cluster.sql("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'")? == "1")
    })?;
    wire.cancel()?;
    assert_eq!(wire.answer()?, "T, E 57014, Z I");
    assert_eq!(
        wire.sql("SELECT current_setting('random_page_cost') = '1.23457'")?,
        "T, D t, C SELECT 1, Z I"
    );
    wire.sql("DISCARD ALL")?;
    cluster.kill_writer()?;
    assert_eq!(
        wire.sql("SELECT count(*) || current_user FROM pg_prepared_statements")?,
        "T, D 0postgres, C SELECT 1, Z I"
    );
    cluster.borealis(&["down"])?;
    assert_eq!(
        wire.answer()?,
        "E 57P01 terminating connection due to administrator command, closed"
    );
    Ok(())
}

#[test]
fn a_session_is_closed_while_it_holds_what_cannot_move_and_only_then() -> Result<()> {
    const TIES: [(&str, &str, &str); 6] = [
        ("CREATE TEMP TABLE t ()", "DROP TABLE t", "had temporary objects"),
        (
            "CREATE FUNCTION pg_temp.f() RETURNS int RETURN 1",
            "DISCARD TEMP",
            "had temporary objects",
        ),
        ("LISTEN a; LISTEN b", "UNLISTEN *", "listened for notifications"),
        (
            "SELECT pg_try_advisory_lock(pg_backend_pid())",
            "SELECT pg_advisory_unlock_all()",
            "held an advisory lock",
        ),
        (
            "DECLARE c CURSOR WITH HOLD FOR SELECT 1",
            "CLOSE c",
            "had a cursor WITH HOLD",
        ),
        (
            "BEGIN; SET work_mem = '9MB'; COMMIT; BEGIN",
            "COMMIT",
            "was committing a change of its own state",
        ),
    ];
    let cluster = Cluster::up("tied", &["shared_buffers=16MB"])?;
    let after = |statements: &[&str]| {
        let mut wire = Wire::open(cluster.url())?;
        for statement in statements {
            let answer = wire.sql(statement)?;
            ensure!(
                !answer.split(", ").any(|message| message.starts_with(['E', 'N'])),
                "{statement}: {answer}"
            );
        }
        anyhow::Ok(wire)
    };
    let mut sessions = Vec::new();
    for (tying, loosening, reason) in TIES {
        sessions.push((after(&[tying])?, after(&[tying, loosening])?, reason));
    }
    let mut passing =
        after(&["BEGIN; CREATE TEMP TABLE t () ON COMMIT DROP; SELECT pg_advisory_xact_lock(1); COMMIT"])?;
    let mut terminated = after(&[])?;
    cluster.sql(&format!(
        "SELECT pg_terminate_backend({}, 60000)",
        terminated.first_pid()
    ))?;
    assert_eq!(
        terminated.answer()?,
        "E 57P01 terminating connection due to administrator command, closed"
    );
    cluster.kill_writer()?;
    for (mut tied, mut free, reason) in sessions {
        let told = format!("E 57P01 borealis: the server has ended, and this session cannot move: it {reason}, closed");
        assert_eq!(tied.answer()?, told);
        assert_eq!(free.sql("SELECT 1")?, "T, D 1, C SELECT 1, Z I", "{reason}");
    }
    assert_eq!(passing.sql("SELECT 1")?, "T, D 1, C SELECT 1, Z I");
    proxy_says(&cluster, "proxy_connections_closed_tied_total", TIES.len() as f64)
}

#[test]
fn only_a_client_that_was_let_in_returns_without_a_password_and_only_as_who_it_was() -> Result<()> {
    let cluster = Cluster::up_without_reader("returning", &["shared_buffers=16MB"])?;
    let claim = wire_format::handover::RETURNING_OPTION;
    for url in [cluster.url().to_owned(), cluster.endpoint("instances/instance-1")?] {
        let mut stranger = Wire::knock(&url, claim)?;
        assert_eq!([stranger.hear()?, stranger.hear()?], ["v", "R"]);
        stranger.send(&query("SELECT 1"))?;
        assert!(stranger.answer()?.starts_with("E 08P01"));
    }
    let login = |role: &str| {
        cluster.sql(&format!(
            "CREATE ROLE {role} LOGIN PASSWORD 'secret' IN ROLE pg_monitor"
        ))?;
        Wire::open(&format!(
            "postgres://{role}:secret@127.0.0.1:{}/postgres",
            cluster.port()
        ))
    };
    let (mut changed, mut barred, mut replaced, mut demoted) = (
        login("changed")?,
        login("barred")?,
        login("replaced")?,
        login("demoted")?,
    );
    demoted.sql("SET ROLE pg_monitor")?;
    cluster.sql(
        "ALTER ROLE changed SET TimeZone = 'Asia/Tokyo'; ALTER ROLE barred NOLOGIN;
         DROP ROLE replaced; CREATE ROLE replaced LOGIN SUPERUSER; REVOKE pg_monitor FROM demoted",
    )?;
    cluster.kill_writer()?;
    assert_eq!(
        changed.sql("SELECT user")?,
        "S TimeZone=Asia/Tokyo, T, D changed, C SELECT 1, Z I"
    );
    for (wire, told) in [
        (&mut barred, "E 28000 role \"barred\" is not permitted to log in"),
        (
            &mut replaced,
            "E 58000 borealis: the session's role or database was replaced",
        ),
        (&mut demoted, "E 42501 permission denied to set role \"pg_monitor\""),
    ] {
        assert_eq!(wire.sql("SELECT user")?, format!("{told}, closed"));
    }
    Ok(())
}

#[test]
fn the_next_proxy_goes_on_with_the_clients_of_the_last_and_holds_none_for_ever() -> Result<()> {
    let cluster = Cluster::up("rejoined", &["shared_buffers=16MB"])?;
    cluster.sql(SETUP)?;
    cluster.configure_proxy(json!({ "hold_ms_max": 10_000 }))?;
    let (mut wire, mut leaving) = (furnished(cluster.url())?, Wire::open(cluster.url())?);
    let before = all_answers(&mut wire)?;
    cluster.kill_writer()?;
    assert_eq!(all_answers(&mut wire)?, before);
    leaving.sql("SELECT 1")?;
    cluster.borealis(&["stop", "proxy"])?;
    assert_eq!(all_answers(&mut wire)?, before);
    cluster.borealis(&["start", "proxy"])?;
    cluster.wait_for("the proxy", SOON, |cluster| Ok(cluster.sql("SELECT 1").is_ok()))?;
    proxy_says(&cluster, "proxy_connections_open", 2.0)?;
    cluster.kill_writer()?;
    assert_eq!(all_answers(&mut wire)?, before);

    cluster.borealis(&["stop", "writer"])?;
    proxy_says(&cluster, "proxy_connections_kept", 2.0)?;
    drop(leaving);
    let told = "E 57P03 there is no writer: a failover takes longer than the endpoint holds connections, closed";
    assert_eq!(wire.sql("SELECT 1")?, told);
    proxy_says(&cluster, "proxy_connections_open", 0.0)
}

#[test]
fn a_readers_client_goes_on_with_another_one_that_has_come_as_far() -> Result<()> {
    let cluster = with_readers("reader-moves", &["shared_buffers=16MB"], &["2"])?;
    cluster.configure_proxy(json!({ "readers_fall_back": false }))?;
    cluster.sql("CREATE TABLE t AS SELECT 1 n")?;
    cluster.caught_up("reader-1")?;
    cluster.caught_up("reader-2")?;
    let url = cluster.endpoint("reader")?;
    cluster.wait_for("the reader endpoint", SOON, |_| Ok(Wire::open(&url).is_ok()))?;
    let mut wire = Wire::open(&url)?;
    let is_first = wire.sql("SELECT aurora_db_instance_identifier()")?.contains("reader-1");
    let (own, other) = if is_first {
        ("reader-1", "reader-2")
    } else {
        ("reader-2", "reader-1")
    };
    let lagging = cluster.caught_up(other)?;
    lagging.sql("SELECT pg_wal_replay_pause()")?;
    cluster.sql("UPDATE t SET n = 2")?;
    cluster.caught_up(own)?;
    assert_eq!(wire.sql("TABLE t")?, "T, D 2, C SELECT 1, Z I");
    cluster.borealis(&["stop", own])?;
    wire.send(&query("SELECT n || aurora_db_instance_identifier() FROM t"))?;
    proxy_says(&cluster, "proxy_connections_moved_total", 1.0)?;
    lagging.sql("SELECT pg_sleep(0.3), pg_wal_replay_resume()")?;
    assert_eq!(wire.answer()?, format!("T, D 2{other}, C SELECT 1, Z I"));
    Ok(())
}

#[test]
#[ignore = "depends on timing"]
fn under_load_no_client_is_dropped_and_an_orderly_failover_costs_none_an_error_in_time() -> Result<()> {
    test_support::require_idle_machine();
    let cluster = Cluster::up_without_reader("kept-busy", &["shared_buffers=16MB"])?;
    cluster.borealis(&["reader", "add"])?;
    let ledger = Ledger::start(&cluster, 8)?;
    let strike = |order: &[&str]| {
        ledger.wait_for_more(200, SOON)?;
        for reader in cluster.readers()? {
            cluster.available(&reader, "reader")?;
        }
        cluster.replace_writer(order)?;
        ledger.wait_for_more(200, SOON)
    };
    strike(&["failover"])?;
    strike(&["failover"])?;
    assert_eq!(ledger.troubles(), Troubles::default());
    for _ in 0..3 {
        strike(&["kill", "writer"])?;
    }
    assert_eq!(
        ledger.troubles().unknown + ledger.troubles().dropped,
        0,
        "{:?}",
        ledger.troubles()
    );
    ledger.settle(&cluster).map(drop)
}
