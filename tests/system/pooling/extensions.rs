//! Sessions that use pgvector, PostGIS or pg_cron share backends, and survive a failover.

use anyhow::{Result, ensure};
use harness::wire::{Wire, query};
use harness::{Cluster, SOON};
use serde_json::json;

use crate::pooling::isolation::run;
use crate::pooling::pinning::pins;
use crate::pooling::shared_backends::value;

const PID: &str = "SELECT pg_backend_pid()";
/// The planner evaluates it, with GEOS.
const AREA: &str = "SELECT round(ST_Area(ST_Buffer('POINT(0 0)'::geometry, 10)))";

fn are_installed(libraries: &[&str]) -> bool {
    let folder = stock_postgresql::folder("--pkglibdir");
    let missing = libraries
        .iter()
        .find(|name| !folder.join(format!("{name}.so")).exists());
    if let Some(name) = missing {
        test_support::skip(format!("{name} is not installed for this major version"));
    }
    missing.is_none()
}

/// Two sessions that have run a statement, and share a backend.
fn sharing(cluster: &Cluster, statement: &str) -> Result<[Wire; 2]> {
    cluster.configure_proxy(json!({ "backends_max": 1, "idle_ms_max": 600_000 }))?;
    let (mut one, mut other) = (Wire::open(cluster.url())?, Wire::open(cluster.url())?);
    run(&mut one, statement)?;
    run(&mut other, statement)?;
    assert_eq!(pins(cluster)?, "");
    cluster.wait_for("a shared backend", SOON, |_| {
        Ok(value(&mut one, PID)? == value(&mut other, PID)?)
    })?;
    Ok([one, other])
}

fn cancel(wire: &mut Wire) -> Result<()> {
    wire.send(&query(
        "DO $$ BEGIN RAISE NOTICE 'begun'; PERFORM pg_sleep(600); END $$",
    ))?;
    assert_eq!(wire.hear()?, "N 00000");
    wire.cancel()?;
    let answer = wire.answer()?;
    ensure!(answer.starts_with("E 57014"), "{answer}");
    Ok(())
}

#[test]
fn sessions_of_postgis_and_pg_cron_move_and_can_be_canceled() -> Result<()> {
    if !are_installed(&["postgis-3", "pg_cron"]) {
        return Ok(());
    }
    let cluster = Cluster::up("postgis", &["shared_preload_libraries=pg_cron"])?;
    cluster.sql("CREATE EXTENSION postgis; CREATE EXTENSION pg_cron; CREATE TABLE places (at geometry)")?;
    let first =
        "DO $$ BEGIN INSERT INTO places VALUES ('POINT(1 2)'); PERFORM cron.schedule('0 0 1 1 *', 'SELECT'); END $$";
    let [mut one, mut other] = sharing(&cluster, first)?;
    // PostGIS has a handler of SIGINT, around which each commit of a write puts the library's own.
    run(&mut one, first)?;
    cancel(&mut one)?;
    assert_eq!(value(&mut other, AREA)?, "312");

    cluster.available("reader-1", "reader")?;
    cluster.borealis(&["failover"])?;
    assert_eq!(
        value(
            &mut one,
            "SELECT count(*) FROM places JOIN cron.job ON jobid = ST_X(at)"
        )?,
        "3"
    );
    cancel(&mut one)?;
    assert_eq!(value(&mut other, AREA)?, "312");
    run(&mut other, "LOAD 'postgis_raster-3'")?;
    assert_eq!(pins(&cluster)?, "library");
    Ok(())
}

#[test]
#[ignore = "needs pgvector, which Debian 12 does not have"]
fn a_session_of_pgvector_moves_with_its_settings() -> Result<()> {
    const NEAREST: &str =
        "SELECT (SELECT v::text FROM items ORDER BY v <-> '[0,0]' LIMIT 1) || current_setting('hnsw.ef_search')";
    if !are_installed(&["vector"]) {
        return Ok(());
    }
    let cluster = Cluster::up("vector-sessions", &[])?;
    cluster.sql(
        "CREATE EXTENSION vector; CREATE TABLE items AS SELECT '[1,2]'::vector(2) AS v;
         CREATE INDEX ON items USING hnsw (v vector_l2_ops)",
    )?;
    let [mut one, mut other] = sharing(&cluster, "SET enable_seqscan = off; TABLE items")?;
    run(&mut one, "SET hnsw.ef_search = 77")?;
    run(&mut other, "SET hnsw.ef_search = 88")?;
    cluster.available("reader-1", "reader")?;
    for fails_over in [false, true] {
        if fails_over {
            cluster.borealis(&["failover"])?;
        }
        assert_eq!(value(&mut one, NEAREST)?, "[1,2]77");
        assert_eq!(value(&mut other, NEAREST)?, "[1,2]88");
    }
    Ok(())
}
