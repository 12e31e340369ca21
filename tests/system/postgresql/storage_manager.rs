//! The calls of the storage manager that differ between major versions, and a write that bypasses it.

use anyhow::{Result, ensure};
use harness::{Cluster, run_tool};

const BYPASS: &str = r#"
#include "postgres.h"
#include "access/relation.h"
#include "fmgr.h"
#include "storage/md.h"
#include "utils/rel.h"
PG_MODULE_MAGIC;
PG_FUNCTION_INFO_V1(bypass);
Datum bypass(PG_FUNCTION_ARGS) {
    Relation table = relation_open(PG_GETARG_OID(0), AccessExclusiveLock);
    mdextend(RelationGetSmgr(table), MAIN_FORKNUM, 0, palloc0(BLCKSZ), true);
    relation_close(table, NoLock);
    PG_RETURN_VOID();
}
"#;

/// Extends a table by many blocks at once, builds indexes past shared buffers and within them, truncates the table and extends it again.
fn fill(kind: &str, name: &str) -> String {
    format!(
        "CREATE {kind} TABLE {name} AS SELECT id, repeat('x', 1000) AS filler FROM generate_series(1, 4000) AS id;
         CREATE INDEX ON {name} (id);
         CREATE INDEX ON {name} USING hash (id);
         CREATE INDEX ON {name} USING gist (point(id, id));
         VACUUM FULL {name};
         DELETE FROM {name} WHERE 2000 < id;
         VACUUM {name};
         INSERT INTO {name} SELECT id + 2000, filler FROM {name} WHERE id <= 1000;"
    )
}

/// Counts the rows with a sequential scan and with a bitmap scan.
fn count(name: &str) -> String {
    format!(
        "SET enable_indexscan = off; SET enable_seqscan = off;
         SELECT count(filler), (SELECT count(filler) FROM {name} WHERE id = ANY (ARRAY(SELECT generate_series(1, 4000, 30)))) FROM {name};"
    )
}

fn check_bypass(cluster: &Cluster) -> Result<()> {
    let source = cluster.directory().with_file_name("bypass.c");
    std::fs::write(&source, BYPASS)?;
    let library = source.with_extension("so");
    run_tool(&mut stock_postgresql::library_compiler(&source, &library))?;
    let call = format!(
        "CREATE FUNCTION bypass(regclass) RETURNS void LANGUAGE c AS '{}'; SELECT bypass('logged')",
        library.display()
    );
    let refusal = cluster.sql(&call).expect_err("the write fails").to_string();
    ensure!(refusal.contains("Operation not permitted"), "{refusal}");
    Ok(())
}

#[test]
fn bulk_reads_and_writes_reach_the_right_place_and_a_bypass_fails() -> Result<()> {
    // A backend's share of these buffers permits reads and extensions of many blocks.
    let settings = ["shared_buffers=64MB", "max_connections=40", "temp_buffers=1MB"];
    let mut cluster = Cluster::up_without_reader("storage-manager", &settings)?;
    for (kind, name) in [("", "logged"), ("UNLOGGED", "local"), ("TEMPORARY", "own")] {
        let answer = cluster.script(&(fill(kind, name) + &count(name)))?;
        ensure!(answer.ends_with("3000|100"), "{name}: {answer}");
    }
    check_bypass(&cluster)?;
    cluster.borealis(&["down"])?;
    cluster.start()?;
    for name in ["logged", "local"] {
        let answer = cluster.script(&count(name))?;
        ensure!(answer.ends_with("3000|100"), "{name} after a restart: {answer}");
    }
    Ok(())
}
