//! What PostgreSQL 16, 17 and 18 add to logins and sessions. Each check begins with the first version that has its feature.

use anyhow::Result;
use harness::wire::{DIRECT_TLS, Wire, encrypted, message, query};
use harness::{Cluster, Major, SOON, postgresql_major};
use serde_json::json;

use crate::pooling::isolation::run;
use crate::pooling::shared_backends::value;
use crate::sessions::detached::{refusal, url_of};
use crate::sessions::kept_clients::{ONE, proxy_says};

const PID: &str = "SELECT pg_backend_pid()";

type Check = fn(&Cluster, &str) -> Result<()>;

#[test]
fn the_features_of_the_servers_version_work_with_pooling_and_failovers() -> Result<()> {
    let cluster = Cluster::up("later-versions", &["shared_buffers=16MB", "ssl=on"])?;
    cluster.sql("CREATE ROLE app LOGIN PASSWORD 'secret'; CREATE TABLE t (n int); GRANT ALL ON t TO app")?;
    cluster.configure_proxy(json!({ "role_backends_max": 1, "idle_ms_max": 600_000 }))?;
    let checks: [(Major, Check); 7] = [
        (Major::V15, check_protocols),
        (Major::V16, check_system_user),
        (Major::V17, check_login_triggers),
        (Major::V17, check_transaction_timeout),
        (Major::V18, check_scram_passthrough),
        (Major::V18, check_oauth),
        (Major::V16, check_reserved_connections),
    ];
    let mut supported = checks.into_iter().filter(|(since, _)| *since <= postgresql_major());
    supported.try_for_each(|(_, check)| check(&cluster, &url_of(&cluster, "app", "postgres")))
}

fn wait_for_event(cluster: &Cluster, event: &str) -> Result<()> {
    let count = format!("SELECT count(*) FROM pg_stat_activity WHERE wait_event = '{event}' AND usename = 'app'");
    cluster
        .wait_for(event, SOON, |_| Ok(cluster.sql(&count)? == "1"))
        .map(drop)
}

/// Protocol 3.2 and direct TLS, with a cancel request on the first backend and on a later one.
fn check_protocols(cluster: &Cluster, url: &str) -> Result<()> {
    let direct = encrypted(url, cluster.directory()) + DIRECT_TLS;
    let mut wires = vec![Wire::open_speaking(2, url, b"")?];
    match postgresql_major() < Major::V17 {
        true => assert!(Wire::open(&direct).is_err()),
        false => wires.push(Wire::open_speaking(2, &direct, b"")?),
    }
    for has_moved in [false, true] {
        if has_moved {
            cluster.kill_writer()?;
        }
        for wire in &mut wires {
            wire.send(&query("SELECT pg_sleep(600)"))?;
            wait_for_event(cluster, "PgSleep")?;
            wire.cancel()?;
            assert_eq!(wire.answer()?, "T, E 57014, Z I");
        }
    }
    if Major::V18 <= postgresql_major() {
        let url = direct + "&min_protocol_version=3.2&channel_binding=require";
        assert_eq!(
            cluster.sql_at(&url, "SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()")?,
            "t"
        );
    }
    Ok(())
}

/// Three sessions of one role have logged in by different methods, from an included file of rules.
fn check_system_user(cluster: &Cluster, url: &str) -> Result<()> {
    const USER: &str = "SELECT coalesce(SYSTEM_USER, 'none')";
    let rules = cluster.directory().join("pg_hba.conf");
    let others = std::fs::read_to_string(&rules)?;
    std::fs::create_dir(rules.with_file_name("hba.d"))?;
    std::fs::write(
        rules.with_file_name("hba.d/more.conf"),
        "host all +trusted all trust\nhost all +legacy all md5\n",
    )?;
    std::fs::write(&rules, format!("include_dir hba.d\n{others}"))?;
    cluster.sql("CREATE ROLE trusted; CREATE ROLE legacy; SELECT pg_reload_conf()")?;
    let mut sessions = Vec::new();
    for (grant, user) in [
        ("SELECT", "scram-sha-256:app"),
        ("GRANT legacy TO app", "md5:app"),
        ("GRANT trusted TO app", "none"),
    ] {
        cluster.sql(grant)?;
        let mut wire = Wire::open(url)?;
        assert_eq!(value(&mut wire, USER)?, user);
        sessions.push((wire, user));
    }
    assert_eq!(sessions[0].0.first_pid(), sessions[1].0.first_pid());
    cluster.sql("DROP ROLE trusted, legacy")?;
    let mut pids = Vec::new();
    for (wire, user) in &mut sessions {
        assert_eq!(value(wire, USER)?, *user);
        run(wire, "SET debug_parallel_query = on")?;
        assert_eq!(value(wire, USER)?, *user, "in a parallel worker");
        pids.push(value(wire, PID)?);
    }
    assert_eq!(pids[0], pids[1]);
    Ok(())
}

fn check_login_triggers(cluster: &Cluster, url: &str) -> Result<()> {
    const NUMBER: &str = "SELECT coalesce(current_setting('app.login', true), 'none')";
    let earlier = Wire::open(url)?;
    cluster.sql(
        "CREATE FUNCTION on_login() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN
             IF current_setting('application_name') = 'unwelcome' THEN RAISE 'go away'; END IF;
             INSERT INTO t SELECT 1 WHERE user = 'app';
             PERFORM set_config('app.login', count(*)::text, false) FROM t;
         END $$;
         CREATE EVENT TRIGGER on_login ON login EXECUTE FUNCTION on_login()",
    )?;
    let mut sessions = [(earlier, "none"), (Wire::open(url)?, "1"), (Wire::open(url)?, "2")];
    assert!(Wire::open_with(url, b"application_name\0unwelcome\0").is_err());
    cluster.audited(json!({ "user": "app", "detail": "go away" }))?;
    cluster.kill_writer()?;
    for (wire, number) in &mut sessions {
        assert_eq!(value(wire, NUMBER)?, *number);
    }
    assert_eq!(cluster.sql("DROP EVENT TRIGGER on_login; SELECT count(*) FROM t")?, "2");
    Ok(())
}

fn check_transaction_timeout(cluster: &Cluster, url: &str) -> Result<()> {
    // The restoration of this session takes longer than the last session's timeout.
    let (mut heavy, mut hasty) = (Wire::open(url)?, Wire::open(url)?);
    run(
        &mut heavy,
        &format!("PREPARE long AS SELECT 0 IN (1{})", ",1".repeat(100_000)),
    )?;
    hasty.sql("SET transaction_timeout = 5")?;
    assert_eq!(heavy.sql("SELECT 1")?, ONE);

    let mut wire = Wire::open(url)?;
    run(&mut wire, "SET transaction_timeout = '2s'")?;
    assert_eq!(heavy.sql("SELECT 1")?, ONE);
    assert!(wire.sql("SELECT pg_sleep(600)")?.contains("E 25P04"));

    // The timeout does not end a commit's wait for its quorum.
    let (mut wire, mut admin) = (Wire::open(url)?, Wire::open(cluster.url())?);
    let waits = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND usename = 'app' AND query_start < now() - '2s'::interval";
    run(&mut admin, waits)?;
    run(&mut wire, "BEGIN; INSERT INTO t VALUES (7)")?;
    cluster.lose_quorum()?;
    wire.send(&query("SET LOCAL transaction_timeout = '1s'; COMMIT"))?;
    cluster.wait_for("a wait beyond the timeout", SOON, |_| {
        Ok(value(&mut admin, waits)? == "1")
    })?;
    cluster.regain_quorum()?;
    assert_eq!(wire.answer()?, "C SET, C COMMIT, Z I");
    Ok(())
}

/// The session's next backend has not seen its password.
fn check_scram_passthrough(cluster: &Cluster, url: &str) -> Result<()> {
    let port = cluster.sql(
        "CREATE EXTENSION postgres_fdw; CREATE VIEW one AS SELECT 1 AS n; GRANT SELECT ON one TO app; SHOW port",
    )?;
    cluster.sql(&format!(
        "CREATE SERVER own FOREIGN DATA WRAPPER postgres_fdw
             OPTIONS (host '127.0.0.1', port '{port}', dbname 'postgres', use_scram_passthrough 'true');
         CREATE USER MAPPING FOR app SERVER own OPTIONS (user 'app');
         CREATE FOREIGN TABLE remote (n int) SERVER own OPTIONS (table_name 'one'); GRANT SELECT ON remote TO app"
    ))?;
    let mut wire = Wire::open(url)?;
    Wire::open(&url_of(cluster, "app", "template1"))?;
    assert_ne!(value(&mut wire, PID)?, wire.first_pid().to_string());
    assert_eq!(wire.sql("TABLE remote")?, ONE);
    Ok(())
}

/// Two users share a role and its backend. The server never contacts the issuer.
fn check_oauth(cluster: &Cluster, _url: &str) -> Result<()> {
    let [source, library] = ["validator.c", "validator.so"].map(|name| cluster.directory().with_file_name(name));
    std::fs::write(&source, include_str!("oauth_validator.c"))?;
    stock_postgresql::run(&mut stock_postgresql::library_compiler(&source, &library));
    let rule = "host all people all oauth issuer=https://issuer.invalid scope=sql delegate_ident_mapping=1\n";
    std::fs::write(cluster.directory().join("hba.d/oauth.conf"), rule)?;
    cluster.script(&format!(
        "CREATE ROLE people LOGIN; ALTER SYSTEM SET oauth_validator_libraries = '{}';
         ALTER SYSTEM SET borealis.poolable_libraries = validator; SELECT pg_reload_conf();",
        library.display()
    ))?;
    let log_in = |user: &'static str| {
        let mut wire = Wire::knock(&url_of(cluster, "people", "postgres"), b"")?;
        assert_eq!(wire.hear()?, "R");
        let response = format!("n,,\x01auth=Bearer {user}\x01\x01");
        let body = [
            &b"OAUTHBEARER\0"[..],
            &(response.len() as u32).to_be_bytes(),
            response.as_bytes(),
        ]
        .concat();
        wire.send(&message(b'p', &body))?;
        let greeting = wire.answer()?;
        assert!(greeting.ends_with("Z I"), "{greeting}");
        anyhow::Ok((wire, user))
    };
    for (wire, user) in &mut [log_in("alice")?, log_in("bob")?] {
        assert_eq!(value(wire, "SELECT SYSTEM_USER")?, format!("oauth:{user}"));
    }
    cluster
        .audited(json!({ "user": "people", "method": "oauth" }))
        .map(drop)
}

/// Two connections are left for ordinary roles, which wait for them instead of being refused.
fn check_reserved_connections(cluster: &Cluster, url: &str) -> Result<()> {
    let reserved = cluster.sql(
        "CREATE ROLE monitor LOGIN PASSWORD 'secret' IN ROLE pg_use_reserved_connections;
         SELECT current_setting('max_connections')::int - current_setting('superuser_reserved_connections')::int - 2",
    )?;
    cluster.sql(&format!("ALTER SYSTEM SET reserved_connections = {reserved}"))?;
    cluster.borealis(&["stop", "writer"])?;
    cluster.borealis(&["start", "writer"])?;
    cluster.configure_proxy(json!({ "role_backends_max": 100 }))?;
    let [mut waiting, mut first, mut second] = [Wire::open(url)?, Wire::open(url)?, Wire::open(url)?];
    run(&mut first, "BEGIN")?;
    run(&mut second, "BEGIN")?;
    waiting.send(&query("SELECT 1"))?;
    proxy_says(cluster, "proxy_connections_waiting", 1.0)?;
    let mut monitor = Wire::open(&url_of(cluster, "monitor", "postgres"))?;
    let port = value(&mut monitor, "SELECT current_setting('port')")?;
    assert!(refusal(&format!("postgres://app:secret@127.0.0.1:{port}/postgres"))?.contains("C53300"));
    run(&mut first, "COMMIT")?;
    assert_eq!(waiting.answer()?, ONE);
    Ok(())
}
