//! Every kind of statement that PostgreSQL has leaves nothing in its session, or something that moves, or something that pins.
//!
//! The kinds come from the server's list of command tags, so a version with a new one fails here until it is examined.

use anyhow::{Result, ensure};
use harness::Cluster;
use harness::wire::Wire;
use serde_json::json;

use crate::pooling::isolation::run;
use crate::pooling::pinning::pins;
use crate::pooling::shared_backends::value;

/// These define objects, of which only temporary ones belong to a session, or lock rows.
const STATELESS_PREFIXES: [&str; 4] = ["ALTER ", "CREATE ", "DROP ", "SELECT FOR "];
/// These change the data or the server, have an effect only until the transaction ends, or run other statements. `CLOSE` and `DISCARD`
/// are the tags of incomplete statements.
const STATELESS: &str = "???, ANALYZE, BEGIN, CALL, CHECKPOINT, CLOSE, CLUSTER, COMMENT, COMMIT, COMMIT PREPARED, COPY, COPY FROM, DELETE,
    DISCARD, DISCARD PLANS, DO, EXECUTE, EXPLAIN, GRANT, GRANT ROLE, IMPORT FOREIGN SCHEMA, INSERT, LOCK TABLE, LOGIN, MERGE, NOTIFY,
    PREPARE TRANSACTION, REASSIGN OWNED, REFRESH MATERIALIZED VIEW, REINDEX, RELEASE, REVOKE, REVOKE ROLE, ROLLBACK, ROLLBACK PREPARED,
    SAVEPOINT, SECURITY LABEL, SET CONSTRAINTS, SHOW, START TRANSACTION, TRUNCATE TABLE, UPDATE, VACUUM";
const STATE: &str = "SELECT concat_ws(' ', current_setting('work_mem'), (SELECT string_agg(name, '' ORDER BY name) FROM pg_prepared_statements),
    current_setting('auto_explain.log_timing', true), last_taken())";
const SETUP: &str = "CREATE SEQUENCE s;
    CREATE FUNCTION last_taken() RETURNS bigint LANGUAGE plpgsql AS $$ BEGIN RETURN lastval(); EXCEPTION WHEN OTHERS THEN RETURN NULL; END $$";
/// A kind, statements of it, and the [`STATE`] on the next backend. They run in one session.
const MOVING: [(&str, &str, &str); 9] = [
    ("SET", "SET work_mem = '7MB'", "7MB"),
    ("PREPARE", "PREPARE a AS SELECT; PREPARE b AS SELECT", "7MB ab"),
    ("DEALLOCATE", "DEALLOCATE a", "7MB b"),
    ("DEALLOCATE ALL", "DEALLOCATE ALL", "7MB"),
    ("RESET", "RESET work_mem", "4MB"),
    ("SELECT", "SELECT nextval('s')", "4MB 1"),
    ("DISCARD SEQUENCES", "DISCARD SEQUENCES; SET work_mem = '8MB'", "8MB"),
    ("DISCARD ALL", "DISCARD ALL", "4MB"),
    ("LOAD", "LOAD 'auto_explain'", "4MB on"),
];
/// The same with the reason for the session's pin.
const PINNING: [(&str, &str, &str); 11] = [
    (
        "DECLARE CURSOR",
        "DECLARE a CURSOR WITH HOLD FOR SELECT 1; DECLARE b CURSOR WITH HOLD FOR SELECT 1",
        "cursor",
    ),
    ("FETCH", "FETCH a", "cursor"),
    ("MOVE", "MOVE b", "cursor"),
    ("CLOSE CURSOR", "CLOSE a", "cursor"),
    ("CLOSE CURSOR ALL", "CLOSE ALL", ""),
    ("LISTEN", "LISTEN news", "listen"),
    ("UNLISTEN", "UNLISTEN news", ""),
    ("SELECT INTO", "SELECT 1 AS n INTO TEMPORARY own", "temporary"),
    ("DISCARD TEMP", "DISCARD TEMP", ""),
    ("CREATE TYPE", "CREATE TYPE pg_temp.own AS ENUM ()", "temporary"),
    ("DROP TYPE", "DROP TYPE pg_temp.own", ""),
];

fn is_examined(tag: &str) -> bool {
    let with_example = MOVING.into_iter().chain(PINNING).map(|(tag, ..)| tag);
    STATELESS_PREFIXES.iter().any(|prefix| tag.starts_with(prefix))
        || STATELESS
            .split(',')
            .map(str::trim)
            .chain(with_example)
            .any(|known| known == tag)
}

#[test]
fn the_state_of_every_kind_of_statement_moves_or_pins() -> Result<()> {
    let header = std::fs::read_to_string(stock_postgresql::folder("--includedir-server").join("tcop/cmdtaglist.h"))?;
    let entries = header.lines().filter(|line| line.starts_with("PG_CMDTAG("));
    let tags = Vec::from_iter(entries.filter_map(|line| line.split('"').nth(1)));
    let unknown = Vec::from_iter(tags.iter().filter(|tag| !is_examined(tag)));
    ensure!(
        tags.contains(&"SELECT") && unknown.is_empty(),
        "these kinds were not examined: {unknown:?}"
    );

    let cluster = Cluster::up_without_reader("statement-kinds", &[])?;
    cluster.sql(SETUP)?;
    cluster.configure_proxy(json!({ "moves_always": true }))?;
    let mut wire = Wire::open(cluster.url())?;
    for (_, statements, state) in MOVING {
        run(&mut wire, statements)?;
        assert_eq!(pins(&cluster)?, "", "{statements}");
        assert_eq!(value(&mut wire, STATE)?, state, "{statements}");
    }
    for (_, statements, reason) in PINNING {
        run(&mut wire, statements)?;
        assert_eq!(pins(&cluster)?, reason, "{statements}");
    }
    Ok(())
}
