//! A session keeps its backend while it has state that cannot be shared, and no longer.

use anyhow::Result;
use harness::wire::{Wire, execute, parse, query};
use harness::{Cluster, Major, SOON, postgresql_major};
use serde_json::{Value, json};

use crate::pooling::isolation::run;
use crate::pooling::shared_backends::value;
use crate::sessions::kept_clients::ONE;

const COUNTER: &str = r#"
#include "postgres.h"
#include "fmgr.h"
PG_MODULE_MAGIC;
PG_FUNCTION_INFO_V1(count_up);
Datum count_up(PG_FUNCTION_ARGS) { static int count; PG_RETURN_INT32(++count); }
"#;

/// The reasons of all pinned sessions, sorted.
pub(super) fn pins(cluster: &Cluster) -> Result<String> {
    let clients: Vec<Value> = serde_json::from_str(&cluster.borealis(&["clients", "--tied", "--json"])?)?;
    let mut reasons: Vec<_> = clients.iter().filter_map(|client| client["tie"].as_str()).collect();
    reasons.sort_unstable();
    Ok(reasons.join(" "))
}

#[test]
fn a_session_is_pinned_by_what_it_really_holds() -> Result<()> {
    let cluster = Cluster::up("pinning", &["shared_buffers=16MB"])?;
    cluster.sql(
        "CREATE EXTENSION isn; SELECT pg_replication_origin_create('elsewhere'); CREATE TABLE t (n int);
         CREATE PROCEDURE slow(INOUT n int) LANGUAGE plpgsql AS $$
             BEGIN INSERT INTO t VALUES (n); COMMIT; RAISE NOTICE 'committed'; PERFORM pg_sleep(600); END $$",
    )?;
    cluster.configure_proxy(json!({ "moves_always": true }))?;
    let (mut wire, mut other) = (Wire::open(cluster.url())?, Wire::open(cluster.url())?);

    run(&mut wire, "LISTEN jobs")?;
    wire.ask(&[
        parse("", "UNLISTEN jobs"),
        execute(""),
        parse("", "SELECT 1 / 0"),
        execute(""),
    ])?;
    assert_eq!(pins(&cluster)?, "listen", "the UNLISTEN was rolled back");
    assert_eq!(other.sql("NOTIFY jobs")?, "C NOTIFY, Z I");
    assert_eq!(wire.hear()?, "A");

    for (statements, reason) in [
        ("BEGIN; SAVEPOINT s; UNLISTEN *; ROLLBACK TO s; COMMIT", "listen"),
        ("SELECT pg_advisory_unlock_all(); CLOSE ALL; UNLISTEN *; RESET ALL", ""),
        ("BEGIN; LISTEN jobs; ROLLBACK", ""),
        (
            "SELECT isn_weak(true)",
            if postgresql_major() < Major::V18 { "library" } else { "" },
        ),
        ("SELECT isn_weak(false)", ""),
        ("SELECT pg_replication_origin_session_setup('elsewhere')", "replication"),
        ("SELECT pg_replication_origin_session_reset()", ""),
        (
            "SELECT pg_create_physical_replication_slot('own', false, true)",
            "replication",
        ),
        ("SELECT pg_drop_replication_slot('own')", ""),
        (
            "BEGIN; SET LOCAL jit_above_cost = 0; SELECT pg_try_advisory_lock(1)",
            "lock",
        ),
        ("COMMIT; SELECT pg_advisory_unlock(1)", ""),
    ] {
        run(&mut wire, statements)?;
        assert_eq!(pins(&cluster)?, reason, "{statements}");
    }

    // The portal of a procedure with a result stores its row, but is no cursor.
    other.send(&query("CALL slow(1)"))?;
    assert_eq!(other.hear()?, "N 00000");
    cluster.kill_writer()?;
    assert_eq!(other.answer()?, "E 40003, Z I");
    assert_eq!(other.sql("TABLE t")?, ONE);
    assert_eq!(wire.sql("SELECT 1")?, ONE);
    Ok(())
}

/// Compiles a library that counts its calls in a static variable. Returns its path.
fn compile_counter(cluster: &Cluster) -> Result<String> {
    let [source, library] = ["counter.c", "counter.so"].map(|name| cluster.directory().with_file_name(name));
    std::fs::write(&source, COUNTER)?;
    harness::run_tool(&mut stock_postgresql::library_compiler(&source, &library))?;
    Ok(library.display().to_string())
}

#[test]
fn an_unknown_library_pins_until_the_operator_allows_it() -> Result<()> {
    let mut cluster = Cluster::up("unknown-library", &["shared_buffers=16MB"])?;
    let library = compile_counter(&cluster)?;
    cluster.sql(&format!(
        "CREATE FUNCTION count_up() RETURNS int LANGUAGE c AS '{library}'"
    ))?;
    cluster.configure_proxy(json!({ "moves_always": true }))?;
    let mut wires = [Wire::open(cluster.url())?, Wire::open(cluster.url())?];
    for count in ["1", "2", "3"] {
        for wire in &mut wires {
            assert_eq!(value(wire, "SELECT count_up()")?, count);
        }
    }
    assert_eq!(pins(&cluster)?, "library library");
    drop(wires);

    // A preloaded library pins every session, but a failover closes only those that have called it.
    cluster.sql(&format!(
        "ALTER SYSTEM SET shared_preload_libraries = '{library}', pg_stat_statements"
    ))?;
    cluster.borealis(&["down"])?;
    cluster.start()?;
    cluster.configure_proxy(json!({ "moves_always": true }))?;
    assert!(cluster.log("instance-1")?.contains("connection pooling is disabled"));
    let (mut caller, mut bystander) = (Wire::open(cluster.url())?, Wire::open(cluster.url())?);
    assert_eq!(value(&mut caller, "SELECT count_up()")?, "1");
    let pid = "SELECT pg_backend_pid()";
    for _ in 0..5 {
        assert_eq!(value(&mut bystander, pid)?, bystander.first_pid().to_string());
    }
    cluster.wait_for("both pins", SOON, |cluster| Ok(pins(cluster)? == "library preloaded"))?;
    cluster.kill_writer()?;
    assert!(
        caller
            .answer()?
            .ends_with("it used a library that may keep state for the session, closed")
    );
    assert_eq!(value(&mut bystander, "SELECT count_up()")?, "1");

    let pinned_to = value(&mut bystander, pid)?;
    cluster.script("ALTER SYSTEM SET borealis.poolable_libraries = 'other, counter'; SELECT pg_reload_conf();")?;
    cluster.wait_for("the session to move", SOON, |_| {
        Ok(value(&mut bystander, pid)? != pinned_to)
    })?;
    Ok(())
}
