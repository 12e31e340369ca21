//! The audit log of a MariaDB cluster.

use anyhow::Result;
use harness::audit::LIST;
use mariadb_tests::{Address, SMALLEST_POOL, sql, up};
use serde_json::json;

#[test]
fn logins_and_statements_are_audited_without_passwords() -> Result<()> {
    let cluster = up("m-audit", &[SMALLEST_POOL], &[])?;
    let login = |user: &str, password: &str| Address {
        port: cluster.port(),
        user: user.to_owned(),
        password: password.to_owned(),
    };
    assert!(login("x,y\nforged", "hush").sql("SELECT 1").is_err());
    cluster.audited(json!({"user": "x,y\nforged", "outcome": "refused", "client": "127.0.0.1"}))?;

    cluster.borealis(&["audit", "sql", "ddl,role"])?;
    sql(
        &cluster,
        "CREATE DATABASE d; CREATE TABLE d.t (a TEXT); CREATE USER app IDENTIFIED BY 'hush'; GRANT INSERT ON d.* TO app",
    )?;
    let app = login("app", "hush");
    app.sql("INSERT INTO d.t VALUES ('unchosen')")?;
    assert!(app.sql("DROP TABLE d.t").is_err());
    cluster
        .audited(json!({"statement": "DROP TABLE d.t", "user": "app", "outcome": "failed", "detail": "error 1142"}))?;

    cluster.refusal(&["parameter", "set", "server_audit_events=EVERYTHING"])?;
    cluster.borealis(&["parameter", "set", "server_audit_events=CONNECT,QUERY,TABLE"])?;
    cluster.borealis(&["password", "reset", "--keep"])?;
    let insert = "INSERT INTO t VALUES (',0\n')";
    app.sql(&format!("USE d; SELECT PASSWORD('hush'); {insert}"))?;
    cluster.audited(json!({"statement": insert, "user": "app", "database": "d", "client": "127.0.0.1"}))?;
    cluster.audited(json!({"action": "WRITE", "object": "d.t", "user": "app"}))?;
    assert_eq!(
        cluster
            .audited(json!({"kind": "login", "user": "app", "method": "password"}))?
            .len(),
        3
    );
    assert_eq!(cluster.audited(json!({"outcome": "refused"}))?.len(), 1);
    let listing = cluster.borealis(&LIST)?;
    for absent in [
        "hush",
        cluster.password(),
        "unchosen",
        "information_schema",
        "SET GLOBAL",
    ] {
        assert!(!listing.contains(absent), "{absent}: {listing}");
    }
    cluster.borealis(&["audit", "verify"]).map(drop)
}
