//! The space of dropped data is freed although no new layer is written.

use std::fs;

use anyhow::Result;
use harness::{Cluster, SOON};

/// About 20 MB that cannot be compressed.
const ROWS: &str = "SELECT string_agg(sha512(int4send(n)), '') FROM generate_series(1, 320000) AS n GROUP BY n / 16";

#[test]
fn dropped_and_truncated_tables_free_their_layers() -> Result<()> {
    let mut cluster = Cluster::prepare("freed", &[])?;
    cluster.start_with(&["--retention", "0"])?;
    cluster.sql(&format!(
        "CREATE TABLE dropped AS {ROWS}; CREATE TABLE kept AS SELECT 7; CREATE TABLE truncated AS TABLE dropped"
    ))?;
    // A shutdown writes the memtables to layers.
    cluster.borealis(&["down"])?;
    cluster.start()?;
    let before = layer_bytes(&cluster)?;
    cluster.sql("DROP TABLE dropped; TRUNCATE truncated")?;
    cluster.wait_for("90% of both tables to be freed", 2 * SOON, |cluster| {
        Ok(layer_bytes(cluster)? + 36_000_000 < before)
    })?;
    cluster.kill_everything()?;
    cluster.start()?;
    assert_eq!(cluster.sql("SELECT (TABLE kept), count(*) FROM truncated")?, "7|0");
    Ok(())
}

/// The most that any node has. A file may be removed meanwhile.
fn layer_bytes(cluster: &Cluster) -> Result<u64> {
    fs::read_dir(cluster.directory().join("storage"))?.try_fold(0, |most, node| {
        let folder = node?.path().join("layers");
        if !folder.try_exists()? {
            return Ok(most);
        }
        let files = fs::read_dir(folder)?;
        Ok(files
            .filter_map(|file| Some(file.ok()?.metadata().ok()?.len()))
            .sum::<u64>()
            .max(most))
    })
}
