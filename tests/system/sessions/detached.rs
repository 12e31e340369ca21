//! A session without a backend counts as connected.

use anyhow::{Context, Result};
use harness::wire::{Wire, query};
use harness::{Cluster, SOON};
use serde_json::json;

use crate::pooling::shared_backends::value;
use crate::sessions::kept_clients::{ONE, proxy_says};

pub const TERMINATED: &str = "E 57P01 terminating connection due to administrator command, closed";

/// The URL of a role whose password is `secret`.
pub fn url_of(cluster: &Cluster, role: &str, database: &str) -> String {
    format!("postgres://{role}:secret@127.0.0.1:{}/{database}", cluster.port())
}

pub fn refusal(url: &str) -> Result<String> {
    Ok(Wire::open(url).err().context("it was let in")?.to_string())
}

#[test]
fn a_database_with_a_detached_session_is_neither_dropped_nor_renamed_nor_copied() -> Result<()> {
    let cluster = Cluster::up("in-use", &["shared_buffers=16MB"])?;
    cluster.script(
        "CREATE ROLE app LOGIN PASSWORD 'secret'; CREATE ROLE keeper LOGIN CREATEDB PASSWORD 'secret';
         CREATE DATABASE shop OWNER keeper;",
    )?;
    let open = |role, database| Wire::open(&url_of(&cluster, role, database));
    let mut sessions = [
        open("app", "shop")?,
        open("app", "template1")?,
        open("app", "postgres")?,
    ];
    cluster.replace_writer(&["failover"])?;
    let mut admins = Vec::new();
    for statement in [
        "DROP DATABASE shop",
        "ALTER DATABASE shop RENAME TO other",
        "CREATE DATABASE copy",
    ] {
        let mut admin = open("keeper", "postgres")?;
        admin.send(&query(statement))?;
        admins.push(admin);
    }
    for admin in &mut admins {
        assert_eq!(admin.answer()?, "E 55006, Z I");
    }
    let force = "DROP DATABASE shop WITH (FORCE)";
    assert_eq!(admins[0].sql(force)?, "E 42501, Z I");
    assert_eq!(sessions[2].sql("DROP DATABASE shop")?, "E 42501, Z I");
    cluster.sql("GRANT pg_signal_backend TO keeper; ALTER ROLE app CREATEDB")?;
    assert_eq!(admins[0].sql(force)?, "C DROP DATABASE, Z I");
    assert_eq!(sessions[0].answer()?, TERMINATED);
    assert_eq!(
        sessions[1].sql("CREATE DATABASE copy")?,
        "C CREATE DATABASE, Z I",
        "a session is not in its own way"
    );
    Ok(())
}

#[test]
fn renames_connection_limits_and_idle_timeouts_treat_a_detached_session_like_any_other() -> Result<()> {
    let cluster = Cluster::up_without_reader("counted", &["shared_buffers=16MB"])?;
    cluster.sql("CREATE ROLE app LOGIN PASSWORD 'secret' CONNECTION LIMIT 2")?;
    cluster.configure_proxy(json!({ "role_backends_max": 1 }))?;
    let url = url_of(&cluster, "app", "postgres");
    let (mut first, second) = (Wire::open(&url)?, Wire::open(&url)?);
    assert!(refusal(&url)?.contains("too many connections for role \"app\""));
    drop(second);
    proxy_says(&cluster, "proxy_connections_open", 1.0)?;
    let mut second = Wire::open(&url)?;

    // The timeout follows its session, and does not stay with the backend.
    second.sql("SET idle_session_timeout = '1s'")?;
    assert_eq!(first.sql("SELECT 1")?, ONE);
    assert_eq!(
        second.answer()?,
        "E 57P05 terminating connection due to idle-session timeout, closed"
    );

    cluster.sql(
        "ALTER ROLE app CONNECTION LIMIT 0; ALTER DATABASE postgres CONNECTION LIMIT 0;
         ALTER ROLE app RENAME TO a_much_longer_name; CREATE ROLE app LOGIN SUPERUSER; CREATE ROLE other LOGIN PASSWORD 'secret'",
    )?;
    cluster.borealis(&["kill", "writer"])?;
    cluster.wait_for("another backend", SOON, |_| {
        Ok(first.sql("")?.contains("a_much_longer_name"))
    })?;
    assert_eq!(value(&mut first, "SELECT user")?, "a_much_longer_name");
    assert_eq!(first.sql("SET SESSION AUTHORIZATION postgres")?, "E 42501, Z I");
    assert_eq!(
        first.sql("ALTER ROLE a_much_longer_name PASSWORD 'new'")?,
        "C ALTER ROLE, Z I"
    );
    assert_eq!(
        value(&mut first, "SELECT rolconnlimit FROM pg_roles WHERE rolname = user")?,
        "0"
    );

    cluster.sql("ALTER DATABASE postgres CONNECTION LIMIT 1")?;
    cluster.kill_writer()?;
    assert!(
        refusal(&url_of(&cluster, "other", "postgres"))?.contains("too many connections for database \"postgres\"")
    );
    Ok(())
}

#[test]
fn a_detached_session_is_seen_and_ended_with_sql_and_a_new_password_ends_it_with_its_server() -> Result<()> {
    const OF_APP: &str = "FROM pg_stat_activity WHERE usename = 'app'";
    let cluster = Cluster::up_without_reader("revoked", &["shared_buffers=16MB"])?;
    cluster.sql("CREATE ROLE app LOGIN PASSWORD 'secret'; CREATE ROLE other LOGIN PASSWORD 'secret'")?;
    let open = |role| Wire::open(&url_of(&cluster, role, "postgres"));
    let (mut first, mut other) = (open("app")?, open("other")?);
    cluster.replace_writer(&["restart"])?;
    let seen = format!("SELECT datname, state, client_addr, backend_type {OF_APP}");
    assert_eq!(cluster.sql(&seen)?, "postgres|idle|127.0.0.1|client backend");
    assert_eq!(
        value(&mut other, &format!("SELECT query {OF_APP}"))?,
        "<insufficient privilege>"
    );
    for function in ["pg_cancel_backend", "pg_terminate_backend"] {
        assert_eq!(
            other.sql(&format!("SELECT {function}(pid) {OF_APP}"))?,
            "T, E 42501, Z I"
        );
    }
    assert_eq!(cluster.sql(&format!("SELECT pg_cancel_backend(pid) {OF_APP}"))?, "t");
    assert_eq!(
        cluster.sql(&format!("SELECT pg_terminate_backend(pid, 60000) {OF_APP}"))?,
        "t"
    );
    assert_eq!(first.answer()?, TERMINATED);

    cluster.configure_proxy(json!({ "moves_always": true }))?;
    let mut second = open("app")?;
    cluster.sql("ALTER ROLE app PASSWORD 'changed'")?;
    for _ in 0..3 {
        assert_eq!(second.sql("SELECT 1")?, ONE);
    }
    cluster.replace_writer(&["restart"])?;
    let answer = second.sql("SELECT 1")?;
    assert!(
        answer.starts_with("E 57P01") && answer.contains("password has changed"),
        "{answer}"
    );
    assert_eq!(other.sql("SELECT 1")?, ONE);
    Ok(())
}
