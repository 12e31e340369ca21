//! A WAL record with an unknown layout never reaches the volume, and `status` names it.

use anyhow::{Result, ensure};
use harness::Cluster;

/// A heap insertion with a flag that no release has.
const SOURCE: &str = r#"
#include "postgres.h"
#include "access/heapam_xlog.h"
#include "access/xloginsert.h"
#include "fmgr.h"
PG_MODULE_MAGIC;
PG_FUNCTION_INFO_V1(write_record);
Datum write_record(PG_FUNCTION_ARGS) {
    xl_heap_insert record = { .offnum = 1, .flags = 0x40 };
    XLogBeginInsert();
    XLogRegisterData((char *) &record, SizeOfHeapInsert);
    XLogInsert(RM_HEAP_ID, XLOG_HEAP_INSERT);
    PG_RETURN_VOID();
}
"#;

#[test]
fn a_record_with_an_unknown_layout_is_refused_and_shown() -> Result<()> {
    harness::expect_restart(harness::INSTANCES);
    let cluster = Cluster::up("unknown-layout", &[])?;
    let [source, library] =
        ["later_release.c", "later_release.so"].map(|name| cluster.directory().with_file_name(name));
    std::fs::write(&source, SOURCE)?;
    stock_postgresql::run(&mut stock_postgresql::library_compiler(&source, &library));
    cluster.sql(&format!(
        "CREATE TABLE t AS SELECT 1 AS id; CREATE FUNCTION write_record() RETURNS void LANGUAGE c AS '{}'",
        library.display()
    ))?;
    let version = cluster.sql("SHOW server_version")?;

    let answer = cluster.sql("INSERT INTO t SELECT 2 FROM write_record()");
    ensure!(answer.is_err(), "the commit was acknowledged");
    cluster.sql("INSERT INTO t VALUES (3)")?;
    let rows = cluster.sql("SELECT array_agg(id ORDER BY id) FROM t")?;
    ensure!(rows == "{1,3}", "{rows}");

    for status in [
        cluster.borealis(&["status"])?,
        cluster.writer()?["refused_record"].to_string(),
    ] {
        for part in [&version, "Heap/INSERT has the unknown flags 0x40", "hint:"] {
            ensure!(status.contains(part), "{part} is missing in {status}");
        }
    }
    cluster.borealis(&["restart"])?;
    ensure!(cluster.writer()?["refused_record"].is_null(), "it is still shown");
    Ok(())
}
