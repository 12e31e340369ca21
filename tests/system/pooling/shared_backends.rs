//! More clients than backends: each keeps its own session, and none sees another's.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, Result, ensure};
use harness::Cluster;
use harness::wire::{Wire, execute, message, parse, query};
use serde_json::{Value, json};

use crate::readers::replicas::with_readers;
use crate::sessions::kept_clients::{ONE, SETUP, all_answers, furnished, proxy_says};

/// The one value of a query.
pub fn value(wire: &mut Wire, question: &str) -> Result<String> {
    let answer = wire.sql(question)?;
    let value = answer
        .strip_prefix("T, D ")
        .and_then(|rest| rest.strip_suffix(", C SELECT 1, Z I"));
    Ok(value.with_context(|| format!("{question}: {answer}"))?.to_owned())
}

#[test]
fn clients_that_take_turns_on_one_backend_each_have_their_own_session() -> Result<()> {
    let cluster = Cluster::up("shared", &["shared_buffers=16MB"])?;
    cluster.sql(SETUP)?;
    cluster.sql("CREATE SEQUENCE a; CREATE SEQUENCE b START 100; CREATE SEQUENCE gone")?;
    let alone = all_answers(&mut furnished(cluster.url())?)?;
    cluster.configure_proxy(json!({ "backends_max": 1, "idle_ms_max": 600_000 }))?;
    let mut rich = furnished(cluster.url())?;
    let mut plain = Wire::open_with(cluster.url(), b"application_name\0plain\0")?;
    plain.sql("SELECT show_limit(); PREPARE twice AS SELECT 'own'")?;
    let blank =
        "SELECT concat_ws(' ', user, current_setting('application_name'), current_setting('search_path'), show_limit(),
        current_setting('app.user', true) || '!', (SELECT string_agg(name, ',') FROM pg_prepared_statements),
        (SELECT client_port = inet_client_port() FROM pg_stat_activity WHERE pid = pg_backend_pid()))";
    let mut pids = BTreeSet::new();
    for _ in 0..3 {
        assert_eq!(all_answers(&mut rich)?, alone);
        assert_eq!(plain.ask(&[execute("")])?, "E 26000, Z I");
        assert_eq!(
            value(&mut plain, blank)?,
            "postgres plain \"$user\", public 0.3 twice t"
        );
        assert_eq!(value(&mut plain, "EXECUTE twice")?, "own");
        pids.insert(value(&mut plain, "SELECT pg_backend_pid()")?);
    }
    assert_eq!(pids.len(), 1, "the backend is not started anew for each turn");

    // A name that only a function has given is its caller's, too.
    plain.sql("CREATE FUNCTION naming() RETURNS int SET app.named = 1 RETURN 1")?;
    let is_named = "SELECT current_setting('app.named', true) IS NOT NULL";
    let mut caller = Wire::open(cluster.url())?;
    assert_eq!(value(&mut caller, is_named)?, "f");
    caller.sql("SELECT naming()")?;
    assert_eq!(value(&mut Wire::open(cluster.url())?, is_named)?, "f");
    assert_eq!(value(&mut caller, is_named)?, "t");
    drop(caller);

    rich.sql("RESET ROLE; RESET search_path; SELECT nextval('b'), nextval('a'), setseed(0.5)")?;
    assert_eq!(plain.sql("SELECT lastval()")?, "T, E 55000, Z I");
    assert_eq!(plain.sql("SELECT currval('a')")?, "T, E 55000, Z I");
    let drawn = value(&mut plain, "SELECT random() FROM nextval('a') a, nextval('gone') gone")?;
    plain.sql("DROP SEQUENCE gone")?;
    assert_eq!(
        value(
            &mut rich,
            "SELECT concat_ws(' ', currval('a'), currval('b'), lastval())"
        )?,
        "1 100 1"
    );
    assert_eq!(
        value(
            &mut rich,
            "SELECT nextval('b') || ' ' || lastval() || ' ' || currval('a')"
        )?,
        "101 101 1"
    );
    assert_ne!(value(&mut rich, "SELECT random() FROM setseed(0.5)")?, drawn);
    assert_eq!(value(&mut plain, "SELECT currval('a')")?, "2");
    assert_eq!(plain.sql("SELECT lastval()")?, "T, E 55000, Z I");
    rich.sql("SET ROLE tenant")?;
    assert_eq!(rich.sql("SELECT currval('b')")?, "T, E 42501, Z I");

    // A client that is lent for a message without an answer does not keep the backend.
    for _ in 0..6 {
        rich.send(&message(b'H', b""))?;
        assert_eq!(plain.sql("SELECT 1 FROM pg_sleep(0.05)")?, ONE);
    }

    // A cancel request reaches its own client's statement, and no other.
    plain.send(&query("SELECT 1 FROM pg_sleep(1)"))?;
    proxy_says(&cluster, "proxy_connections_kept", 1.0)?;
    rich.cancel()?;
    assert_eq!(plain.answer()?, ONE);
    rich.send(&query(
        "DO $$ BEGIN RAISE NOTICE 'begun'; PERFORM pg_sleep(600); END $$",
    ))?;
    assert_eq!(rich.hear()?, "N 00000");
    rich.cancel()?;
    assert_eq!(rich.answer()?, "E 57014, Z I");

    // What was known when the client last changed backends is out of date after a crash.
    plain.sql("SELECT nextval('a')")?;
    cluster.kill_writer()?;
    assert_eq!(plain.sql("SELECT currval('a')")?, "T, E 55000, Z I");
    Ok(())
}

#[test]
fn a_client_keeps_the_role_that_it_has_set_when_another_one_takes_its_name() -> Result<()> {
    let cluster = Cluster::up("renamed", &["shared_buffers=16MB"])?;
    cluster.configure_proxy(json!({ "backends_max": 1, "idle_ms_max": 600_000 }))?;
    for (set, role) in [("SET ROLE", "clerk"), ("SET SESSION AUTHORIZATION", "guest")] {
        let open = || Wire::open(cluster.url());
        let (mut first, mut second, mut owner) = (open()?, open()?, open()?);
        owner.sql(&format!("CREATE ROLE {role}"))?;
        first.sql(&format!("{set} {role}"))?;
        owner.sql(&format!(
            "ALTER ROLE {role} RENAME TO former_{role}; CREATE ROLE {role}"
        ))?;
        second.sql(&format!("{set} {role}"))?;
        for _ in 0..2 {
            // Before it the client may hear the new name of its session's user.
            let answer = first.sql("SELECT user")?;
            ensure!(answer.contains(&format!("T, D former_{role}, C")), "{answer}");
            assert_eq!(value(&mut second, "SELECT user")?, role);
        }
        owner.sql(&format!("DROP ROLE {role}; CREATE ROLE {role}"))?;
        let answer = second.sql("SELECT user").unwrap_or_else(|error| error.to_string());
        ensure!(!answer.contains("C SELECT"), "it has become the new role: {answer}");
    }
    Ok(())
}

#[test]
fn a_client_that_always_moves_has_its_session_on_another_backend_in_each_transaction() -> Result<()> {
    let cluster = Cluster::up("moving", &["shared_buffers=16MB"])?;
    cluster.sql(SETUP)?;
    let alone = all_answers(&mut furnished(cluster.url())?)?;
    cluster.configure_proxy(json!({ "moves_always": true, "idle_ms_max": 600_000 }))?;
    let mut wire = furnished(cluster.url())?;
    assert_eq!(all_answers(&mut wire)?, alone);
    let mut pid = || value(&mut wire, "SELECT pg_backend_pid()");
    let pids = (0..50).map(|_| pid()).collect::<Result<Vec<_>>>()?;
    // A new backend may hear of its recall only after its first transaction.
    let stays = pids.windows(2).filter(|pair| pair[0] == pair[1]).count();
    ensure!(stays <= 2, "{pids:?}");
    ensure!(
        BTreeSet::from_iter(&pids).len() < 10,
        "backends are not used again: {pids:?}"
    );
    Ok(())
}

#[test]
fn a_backend_serves_one_role_and_one_database_with_the_rights_and_defaults_of_one_login() -> Result<()> {
    let cluster = Cluster::up("shared-roles", &["shared_buffers=16MB"])?;
    cluster.script("CREATE ROLE app LOGIN SUPERUSER PASSWORD 'secret'; CREATE DATABASE other;")?;
    cluster.configure_proxy(json!({ "backends_max": 1 }))?;
    let url = |database| format!("postgres://app:secret@127.0.0.1:{}/{database}", cluster.port());
    let mut wires = vec![
        Wire::open(cluster.url())?,
        Wire::open(&url("other"))?,
        Wire::open(&url("postgres"))?,
    ];
    cluster.sql("ALTER ROLE app NOSUPERUSER")?;
    let mut demoted = Wire::open(&url("postgres"))?;
    wires.push(Wire::open_with(&url("postgres"), b"options\0-c work_mem=7MB\0")?);
    let expected = [
        "postgres postgres 4MB",
        "app other 4MB",
        "app postgres 4MB",
        "app postgres 7MB",
    ];
    for (wire, expected) in wires.iter_mut().zip(expected) {
        // It may be told that it is no superuser any more.
        wire.sql("")?;
        assert_eq!(
            value(
                wire,
                "SELECT concat_ws(' ', user, current_database(), current_setting('work_mem'))"
            )?,
            expected
        );
        assert_eq!(demoted.sql("SET SESSION AUTHORIZATION postgres")?, "E 42501, Z I");
    }
    wires[1].sql("SELECT 1")?;
    cluster.sql("DROP DATABASE other WITH (FORCE)")?;
    assert_eq!(
        wires[1].answer()?,
        "E 57P01 terminating connection due to administrator command, closed"
    );
    Ok(())
}

#[test]
fn a_client_waits_for_a_backend_within_a_limit_and_a_superuser_gets_in() -> Result<()> {
    let cluster = Cluster::up("shared-limits", &["shared_buffers=16MB", "max_connections=7"])?;
    cluster.sql("CREATE ROLE app LOGIN PASSWORD 'secret'")?;
    cluster.configure_proxy(json!({ "wait_ms_max": 8000 }))?;
    let url = format!("postgres://app:secret@127.0.0.1:{}/postgres", cluster.port());
    let _direct = Wire::open(&cluster.endpoint("instances/instance-1")?)?;
    let mut wires = (0..20).map(|_| Wire::open(&url)).collect::<Result<Vec<_>>>()?;
    wires[0].sql("LISTEN news")?;
    wires[1].sql("BEGIN")?;
    for wire in &mut wires[2..] {
        assert_eq!(wire.sql("SELECT 1")?, ONE);
    }
    wires[2].sql("CREATE TEMP TABLE t ()")?;
    proxy_says(&cluster, "proxy_connections_tied", 2.0)?;
    let tied = cluster.borealis(&["clients", "--tied"])?;
    let reasons: BTreeSet<_> = tied
        .lines()
        .skip(1)
        .filter_map(|line| line.split(' ').next_back())
        .collect();
    assert_eq!(reasons, ["listen", "temporary"].into(), "{tied}");
    let all: Vec<Value> = serde_json::from_str(&cluster.borealis(&["clients", "--json"])?)?;
    assert_eq!(
        (all.len(), all.iter().filter(|client| client["pid"].is_u64()).count()),
        (20, 3)
    );

    let told = "E 53300 borealis: no backend was free for 8s: all 3 backends of the instance are in transactions or pinned to their \
                sessions; waiting clients: 1, closed";
    assert_eq!(wires[3].sql("SELECT 1")?, told);
    assert_eq!(
        cluster.sql("SELECT count(*) FROM pg_stat_activity WHERE usename = 'app' AND pid < 2 ^ 30")?,
        "3"
    );
    wires[4].send(&query("SELECT 1"))?;
    proxy_says(&cluster, "proxy_connections_waiting", 1.0)?;
    wires[0].sql("UNLISTEN news")?;
    assert_eq!(wires[4].answer()?, ONE);

    // A backend whose client leaves while it is tied ends with it.
    wires[4].sql("BEGIN")?;
    wires[5].send(&query(
        "SELECT count(*) FROM pg_class WHERE relnamespace = pg_my_temp_schema()",
    ))?;
    proxy_says(&cluster, "proxy_connections_waiting", 1.0)?;
    wires[2].send(&message(b'X', b""))?;
    assert_eq!(wires[5].answer()?, "T, D 0, C SELECT 1, Z I");
    Ok(())
}

#[test]
fn tenants_with_statements_of_the_same_name_see_only_their_own_through_failovers() -> Result<()> {
    const ZONES: [&str; 3] = ["UTC", "Asia/Tokyo", "America/Lima"];
    const HOURS: [&str; 3] = ["00", "15", "05"];
    // The constant is read when the statement is analysed.
    const QUESTION: &str = "SELECT concat_ws(' ', n, user, current_setting('app.client'), to_char('2026-01-01'::timestamptz AT TIME ZONE 'UTC', 'HH24')) FROM t";
    let (tenants_count, clients_count) = (100, 500);
    let cluster = with_readers("tenants", &["shared_buffers=16MB"], &["1"])?;
    let tenant = |n| {
        format!(
            "CREATE ROLE t{n}; CREATE SCHEMA t{n} AUTHORIZATION t{n} CREATE TABLE t (n int); INSERT INTO t{n}.t VALUES ({n});"
        )
    };
    cluster.sql(&(0..tenants_count).map(tenant).collect::<String>())?;
    cluster.configure_proxy(json!({ "backends_max": 16 }))?;
    let open = |client: usize| {
        let (mut wire, n) = (Wire::open(cluster.url())?, client % tenants_count);
        wire.sql(&format!(
            "SET search_path = t{n}; SET ROLE t{n}; SET TIME ZONE '{}'; SET app.client = {client}",
            ZONES[n % 3]
        ))?;
        wire.ask(&[parse("own", QUESTION)])?;
        Ok((
            wire,
            format!("2, D {n} t{n} {client} {}, C SELECT 1, Z I", HOURS[n % 3]),
        ))
    };
    let mut clients = (0..clients_count).map(open).collect::<Result<Vec<_>>>()?;
    let is_over = AtomicBool::new(false);
    let keep_asking = |clients: &mut [(Wire, String)]| loop {
        let is_last_round = is_over.load(Ordering::Relaxed);
        for (wire, own) in &mut *clients {
            let answer = wire.ask(&[execute("own")])?;
            ensure!(
                answer == *own || (answer == "E 40001, Z I" && !is_last_round),
                "{answer}, not {own}"
            );
        }
        if is_last_round {
            return Ok(());
        }
    };
    std::thread::scope(|scope| {
        let asking: Vec<_> = clients
            .chunks_mut(25)
            .map(|some| scope.spawn(|| keep_asking(some)))
            .collect();
        let struck = [&["failover"][..], &["kill", "writer"], &["failover"]]
            .into_iter()
            .try_for_each(|order| {
                cluster
                    .readers()?
                    .iter()
                    .try_for_each(|reader| cluster.available(reader, "reader").map(drop))?;
                cluster.replace_writer(order)
            });
        is_over.store(true, Ordering::Relaxed);
        asking
            .into_iter()
            .try_for_each(|one| one.join().expect("it does not panic"))
            .and(struck)
    })?;
    proxy_says(&cluster, "proxy_connections_tied", 0.0)
}
