//! The metrics that are read from the store and the registry when they are asked for.

use telemetry::metrics::Scrape;

use crate::cluster::{Cluster, Rejection};
use crate::kv::Store;
use crate::metrics;
use crate::registry::Registry;

/// Samples the storage nodes and the main cluster's volume.
pub(crate) fn look_up(store: &dyn Store, registry: &Registry, scrape: &mut Scrape) {
    if let Err(error) = sample(store, registry, scrape) {
        tracing::warn!(%error, "metrics.look_up");
    }
}

fn sample(store: &dyn Store, registry: &Registry, scrape: &mut Scrape) -> Result<(), Rejection> {
    let mut by_state = [("alive", 0), ("silent", 0), ("overdue", 0)];
    for node in registry.roster(store)?.nodes {
        let at = match (node.is_alive, node.is_overdue) {
            (true, _) => 0,
            (false, false) => 1,
            (false, true) => 2,
        };
        by_state[at].1 += 1;
    }
    for (state, count) in by_state {
        scrape.set(&metrics::STORAGE_NODES, &[state], count);
    }
    let volume = match Cluster::main(store).read() {
        Err(Rejection::NoCluster(_)) => return Ok(()),
        volume => volume?,
    };
    let record_bytes = volume.descriptor.map_or(0, |descriptor| descriptor.len());
    scrape.set(&metrics::RECORD_BYTES, &[], record_bytes as u64);
    scrape.set(&metrics::REVISION, &[], volume.revision);
    scrape.set(&metrics::EPOCH, &[], volume.epoch);
    Ok(())
}
