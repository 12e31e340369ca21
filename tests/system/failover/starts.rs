//! A start does not wait for what was written before it: what there is to remove goes behind the scenes, and what there is to read
//! is as little after a load as after nothing.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, SOON};

/// Some 100 MB of log.
const LOAD: &str =
    "CREATE TABLE loaded AS SELECT i, repeat(md5(i::text), 12) AS text FROM generate_series(1, 200000) i;
     CREATE INDEX ON loaded (i)";
const ROWS: &str = "SELECT count(*), sum(i) FROM loaded";
/// What the journal of a node may hold after an orderly end: the states of its copies.
const JOURNAL_BYTES_MAX: u64 = 64 << 10;

fn names(folder: &Path) -> Result<Vec<String>> {
    let entries = std::fs::read_dir(folder).with_context(|| folder.display().to_string())?;
    let name = |entry: std::io::Result<std::fs::DirEntry>| Ok(entry?.file_name().to_string_lossy().into_owned());
    entries.map(name).collect()
}

/// What each storage node reads of its journal when it starts: all files but the spares.
fn journals(cluster: &Cluster) -> Result<Vec<u64>> {
    let of_node = |node: u32| {
        let folder = cluster.directory().join(format!("storage/storage-{node}/journal"));
        let mut bytes = 0;
        for name in names(&folder)?.iter().filter(|name| !name.starts_with("spare")) {
            bytes += std::fs::metadata(folder.join(name))?.len();
        }
        Ok(bytes)
    };
    (1..=6).map(of_node).collect()
}

/// Alone: a writer that ends waits half a second for the last copies, and journals keep what those have not confirmed.
#[test]
#[ignore = "depends on timing"]
fn what_a_load_leaves_is_out_of_the_way_of_the_next_start_in_time() -> Result<()> {
    test_support::require_idle_machine();
    let mut cluster = Cluster::up_without_reader("starts", &[])?;
    cluster.sql(LOAD)?;
    let rows = cluster.sql(ROWS)?;
    let data = cluster.directory().join("instances/instance-1/data");
    let log = || Ok::<_, anyhow::Error>(names(&data.join("pg_wal"))?.len());
    let loaded = log()?;
    cluster.kill_writer()?;
    let left = log()?;
    ensure!(left < loaded, "the next writer has {left} files of log, of {loaded}");
    ensure!(cluster.sql(ROWS)? == rows, "rows are missing after a crash");
    cluster.wait_for("what the killed writer left to be gone", SOON, |_| {
        Ok(!names(&data)?.iter().any(|name| name.starts_with("borealis_discarded")))
    })?;

    for load in [None, Some("UPDATE loaded SET i = i + 1"), None] {
        if let Some(load) = load {
            cluster.sql(load)?;
        }
        let rows = cluster.sql(ROWS)?;
        // Journals rightly keep what a copy still lacks.
        cluster.status_with("every copy to have all log", |status| {
            let has_all = |node: &serde_json::Value| node["complete_lsn"] == status["volume"]["durable_lsn"];
            status["storage"].as_array()?.iter().all(has_all).then_some(())
        })?;
        cluster.borealis(&["down"])?;
        let journals = journals(&cluster)?;
        ensure!(
            journals.iter().all(|bytes| *bytes <= JOURNAL_BYTES_MAX),
            "after {load:?} the next start reads {journals:?} bytes of journals"
        );
        cluster.start()?;
        ensure!(cluster.sql(ROWS)? == rows, "rows are missing after an orderly end");
    }
    Ok(())
}
