//! While backends are short, a free one lets a new client in, but only as a new process would.

use anyhow::{Context, Result};
use harness::wire::{Wire, execute, parse, query};
use harness::{Cluster, SOON};
use serde_json::json;

use crate::pooling::shared_backends::value;
use crate::sessions::kept_clients::proxy_says;

/// A cluster whose endpoint has one backend, a superuser's session beside that, and the URL of an ordinary role.
fn with_one_backend(name: &str) -> Result<(Cluster, Wire, String)> {
    let cluster = Cluster::up(name, &["shared_buffers=16MB"])?;
    cluster.script("CREATE ROLE app LOGIN PASSWORD 'secret'; CREATE ROLE staff ROLE app; CREATE SEQUENCE s; GRANT ALL ON s TO app;")?;
    cluster.configure_proxy(json!({ "backends_max": 1 }))?;
    let admin = Wire::open(&cluster.endpoint("instances/instance-1")?)?;
    let url = format!("postgres://app:secret@127.0.0.1:{}/postgres", cluster.port());
    Ok((cluster, admin, url))
}

fn order(admin: &mut Wire, statement: &str) -> Result<()> {
    let answer = admin.sql(statement)?;
    assert!(
        !answer.split(", ").any(|message| message.starts_with("E ")),
        "{statement}: {answer}"
    );
    Ok(())
}

/// Two clients, the second of which the backend of the first has let in.
fn two_on_one_backend(url: &str) -> Result<[Wire; 2]> {
    let both = [Wire::open(url)?, Wire::open(url)?];
    assert_eq!(both[0].first_pid(), both[1].first_pid());
    Ok(both)
}

#[test]
fn a_free_backend_lets_a_new_client_in_that_finds_nothing_of_the_last_one() -> Result<()> {
    let (cluster, mut admin, url) = with_one_backend("logins")?;
    order(&mut admin, "ALTER ROLE app SET work_mem = '5MB'")?;
    let mut first = Wire::open(&url)?;
    first.sql("DO 'BEGIN PERFORM nextval(''s''); END'; SET ROLE staff; SET work_mem = '9MB'; SET DateStyle = German; SET application_name = x")?;
    first.ask(&[parse("own", "SELECT 1"), parse("", "SELECT 2")])?;

    let mut second = Wire::open(&url)?;
    assert_eq!(second.first_pid(), first.first_pid());
    proxy_says(&cluster, "proxy_connections_to_free_backends_total", 1.0)?;
    assert_eq!(
        second.greeting(),
        admin
            .greeting()
            .replace("authorization=postgres", "authorization=app")
            .replace("superuser=on", "superuser=off")
    );
    assert_eq!(second.ask(&[execute("")])?, "E 26000, Z I");
    assert_eq!(second.ask(&[execute("own")])?, "E 26000, Z I");
    assert_eq!(second.sql("SELECT lastval()")?, "T, E 55000, Z I");
    let session = "SELECT concat_ws(' ', user, current_setting('work_mem'), current_setting('application_name'), '2026-01-02'::date)";
    assert_eq!(value(&mut second, session)?, "app 5MB wire 2026-01-02");
    assert_eq!(value(&mut first, session)?, "staff 9MB x 02.01.2026");

    // Each has a key of its own, and outlives the server like any client.
    second.send(&query("SELECT pg_sleep(600)"))?;
    let sleeps = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'";
    cluster.wait_for("the query", SOON, |_| Ok(value(&mut admin, sleeps)? == "1"))?;
    first.cancel()?;
    assert_eq!(value(&mut admin, sleeps)?, "1");
    second.cancel()?;
    assert_eq!(second.answer()?, "T, E 57014, Z I");
    cluster.kill_writer()?;
    assert_eq!(value(&mut second, session)?, "app 5MB wire 2026-01-02");

    // libpq asks for TLS first, and leaves again.
    let script = cluster.directory().join("one.sql");
    std::fs::write(&script, "SELECT 1")?;
    cluster.pgbench(&[
        "-n",
        "-C",
        "-c",
        "4",
        "-j",
        "4",
        "-t",
        "25",
        "-f",
        &script.to_string_lossy(),
        &url,
    ])?;
    Ok(())
}

#[test]
fn a_free_backend_refuses_whom_a_new_process_would() -> Result<()> {
    let (cluster, mut admin, url) = with_one_backend("logins-refused")?;
    let refusal = |url: &str| anyhow::Ok(Wire::open(url).err().context("it was let in")?.to_string());
    let _waiting = two_on_one_backend(&url)?;
    assert!(refusal(&url.replace("secret", "guess"))?.contains("C28P01"));
    proxy_says(&cluster, "proxy_connections_to_free_backends_total", 2.0)?;
    for (change, code, back) in [
        (
            "ALTER ROLE app PASSWORD 'new'",
            "C28P01",
            "ALTER ROLE app PASSWORD 'secret'",
        ),
        (
            "ALTER ROLE app VALID UNTIL '2001-01-01'",
            "C28P01",
            "ALTER ROLE app VALID UNTIL 'infinity'",
        ),
        ("ALTER ROLE app NOLOGIN", "C28000", "ALTER ROLE app LOGIN"),
        (
            "ALTER ROLE app CONNECTION LIMIT 0",
            "C53300",
            "ALTER ROLE app CONNECTION LIMIT -1",
        ),
        (
            "ALTER DATABASE postgres CONNECTION LIMIT 1",
            "C53300",
            "ALTER DATABASE postgres CONNECTION LIMIT -1",
        ),
        (
            "REVOKE CONNECT ON DATABASE postgres FROM PUBLIC",
            "C42501",
            "GRANT CONNECT ON DATABASE postgres TO PUBLIC",
        ),
    ] {
        let _waiting = two_on_one_backend(&url)?;
        order(&mut admin, change)?;
        assert!(refusal(&url)?.contains(code), "{change}");
        order(&mut admin, back)?;
    }

    // A client that never proves who it is runs nothing, and gives the backend up when it leaves.
    let _waiting = two_on_one_backend(&url)?;
    let mut stranger = Wire::knock(&url, b"application_name\0wire\0")?;
    assert_eq!(stranger.hear()?, "R");
    assert!(stranger.sql("SELECT 1")?.starts_with("E 08P01 expected SASL response"));
    let _waiting = two_on_one_backend(&url)?;
    assert_eq!(Wire::knock(&url, b"application_name\0wire\0")?.hear()?, "R");

    let _waiting = two_on_one_backend(&url)?;
    let rules = cluster.directory().join("pg_hba.conf");
    std::fs::write(
        &rules,
        format!("host all +guests all reject\n{}", std::fs::read_to_string(&rules)?),
    )?;
    order(&mut admin, "CREATE ROLE guests ROLE app; SELECT pg_reload_conf()")?;
    assert!(refusal(&url)?.contains("pg_hba.conf rejects"));
    order(&mut admin, "REVOKE guests FROM app")?;
    let _waiting = two_on_one_backend(&url)?;
    order(&mut admin, "GRANT guests TO app")?;
    assert!(refusal(&url)?.contains("pg_hba.conf rejects"));
    Ok(())
}

#[test]
fn a_new_client_gets_a_new_process_where_its_session_would_differ() -> Result<()> {
    let (cluster, mut admin, url) = with_one_backend("logins-anew")?;
    let setting = |name: &str| format!("SELECT coalesce(current_setting('{name}', true), 'none')");
    for (change, question, answer) in [
        ("ALTER ROLE app SET work_mem = '5MB'", setting("work_mem"), "5MB"),
        (
            "ALTER DATABASE postgres SET statement_timeout = '1h'",
            setting("statement_timeout"),
            "1h",
        ),
        ("ALTER ROLE app RESET work_mem", setting("work_mem"), "4MB"),
        ("ALTER ROLE app SET role = staff", "SELECT user".to_owned(), "staff"),
        ("REVOKE staff FROM app", "SELECT user".to_owned(), "app"),
        (
            "ALTER ROLE app RESET role; ALTER ROLE app SUPERUSER",
            setting("is_superuser"),
            "on",
        ),
        (
            "ALTER ROLE app RENAME TO former; CREATE ROLE app LOGIN SUPERUSER PASSWORD 'secret'",
            "SELECT user".to_owned(),
            "app",
        ),
    ] {
        let [_, before] = two_on_one_backend(&url)?;
        order(&mut admin, change)?;
        let mut new = Wire::open(&url)?;
        assert_ne!(new.first_pid(), before.first_pid(), "{change}");
        assert_eq!(value(&mut new, &question)?, answer, "{change}");
    }
    for (trace, question, answer) in [
        ("SET app.tenant = 1", setting("app.tenant"), "none"),
        ("LOAD 'auto_explain'", setting("auto_explain.log_level"), "none"),
        (
            "CREATE TEMP TABLE t (); DROP TABLE t",
            "SELECT pg_my_temp_schema()".to_owned(),
            "0",
        ),
    ] {
        let [_, mut before] = two_on_one_backend(&url)?;
        order(&mut before, trace)?;
        assert_eq!(value(&mut Wire::open(&url)?, &question)?, answer, "{trace}");
    }

    // Also the option with which the endpoint itself brings clients back.
    let negotiating = || Wire::open_with(&url, b"_pq_.borealis_returning\0on\0");
    let both = [negotiating()?, negotiating()?];
    assert_ne!(both[0].first_pid(), both[1].first_pid());

    // A log that is to show each login shows each.
    order(&mut admin, "ALTER SYSTEM SET log_connections = on")?;
    order(&mut admin, "SELECT pg_reload_conf()")?;
    let _all = [Wire::open(&url)?, Wire::open(&url)?, Wire::open(&url)?];
    let logins_count = |cluster: &Cluster| {
        anyhow::Ok(
            cluster
                .log("instance-1")?
                .matches("connection authorized: user=app")
                .count(),
        )
    };
    cluster.wait_for("three logins in the log", SOON, |cluster| {
        Ok(logins_count(cluster)? == 3)
    })?;
    Ok(())
}

#[test]
fn a_free_backend_refuses_the_password_of_a_new_member_of_rds_iam() -> Result<()> {
    let (cluster, mut admin, url) = with_one_backend("logins-iam")?;
    let _clients = two_on_one_backend(&url)?;
    order(&mut admin, "GRANT rds_iam TO staff")?;
    let refusal = Wire::open(&url).err().context("the password was accepted")?;
    assert!(format!("{refusal:#}").contains("28P01"), "{refusal:#}");
    cluster.borealis(&["config", "set", "iam-authentication", "off"])?;
    Wire::open(&url).map(drop)
}
