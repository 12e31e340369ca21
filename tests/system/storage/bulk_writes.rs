//! A record with the images of many pages is not stored once for each of them.

use std::fs;

use anyhow::{Result, ensure};
use harness::Cluster;

/// The size of the layers on the storage node that has the most. A shutdown has written all memtables.
fn layer_bytes_after_restart(cluster: &mut Cluster) -> Result<u64> {
    cluster.borealis(&["down"])?;
    let mut most = 0;
    for node in fs::read_dir(cluster.directory().join("storage"))? {
        let layers = node?.path().join("layers");
        if layers.exists() {
            let sizes = fs::read_dir(layers)?.map(|file| Ok(file?.metadata()?.len()));
            most = most.max(sizes.sum::<Result<u64>>()?);
        }
    }
    cluster.start()?;
    Ok(most)
}

#[test]
fn an_index_build_takes_space_in_proportion_to_the_index() -> Result<()> {
    let mut cluster = Cluster::up_without_reader("bulk-writes", &[])?;
    // Every version logs a new SP-GiST index with 32 pages in each record.
    cluster.sql(
        "CREATE TABLE t AS SELECT md5(n::text) FROM generate_series(1, 100000) n;
         CREATE INDEX ON t USING spgist (md5)",
    )?;
    let data_bytes: u64 = cluster.sql("SELECT pg_total_relation_size('t')")?.parse()?;
    let layer_bytes = layer_bytes_after_restart(&mut cluster)?;
    ensure!(
        (data_bytes / 2..4 * data_bytes).contains(&layer_bytes),
        "{data_bytes} bytes of data take {layer_bytes} bytes of layers"
    );
    let by_index = "SET enable_seqscan = off; SELECT count(*) FROM t WHERE md5 ~>~ ''";
    ensure!(cluster.sql(by_index)?.ends_with("100000"));
    Ok(())
}
