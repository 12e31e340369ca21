//! A session can be cancelled and terminated whether or not it has a backend.

use anyhow::{Context, Result};
use harness::wire::{Wire, encrypted, execute, message, parse, query};
use harness::{Cluster, SOON};
use serde_json::{Value, json};

use crate::pooling::shared_backends::value;
use crate::sessions::detached::{TERMINATED, url_of};
use crate::sessions::kept_clients::{ONE, proxy_says};

const INSERT: &str = "INSERT INTO t VALUES (1)";

#[test]
fn a_request_that_waits_for_a_backend_is_cancelled_and_its_session_goes_on() -> Result<()> {
    let cluster = Cluster::up("cancelled", &["shared_buffers=16MB", "ssl=on"])?;
    cluster.sql("CREATE TABLE t (n int)")?;
    cluster.configure_proxy(json!({ "role_backends_max": 1 }))?;
    for url in [cluster.url().to_owned(), encrypted(cluster.url(), cluster.directory())] {
        // With protocol 3.2, the key is longer from PostgreSQL 18 on. Earlier versions negotiate 3.0.
        let minor = if url == cluster.url() { 0 } else { 2 };
        let (mut wire, mut busy) = (Wire::open_speaking(minor, &url, b"")?, Wire::open(&url)?);
        wire.sql("SET work_mem = '7MB'")?;
        busy.sql("BEGIN")?;
        wire.cancel()?;
        wire.send(&query(INSERT))?;
        proxy_says(&cluster, "proxy_connections_waiting", 1.0)?;
        wire.cancel()?;
        assert_eq!(wire.answer()?, "E 57014, Z I");

        wire.send(&[parse("", INSERT), execute(""), message(b'H', b"")].concat())?;
        wire.cancel()?;
        assert_eq!(wire.hear()?, "E 57014");
        assert_eq!(wire.ask(&[parse("", &" ".repeat(3 << 20)), execute("")])?, "Z I");

        wire.send(&[query(INSERT), query("SHOW work_mem")].concat())?;
        wire.cancel()?;
        assert_eq!(wire.answer()?, "E 57014, Z I");
        assert_eq!(busy.sql("COMMIT")?, "C COMMIT, Z I");
        assert_eq!(wire.answer()?, "T, D 7MB, C SHOW, Z I");
    }

    let mut wire = Wire::open(cluster.url())?;
    wire.sql(&format!("BEGIN; {INSERT}"))?;
    cluster.borealis(&["stop", "writer"])?;
    wire.send(&query(INSERT))?;
    proxy_says(&cluster, "proxy_connections_held", 1.0)?;
    wire.cancel()?;
    assert_eq!(wire.answer()?, "E 57014, Z E");
    cluster.borealis(&["start", "writer"])?;
    assert_eq!(wire.sql("ROLLBACK")?, "C ROLLBACK, Z I");
    assert_eq!(value(&mut wire, "SELECT count(*) FROM t")?, "0");
    proxy_says(&cluster, "proxy_requests_cancelled_total", 7.0)
}

#[test]
fn an_administrator_terminates_exactly_the_chosen_sessions() -> Result<()> {
    let cluster = Cluster::up("terminated", &["shared_buffers=16MB", "ssl=on"])?;
    cluster.sql("CREATE ROLE app LOGIN PASSWORD 'secret'")?;
    cluster.configure_proxy(json!({ "role_backends_max": 1 }))?;
    let terminate = |arguments: &[&str]| {
        let outcome: Value =
            serde_json::from_str(&cluster.borealis(&[&["clients", "terminate", "--json"], arguments].concat())?)?;
        outcome["terminated"].as_array().map(Vec::len).context("a list")
    };
    let (url, mut admin) = (url_of(&cluster, "app", "postgres"), Wire::open(cluster.url())?);

    // One member of a multiplexed group, while the others keep its backend busy.
    let mut chosen = Wire::open(&url)?;
    let mut others = [Wire::open(&url)?, Wire::open(&url)?];
    let mut id = None;
    cluster.wait_for("a multiplexed group", SOON, |cluster| {
        others
            .iter_mut()
            .chain([&mut chosen])
            .try_for_each(|wire| wire.sql("SELECT 1").map(drop))?;
        let clients: Vec<Value> = serde_json::from_str(&cluster.borealis(&["clients", "--json"])?)?;
        id = clients
            .iter()
            .filter(|client| client["role"] == "app")
            .filter_map(|client| client["id"].as_u64())
            .min();
        Ok(clients
            .iter()
            .all(|client| client["role"] != "app" || client["pid"].is_u64()))
    })?;
    let id = id.context("it is listed")?.to_string();
    std::thread::scope(|scope| {
        let terminating = scope.spawn(|| terminate(&[&id]));
        while !terminating.is_finished() {
            for wire in &mut others {
                assert_eq!(wire.sql("SELECT 1")?, ONE);
            }
        }
        assert_eq!(terminating.join().expect("it does not panic")?, 1);
        anyhow::Ok(())
    })?;
    assert_eq!(chosen.answer()?, TERMINATED);
    assert!(
        cluster
            .refusal(&["clients", "terminate", &id])?
            .contains("no matching session")
    );
    assert!(cluster.refusal(&["clients", "terminate"])?.contains("required"));

    let (idle, [mut busy, mut waiting]) = (Wire::open(&encrypted(&url, cluster.directory()))?, others);
    busy.sql("BEGIN")?;
    waiting.send(&query("SELECT 1"))?;
    assert_eq!(terminate(&["--role", "app", "--database", "template1"])?, 0);
    assert_eq!(terminate(&["--role", "app"])?, 3);
    for mut wire in [idle, busy, waiting] {
        assert_eq!(wire.answer()?, TERMINATED);
    }
    assert_eq!(admin.sql("SELECT 1")?, ONE);
    assert_eq!(terminate(&["--database", "postgres"])?, 1);
    proxy_says(&cluster, "proxy_connections_terminated_total", 5.0)
}
